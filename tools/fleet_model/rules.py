"""The rules. *Right* and *wrong* refer to the ground truth, and *wins* to the count of votes."""

from __future__ import annotations

from enum import Enum


class Rule(Enum):
    """The ways in which a history can fail."""

    CRASH = "a command panics, or ends with an undocumented exit code"
    PRINTED_FAILS = "a printed command fails"

    STORE_BROKEN = "a catalog names a file that is missing or incomplete"
    STORE_LACKS_NEWEST = "after `publish`, the store lacks the node's snapshot or its list"
    SERVES_WRONG_ROWS = "after `publish`, a listed snapshot is wrong where the node is right"
    SERVES_WRONG_LIST = "after `publish`, a list is wrong where the node is right"

    AGREES_WITHOUT_MAJORITY = "a node is told `agrees`, although its rows do not win"
    AGREES_WITHOUT_MARK = "a node is told `agrees`, although it lacks a mark that wins"
    DIFFERS_UNFOUNDED = "a node is told `differs`, although nothing contradicts it"
    RIGHT_TOLD_DIFFERS = "a node that is right and in a majority is told `differs`"
    RESTORE_MISREPORTED = "`status` forgets a restore, or reports one that was undone"
    WRONG_RESTORE_PASSES = "a restored node is not told `differs`, although other rows win"
    REPAIR_WITHOUT_MAJORITY = "a repair is printed, although no snapshot wins"
    DISPUTE_UNMENTIONED = "a node lacks a mark that a peer has, and gets no warning"
    UNREADY_UNMENTIONED = "a lost disk could not be recovered, and no warning names the cause"
    READINESS_WRONG = "the gauge or its warning contradicts `bootstrap` on an empty disk"
    REPAIR_NOT_AS_ANNOUNCED = "a repair that runs at once does not install what `status` announced"

    BOOTSTRAP_FAILS = "`bootstrap` fails, although a snapshot wins"
    BOOTSTRAP_NO_WAY_OUT = "`bootstrap` prints no command, although the missing peers have retired"
    BOOTSTRAP_WITHOUT_MAJORITY = "`bootstrap` installs rows that do not win"
    BOOTSTRAP_TOO_OLD = "`bootstrap` passes over the present epoch, although a snapshot wins in it"
    BOOTSTRAP_LOSES_MARK = "`bootstrap` omits a mark that wins, or removes one that the node had"
    REMOVAL_UNMENTIONED = "`--replace-marks` removes a mark that it does not name"
    BOOTSTRAP_ADDS_MARK = "`bootstrap` adds a mark that does not win"
    MADE_WRONG = "a node gets a wrong row, mark or cursor that most of its peers did not have"
    RESUMES_ELSEWHERE = "a restored node does not resume at the event that started the epoch"

    STUCK = "two epochs after the last fault, a timer still fails or a node is not `agrees`"
    ENDS_WRONG_ROWS = "a node ends with wrong rows, although a majority was right"
    ENDS_WITHOUT_MARK = "a node ends without a true mark that a majority had or has"
    ENDS_WITH_FALSE_MARK = "a node ends with a false mark that no other node has"

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")
