"""The model behind fleet.py. Each module imports only those above it.

files      snapshots, lists of invalid blobs and stores, read without the product's code
truth      the ground truth, the flaws that depart from it, and the chain
advice     printed commands, and their conditions
operators  one operator's node, store and list of peers
network    the passing of epochs, and the processes that run
lies       what the other operators see of a store
count      who votes, who is right, and what wins
rules      what must hold
judge      applies the rules to each command
routine    the operators' timers, and how they follow advice
faults     what goes wrong
history    the order of all this, for one seed
stories    short, fixed histories that a release has failed
"""
