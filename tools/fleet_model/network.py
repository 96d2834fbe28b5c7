"""The passing of epochs, and the processes that run on the operators' hosts."""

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
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from .files import Snapshot
from .operators import SNAPSHOTS, Operator
from .truth import SHARDS, SYSTEM_OBJECT, Chain, Truth

# The events of an epoch, without the one that ends it.
EVENTS = 60
# The two places in an epoch at which the nodes stand. About one blob becomes invalid in between.
EARLY, LATE = 18, 54
FIRST_EPOCH = 3
# Histories with the same stream of events share the work of their healthy nodes.
STREAMS = 5


@dataclass(frozen=True)
class Programs:
    binary: Path
    node: Path
    # Outlives a history, and has the databases of `results`.
    cache: Path
    # The database and the messages of a node, by its event stream and `Database.runs`.
    results: dict[tuple[int, str], tuple[Path, list[dict[str, Any]]]] = field(default_factory=dict)


@dataclass(frozen=True)
class Run:
    code: int
    out: str
    err: str

    @property
    def problem(self) -> str:
        """The error with its hint, or the end of standard error."""
        _, found, rest = self.err.partition("error: ")
        return (found + rest)[:1200] if found else self.err[-300:]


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


def replace_files(db: Path, source: Path, patterns: Sequence[str] = ("[!.]*",)) -> None:
    """Replaces the files of a database. Its subdirectories stay."""
    db.mkdir(parents=True, exist_ok=True)
    for path in db.iterdir():
        if path.is_file():
            path.unlink()
    for pattern in patterns:
        for path in source.glob(pattern):
            if path.is_file():
                shutil.copy2(path, db)


class Network:
    """Operators on a chain, and one more node that has no faults."""

    def __init__(
        self, programs: Programs, chain: Chain, seed: int, root: Path, verbosity: int
    ) -> None:
        self.programs = programs
        self.chain = chain
        self.seed = seed
        self.stream = seed % STREAMS
        self.root = root
        self.verbosity = verbosity
        self.epoch = FIRST_EPOCH - 1
        self.offset = EARLY
        self.operators: list[Operator] = []
        self.truth = Truth()
        self.faultless = Operator("truth", root / "truth", "")
        self.counts: Counter[str] = Counter()
        self.record_truth()

    def log(self, text: str) -> None:
        if self.verbosity:
            print(f"  epoch {self.epoch}: {text}".replace(f"{self.root}/", ""), flush=True)

    def add_operator(self, name: str) -> None:
        operator = Operator(name, self.root / name, f"host-{name}")
        operator.has_peers_file = (self.seed + len(self.operators)) % 2 == 0
        operator.store.path.mkdir(parents=True)
        operator.go_online()
        operator.config.write_text(
            f"storage_path: {operator.db}\n"
            f"public_host: {name}.example.com\n"
            "public_port: 9185\n"
            f"sui:\n  rpc: {self.chain.rpc}\n  system_object: {SYSTEM_OBJECT}\n"
        )
        self.operators.append(operator)

    @property
    def active(self) -> list[Operator]:
        return [operator for operator in self.operators if not operator.is_retired]

    def peers(self, who: Operator) -> list[Operator]:
        return [operator for operator in self.operators if operator is not who]

    def named_stores(self, who: Operator) -> list[str]:
        stores = [store for peer in self.peers(who) for store in peer.locations]
        if who.names_own_store:
            stores.append(who.store)
        return [str(store.path) for store in stores]

    def is_majority(self, count: int) -> bool:
        return 2 * count > len(self.operators)

    def run(self, who: Operator, *words: object, wrapper: Sequence[str] = ()) -> Run:
        """Runs `blob-snapshot` on an operator's host."""
        if who.has_peers_file:
            # Faults add and remove stores, and the operator keeps the file up to date.
            who.peers_file.write_text("\n".join(self.named_stores(who)))
            who.peers_file.chmod(0o644)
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

    def tool(self, *words: object) -> str:
        """Runs a command for the model's own needs, and returns its JSON."""
        verbosity, self.verbosity = self.verbosity, 0
        run = self.run(self.operators[0], "--json", *words)
        self.verbosity = verbosity
        if run.code:
            raise RuntimeError(f"{words} fails: {run.err}")
        return run.out

    def vouch_for(self, path: Path) -> list[str]:
        """The options with which `restore` replaces tables by the file, whatever its rows are."""
        (report,) = json.loads(self.tool("digest", "--files", path))["inputs"]
        return ["--expect-digest", report["digest"]]

    def blob_id_of_truth(self, epoch: int, version: int) -> str:
        path = self.root / f"truth-{epoch}-{version}.bin"
        path.write_bytes(replace(self.truth.snapshots[epoch], version=version).encode())
        blob_id: str = json.loads(self.tool("blob-id", path, "--n-shards", SHARDS))["files"][0][
            "blob_id"
        ]
        self.chain.blobs[blob_id] = str(path)
        return blob_id

    def certify(self) -> None:
        if self.epoch in self.chain.certified:
            return
        self.log("certified")
        version = 2 if self.epoch >= self.chain.version_2_from else 1
        self.chain.certified[self.epoch] = self.blob_id_of_truth(self.epoch, version)
        self.chain.announce(self.epoch)

    def follow(self, db: Path, epochs: int, *options: object) -> list[dict[str, Any]]:
        """Runs a node, and returns its messages."""
        command: list[object] = [self.programs.node, "follow", "--dir", db, "--released-writer"]
        command += [
            "--seed",
            self.stream,
            "--events-per-epoch",
            EVENTS,
            "--epochs",
            epochs,
            *options,
        ]
        words = [str(word) for word in command]
        done = subprocess.run(words, capture_output=True, text=True, timeout=300, check=False)
        messages = [json.loads(line) for line in done.stdout.splitlines()]
        if not messages or messages[-1]["what"] not in ("dying", "ended"):
            raise RuntimeError(f"the node in {db} fails: {done.stderr}")
        return messages

    def record_truth(self) -> None:
        # This node writes format version 2, which has the marks.
        self.follow_or_copy(self.faultless, self.epoch - 1, ["--activation-epoch", 1], writes=True)
        path = self.faultless.db / SNAPSHOTS / f"snapshot_epoch_{self.epoch}.bin"
        self.truth.snapshots[self.epoch] = Snapshot.read(path)

    def next_epoch(self, without_snapshot: Operator | None = None) -> None:
        self.epoch += 1
        self.offset = EARLY
        self.log("boundary")
        self.chain.announce(self.epoch)
        self.record_truth()
        for operator in self.operators:
            self.catch_up(operator, writes=operator is not without_snapshot)

    def later_in_epoch(self) -> None:
        self.offset = LATE
        for operator in self.operators:
            self.catch_up(operator)

    def catch_up(self, who: Operator, writes: bool = True) -> int | None:
        """Runs a node up to the present, and returns the event at which it resumed."""
        database = who.database
        is_new = database.runs == ""
        if not who.is_running or not (who.has_disk or is_new):
            return None
        is_far_behind = not is_new and database.next_event < event_index(self.epoch - 1, 0)
        has_boundary = database.next_event < event_index(self.epoch, 0)
        writes = writes and has_boundary and not is_far_behind

        events = range(database.next_event, event_index(self.epoch, self.offset))
        ordinary = sum(index % (EVENTS + 1) != EVENTS for index in events)
        options = ["--kill-at-point", "event", "--passes", ordinary]
        options += ["--activation-epoch", who.version_2_from]
        with ExitStack() as stack:
            if not writes:
                stack.enter_context(self.untouched(who.db / SNAPSHOTS))
            messages = self.follow_or_copy(who, self.epoch, options, writes)

        resumed_at: int = messages[0]["next_event_index"]
        boundaries = sum(message["what"] == "boundary" for message in messages)
        database.next_event = resumed_at + ordinary + boundaries
        if has_boundary:
            who.has_published = False
        if writes:
            database.newest = who.written_snapshot()
        return resumed_at

    def follow_or_copy(
        self, who: Operator, epochs: int, options: list[object], writes: bool
    ) -> list[dict[str, Any]]:
        """Nodes with the same past get the same files, so only the first of them runs."""
        database = who.database
        if database.runs is None:
            return self.follow(who.db, epochs, *options)

        database.runs += f"{epochs} {options} {writes};"
        results = self.programs.results
        past = self.stream, database.runs
        if past not in results:
            messages = self.follow(who.db, epochs, *options)
            copy = self.programs.cache / str(len(results))
            shutil.copytree(who.db, copy)
            results[past] = copy, messages
            return messages

        copy, messages = results[past]
        replace_files(who.db, copy)
        if writes:
            replace_files(who.db / SNAPSHOTS, copy / SNAPSHOTS)
        return messages

    def restart_at(self, who: Operator, epoch: int) -> int | None:
        """Starts a node on tables from a snapshot of `epoch`. It writes no snapshot meanwhile."""
        who.database.next_event = event_index(epoch, -1)
        who.database.runs = None
        who.is_running = True
        return self.catch_up(who, writes=False)

    def tables(self, who: Operator) -> Snapshot:
        """The present rows and marks of a node's database."""
        path = self.root / "tables.bin"
        form = ["--format-version", 2, "--framing", "counted", "--epoch", self.epoch]
        cursor = ["--event-tx-digest", "1" * 32, "--event-seq", 0, "--next-event-index", 1]
        self.tool("create", who.db, *form, *cursor, "--force", "--output", path)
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
