"""Reads printed advice literally: a command has only the conditions that are printed with it."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass

from .files import decode_blob_id

# The binary's path is quoted if it has a space.
BOOTSTRAP = re.compile(r"`([^`]*blob-snapshot['\"]? bootstrap [^`]*)`")
BLOB_ID = re.compile(r"(?<![\w/-])[\w-]{43}(?![\w-])")
DIGEST = re.compile(r"\b[0-9a-f]{64}\b")
HOLDER = re.compile(r"disputed blobs of (\S+)")
QUESTION_FOR_COMMITTEE = re.compile(r"walrus blob-status --blob-id[= ]([\w-]{43})")
MARKS_OPTION = re.compile(r"--[a-z-]+-marks\b")


@dataclass(frozen=True)
class Advice:
    """Commands, as the arguments of `blob-snapshot`, and the conditions for running them."""

    commands: list[list[str]]
    # The peers that the commands leave out must be gone for good.
    needs_retirement: bool = False
    # Another operator must confirm these blob IDs of snapshots and digests of lists.
    to_confirm: frozenset[str] = frozenset()
    # The committee must call these blobs invalid.
    if_invalid: frozenset[bytes] = frozenset()
    # The peers must publish something first.
    needs_waiting: bool = False
    # A command from the manual was not chosen for this moment, so it may fail.
    is_from_manual: bool = False


def arguments_of(printed: str) -> list[str]:
    """The arguments of a printed `blob-snapshot` command; none for another program."""
    words = shlex.split(printed)
    for index, word in enumerate(words):
        # A binary that is not installed is named by its path.
        if word.rpartition("/")[2] == "blob-snapshot":
            return words[index + 1 :]
    return []


def has_option(words: list[str], option: str) -> bool:
    return any(word.partition("=")[0] == option for word in words)


def replaces_marks(words: list[str]) -> bool:
    return any(map(MARKS_OPTION.fullmatch, words))


def disputed_blobs(text: str) -> frozenset[bytes]:
    return frozenset(map(decode_blob_id, QUESTION_FOR_COMMITTEE.findall(text)))


def after(label: str, output: str, warnings: str = "") -> list[Advice]:
    """Each command that follows `label`, such as `next:`, in a line of the output."""
    found = []
    for line in output.splitlines():
        parts = BOOTSTRAP.split(line.partition(label)[2])
        condition = ""
        for before, command, rest in zip(parts[::2], parts[1::2], parts[2::2]):
            if before != " and ":
                condition = before
            found.append(with_conditions(command, condition, rest, warnings))
    return found


def with_conditions(command: str, before: str, rest: str, warnings: str) -> Advice:
    to_confirm = []
    if "confirm" in before and "blob ID" in before:
        to_confirm += BLOB_ID.findall(before)
    if "confirm" in before and "digest" in before:
        to_confirm += DIGEST.findall(command)

    if holder := HOLDER.search(before):
        warnings = "\n".join(line for line in warnings.splitlines() if holder[1] in line)
    return Advice(
        [arguments_of(command)],
        needs_retirement="for good" in before,
        to_confirm=frozenset(to_confirm),
        if_invalid=disputed_blobs(warnings if "committee" in before else ""),
        needs_waiting=rest.startswith(" once "),
    )


def options_that_remove_marks(warnings: str) -> dict[bytes, str]:
    """For each disputed blob, the option that its warning names in case the blob is valid."""
    options = {}
    for line in warnings.splitlines():
        if option := MARKS_OPTION.search(line):
            options.update(dict.fromkeys(disputed_blobs(line), option[0]))
    return options
