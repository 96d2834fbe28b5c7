"""The model behind fleet.py. Each module imports only those above it.

files      snapshots, lists of invalid blobs and stores, read without the product's code
operators  one operator's node, store and list of peers
network    the chain, the ground truth, and the processes that run on it
count      who votes, and what wins
rules      what must hold after each command
routine    the operators' timers, and the advice that they follow
faults     what goes wrong
history    the order of all this, for one seed
"""
