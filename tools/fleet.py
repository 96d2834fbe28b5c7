"""A model test of `publish --config`, `prune`, `status` and `bootstrap`.

Each seed is one history of a few operators who name each other as peers. Their nodes are
`reference-node` processes. Faults and timers happen in a random order, and the operators follow the
advice that is printed. Then the faults stop. Each result is judged against a node without faults.
The exit code is 1 if a rule in fleet_model/rules.py is broken. A few seeds break one, because of
the product's limits that docs/testing.md describes.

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
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from fleet_model.faults import FAULTS
from fleet_model.history import MOST_OPERATORS, History, Plan
from fleet_model.network import Network, Programs
from fleet_model.rules import Rule
from fleet_model.stories import STORIES, Script
from fleet_model.truth import Chain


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
    add(
        "--regressions",
        nargs="*",
        choices=STORIES,
        metavar="NAME",
        help="play these or all histories of fleet_model/stories.py instead",
    )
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


@contextmanager
def stand_in() -> Iterator[Chain]:
    description = Path(tempfile.mkdtemp()) / "chain.json"
    command = [sys.executable, "-B", str(Path(__file__).with_name("stand_in.py")), str(description)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout
        yield Chain(description, *server.stdout.readline().decode().split())


def play(plan: Plan, script: Script, programs: Programs, chain: Chain, verbosity: int) -> History:
    with tempfile.TemporaryDirectory() as directory:
        network = Network(
            programs, chain.from_genesis(), plan.seed, Path(directory).resolve(), verbosity
        )
        history = History(plan, network)
        history.begin()
        script(history)
        return history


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


def selected(options: argparse.Namespace) -> dict[str, tuple[Plan, Script]]:
    """The histories to play, by the options that play each one again."""
    if options.regressions is not None:
        return {f"--regressions {name}": STORIES[name] for name in options.regressions or STORIES}

    settings = options.operators, options.faults, options.epochs, options.rate
    plans = [Plan(seed, *settings) for seed in options.seeds]
    return {as_options(plan): (plan, History.play) for plan in plans}


def main() -> int:
    options = parse_options()
    binary = options.binary.resolve()
    node = binary.with_name("reference-node")
    for program in binary, node:
        if not program.is_file():
            sys.exit(f"{program} is missing: run `cargo build`")
    isolate()

    programs = Programs(binary, node, cache=Path(tempfile.mkdtemp()))
    plans = selected(options)
    totals: Counter[str] = Counter()
    failures: Counter[Rule] = Counter()
    with stand_in() as chain:
        for name, (plan, script) in plans.items():
            print(name, flush=True)
            history = play(plan, script, programs, chain, options.verbose)
            totals += history.network.counts
            failures.update(history.judge.broken.keys())
            for rule, detail in history.judge.broken.items():
                print(f"  {rule}: {' '.join(detail.split())}", flush=True)

    print(", ".join(f"{count} {name}" for name, count in sorted(totals.items())))
    for rule, count in failures.items():
        print(f"{rule} in {count} of {len(plans)} histories: {rule.value}")
    print(f"{len(plans)} histories, {len(failures)} rules broken")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
