"""The chain, the ground truth, and the processes that run on it."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import socket
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .files import Snapshot
from .operators import SNAPSHOTS, Operator

SYSTEM_OBJECT = "0x6c2547cbbc38025cf3adac45f63cb0a8d12ecf777cdc75a4971612bf97fdf6af"
# A blob ID for 1,000 shards would take most of the time.
SHARDS = 10
# The events of an epoch, without the one that ends it.
EVENTS = 60
# The two places in an epoch at which the nodes stand. About one blob becomes invalid in between.
EARLY, LATE = 18, 54
FIRST_EPOCH = 3


@dataclass(frozen=True)
class Programs:
    binary: Path
    node: Path


@dataclass(frozen=True)
class Run:
    code: int
    out: str
    err: str

    @property
    def problem(self) -> str:
        """The error with its hint, or the end of standard error."""
        _, found, rest = self.err.partition("error: ")
        return (found + rest)[:600] if found else self.err[-300:]


def as_text(line: str) -> str:
    """A line of standard error, as it is printed without `--json`."""
    if not line.startswith("{"):
        return line
    message = json.loads(line)
    if "error" in message:
        return f"error: {message['error']['message']}\n  hint: {message['error']['hint']}"
    return " ".join(f"{kind}: {text}" for kind, text in message.items())


def event_index(epoch: int, offset: int) -> int:
    return (epoch - 1) * (EVENTS + 1) + offset


class Network:
    """Operators on a chain that certifies nothing, and one more node that has no faults."""

    def __init__(self, programs: Programs, seed: int, root: Path, verbosity: int) -> None:
        self.programs = programs
        self.seed = seed
        self.root = root
        self.verbosity = verbosity
        self.epoch = FIRST_EPOCH - 1
        self.offset = EARLY
        self.operators: list[Operator] = []
        self.truth: dict[int, Snapshot] = {}
        self.counts: Counter[str] = Counter()

    def log(self, text: str) -> None:
        if self.verbosity:
            print(f"  epoch {self.epoch}: {text}".replace(f"{self.root}/", ""), flush=True)

    def add_operator(self, name: str, rpc: str) -> None:
        operator = Operator(name, self.root / name, f"host-{name}")
        operator.store.path.mkdir(parents=True)
        operator.go_online()
        operator.config.write_text(
            f"storage_path: {operator.db}\n"
            f"public_host: {name}.example.com\n"
            "public_port: 9185\n"
            f"sui:\n  rpc: {rpc}\n  system_object: {SYSTEM_OBJECT}\n"
        )
        self.operators.append(operator)

    @property
    def active(self) -> list[Operator]:
        return [operator for operator in self.operators if not operator.is_retired]

    def peers(self, who: Operator) -> list[Operator]:
        return [operator for operator in self.operators if operator is not who]

    def is_majority(self, count: int) -> bool:
        return 2 * count > len(self.operators)

    def run(self, who: Operator, *words: object, wrapper: Sequence[str] = ()) -> Run:
        """Runs `blob-snapshot` on an operator's host."""
        socket.sethostname(who.host)
        arguments = [str(word) for word in words]
        done = subprocess.run(
            [*wrapper, self.programs.binary, *arguments],
            # Reading the system's CA certificates would take a third of the time.
            env={"HOME": str(who.home), "PATH": os.defpath, "SSL_CERT_FILE": os.devnull},
            cwd=who.home,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        run = Run(done.returncode, done.stdout, "\n".join(map(as_text, done.stderr.splitlines())))
        self.counts["commands"] += 1
        if self.verbosity > 1:
            self.log(f"$ {shlex.join(arguments)} -> {run.code}\n{run.err}{run.out}")
        return run

    def follow(self, db: Path, epochs: int, *options: object) -> list[dict[str, Any]]:
        """Runs a node, and returns its messages."""
        command: list[object] = [self.programs.node, "follow", "--dir", db, "--released-writer"]
        command += ["--seed", self.seed, "--events-per-epoch", EVENTS, "--epochs", epochs, *options]
        words = [str(word) for word in command]
        done = subprocess.run(words, capture_output=True, text=True, timeout=300, check=False)
        messages = [json.loads(line) for line in done.stdout.splitlines()]
        if not messages or messages[-1]["what"] not in ("dying", "ended"):
            raise RuntimeError(f"the node in {db} fails: {done.stderr}")
        return messages

    def next_epoch(self, without_snapshot: Operator | None = None) -> None:
        self.epoch += 1
        self.offset = EARLY
        self.log("boundary")
        (self.root / "chain.json").write_text(json.dumps({"epoch": self.epoch, "shards": [SHARDS]}))

        # This node writes format version 2, which has the marks.
        truth = self.root / "truth"
        self.follow(truth, self.epoch - 1, "--activation-epoch", 1)
        path = truth / SNAPSHOTS / f"snapshot_epoch_{self.epoch}.bin"
        self.truth[self.epoch] = Snapshot.read(path)

        for operator in self.operators:
            self.catch_up(operator, writes=operator is not without_snapshot)

    def later_in_epoch(self) -> None:
        self.offset = LATE
        for operator in self.operators:
            self.catch_up(operator)

    def catch_up(self, who: Operator, writes: bool = True) -> None:
        """Runs a node up to the present. One that is restored or far behind writes no snapshot."""
        is_new = who.next_event == 0
        if not who.is_running or not (who.has_disk or is_new):
            return
        is_far_behind = not is_new and who.next_event < event_index(self.epoch - 1, 0)
        writes = writes and not who.is_restored and not is_far_behind

        events = range(who.next_event, event_index(self.epoch, self.offset))
        ordinary = sum(index % (EVENTS + 1) != EVENTS for index in events)
        with ExitStack() as stack:
            if not writes:
                stack.enter_context(self.untouched(who.db / SNAPSHOTS))
            stop = ["--kill-at-point", "event", "--passes", ordinary]
            messages = self.follow(who.db, self.epoch, *stop)

        boundaries = sum(message["what"] == "boundary" for message in messages)
        who.next_event = messages[0]["next_event_index"] + ordinary + boundaries
        who.is_restored = False
        who.has_published = False
        if writes and boundaries:
            who.newest = who.written_snapshot()

    def restart_at(self, who: Operator, epoch: int) -> None:
        """Starts a node whose tables were restored from a snapshot of `epoch`."""
        who.next_event = event_index(epoch, -1)
        who.is_restored = True
        who.is_running = True
        self.catch_up(who)

    def tables(self, who: Operator) -> Snapshot:
        """The present rows and marks of a node's database."""
        path = self.root / "tables.bin"
        form = ["--format-version", 2, "--framing", "counted", "--epoch", self.epoch]
        cursor = ["--event-tx-digest", "1" * 32, "--event-seq", 0, "--next-event-index", 1]
        run = self.run(who, "create", who.db, *form, *cursor, "--force", "--output", path)
        if run.code:
            raise RuntimeError(f"cannot read {who.db}: {run.err}")
        return Snapshot.read(path)

    @contextmanager
    def untouched(self, path: Path) -> Iterator[None]:
        """Discards whatever the block does to `path`."""
        aside = self.root / f"aside-{path.name}"
        if path.exists():
            path.rename(aside)
        yield
        if path.is_dir():
            shutil.rmtree(path)
        path.unlink(missing_ok=True)
        if aside.exists():
            aside.rename(path)
