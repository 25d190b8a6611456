"""The request `GET /failover-copy` of the kubelet API, and its responses.

200   an `Offer` in the header OFFER, and that snapshot as a stream of `btrfs send`
204   nothing to send. With an `Offer`, the copy's snapshot still has all of the volume's data
409   the copy is no earlier moment of the volume, and must not be replaced
"""

from __future__ import annotations

from typing import Final

import msgspec

from steersman_common.volumes.lineage import Lineage

OFFER: Final = "Steersman-Snapshot"
STREAM, NOTHING, DIVERGED = 200, 204, 409
MAX_PROBLEM: Final = 500  # characters


class Question(msgspec.Struct, frozen=True):
    """The query. It describes the copy that the asking node has, and `number` is 0 without one.

    Attributes:
        uid: that of the PersistentVolume, which changes with its node.
        time: that of the copy, which is `age_s` seconds ago.
        problem: why the last round has failed.
        only_reports: no snapshot is wanted.
        wants_all: the changes since its snapshot cannot be applied.
    """

    volume: str
    uid: str
    epoch: str = ""
    number: int = 0
    time: str = ""
    age_s: float = 0.0
    problem: str = ""
    only_reports: bool = False
    wants_all: bool = False


class Offer(msgspec.Struct, frozen=True):
    epoch: str
    number: int
    lineage: Lineage
