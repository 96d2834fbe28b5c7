"""A model test of `publish --config`, `prune`, `status --peer` and `bootstrap --peer`.

Each seed is one history of a few operators who name each other as peers, on a network that
certifies nothing and writes format version 1. Their nodes are `reference-node` processes. Faults
and timers happen in a random order, and the operators follow the advice that is printed. Then the
faults stop for two epochs. The exit code is 1 if a rule in fleet_model/rules.py is broken.

The test needs Linux, `unshare` and `strace`. It runs in its own namespaces, with only loopback.
"""

from __future__ import annotations

import argparse
import fcntl
import os
import socket
import struct
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from fleet_model.faults import FAULTS
from fleet_model.history import MOST_OPERATORS, History, Plan
from fleet_model.network import Network, Programs
from fleet_model.rules import Rule

# Histories in which release 0.3.0 breaks the rule that the comment names.
REGRESSIONS = [
    # repair-without-majority: two against two, and one side is told to install the other's rows.
    Plan(6, operators=4, faults=("shared-row",), epochs=1),
    # bootstrap-without-majority: a wrong node's store and its late mirror count as two peers.
    Plan(13349, operators=3, faults=("wrong-row", "late-mirror", "lost-disk")),
    # serves-wrong-rows: after a rename, a repair does not withdraw the wrong snapshot.
    Plan(3, operators=3, faults=("wrong-row", "rename"), epochs=2),
    # bootstrap-loses-mark: one short list makes `bootstrap` restore no marks.
    Plan(14, operators=3, faults=("joined-late", "lost-disk"), epochs=2),
    # store-lacks-newest: a repair empties the node's store.
    Plan(213, operators=3, faults=("wrong-row",), epochs=2),
    # unready-unmentioned, bootstrap-no-way-out: a retired peer goes unnoticed until a disk is lost.
    Plan(66, operators=3, faults=("retired", "lost-disk")),
]


def seed_range(text: str) -> range:
    first, _, last = text.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    if not seeds:
        raise argparse.ArgumentTypeError("the first seed is after the last")
    return seeds


def fault_names(text: str) -> tuple[str, ...]:
    names = tuple(text.split(","))
    if not set(names) <= set(FAULTS):
        raise argparse.ArgumentTypeError(f"choose from {','.join(FAULTS)}")
    return names


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("binary", type=Path, help="blob-snapshot, with reference-node next to it")
    add("--seeds", type=seed_range, default=range(1, 7), help="N or FIRST-LAST [default: 1-6]")
    add("--regressions", action="store_true", help="play the histories that 0.3.0 fails instead")
    sizes = range(2, MOST_OPERATORS + 1)
    add("--operators", type=int, choices=sizes, help="[default: each size in turn]")
    add("--epochs", type=int, default=Plan.epochs, help="the number of epochs with faults")
    add("--rate", type=float, default=Plan.rate, help="the chance of a fault before each turn")
    add("--faults", type=fault_names, default=Plan.faults, help=", ".join(FAULTS))
    add("--verbose", "-v", action="count", default=0, help="print each step; twice, all output")
    return parser.parse_args()


def isolate() -> None:
    """Continues in new namespaces, so that the test can rename hosts and reaches no network."""
    if "FLEET_ISOLATED" not in os.environ:
        unshare = ["unshare", "--map-root-user", "--mount", "--net", "--uts"]
        command = [*unshare, sys.executable, "-B", *sys.argv]
        os.execvpe("unshare", command, os.environ | {"FLEET_ISOLATED": "1"})

    set_interface_flags, is_up = 0x8914, 1
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, set_interface_flags, struct.pack("16sH22x", b"lo", is_up))

    # The files are in memory, where a sync costs nothing, and go away even if the test is killed.
    subprocess.run(["mount", "-t", "tmpfs", "fleet", "/dev/shm"], check=True)
    tempfile.tempdir = "/dev/shm"


def play(plan: Plan, programs: Programs, verbosity: int) -> tuple[dict[Rule, str], Counter[str]]:
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory).resolve()
        stand_in = Path(__file__).with_name("stand_in.py")
        command = [sys.executable, "-B", str(stand_in), str(root / "chain.json")]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as chain:
            assert chain.stdout
            rpc = chain.stdout.readline().decode().split()[0]
            network = Network(programs, plan.seed, root, verbosity)
            return History(plan, network, rpc).play(), network.counts


def as_options(plan: Plan) -> str:
    """The options that play this history again."""
    options = f"--seeds {plan.seed} --operators {plan.size}"
    if plan.faults != Plan.faults:
        options += f" --faults {','.join(plan.faults)}"
    if plan.epochs != Plan.epochs:
        options += f" --epochs {plan.epochs}"
    if plan.rate != Plan.rate:
        options += f" --rate {plan.rate}"
    return options


def main() -> int:
    options = parse_options()
    binary = options.binary.resolve()
    programs = Programs(binary, binary.with_name("reference-node"))
    for program in programs.binary, programs.node:
        if not program.is_file():
            sys.exit(f"{program} is missing: run `cargo build --release --workspace`")
    isolate()

    settings = options.operators, options.faults, options.epochs, options.rate
    plans = REGRESSIONS if options.regressions else [Plan(n, *settings) for n in options.seeds]
    totals: Counter[str] = Counter()
    failures: Counter[Rule] = Counter()
    for plan in plans:
        print(as_options(plan), flush=True)
        broken, counts = play(plan, programs, options.verbose)
        totals += counts
        failures.update(broken.keys())
        for rule, detail in broken.items():
            print(f"  {rule}: {' '.join(detail.split())}", flush=True)

    print(", ".join(f"{count} {name}" for name, count in sorted(totals.items())))
    for rule, count in failures.items():
        print(f"{rule} in {count} of {len(plans)} histories: {rule.value}")
    print(f"{len(plans)} histories, {len(failures)} rules broken")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
