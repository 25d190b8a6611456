"""Finds evidence of damage in restic's messages. Pure functions.

restic's exit code is the same for damaged data and for a server that is down. Only these messages show damage, so a
time-out, a lock, a refused login or an unknown message never does.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

LOST_DATA: Final = re.compile(
    r"ciphertext verification failed"
    r"|returned invalid hash"
    r"|wrong data returned"
    r"|decompressing blob \S{1,80} .{0,40}failed"
    r"|id [0-9a-f]{64} not found in repository"
)
PACK_NAME: Final = re.compile(r"<data/([0-9a-f]{8})")
LOST_PACK: Final = re.compile(r"pack ([0-9a-f]{8})[0-9a-f]{0,56}: (?:does not exist|unexpected file size)")
TRUNCATED_PACK: Final = re.compile(r"pack ([0-9a-f]{8})[0-9a-f]{0,56}: unexpected file size: got (\d{1,20})")
CORRUPT_PACK: Final = re.compile(
    r"Pack ID does not match, want ([0-9a-f]{8})|pack ([0-9a-f]{8})[0-9a-f]{0,56} contains \d+ err"
)
UNINDEXED_PACKS: Final = b"additional files were found in the repo"
BROKEN_TREE: Final = re.compile(r"error for tree ([0-9a-f]{8})")
CORRUPT_INDEX: Final = re.compile(r"<index/[0-9a-f]{8,64}>\)?: invalid data returned")
PRUNE_REFUSED: Final = "Data seems to be missing"
MANUAL: Final = "docs/operating/restore.md#repair-a-backup-repository"
SHORT_ID: Final = 8  # the length to which restic abbreviates IDs


class Findings(NamedTuple):
    """The damage that `restic check` has found, as short IDs.

    Attributes:
        packs: the pack files that the index lists, but that are missing or truncated. New backups may refer to them.
        trees: the trees of the snapshots that refer to data that the index lacks.
        sizes: the bytes that are left of each truncated pack file.
    """

    packs: frozenset[str] = frozenset()
    trees: frozenset[str] = frozenset()
    sizes: Mapping[str, int] = MappingProxyType({})

    @property
    def is_damaged(self) -> bool:
        return bool(self.packs or self.trees)


def findings(messages: Sequence[str]) -> Findings:
    """Interpret the messages of `restic check`."""
    text = "\n".join(messages)
    trees = BROKEN_TREE.findall(text) if "not found in index" in text or LOST_DATA.search(text) else []
    sizes = {pack: int(size) for pack, size in TRUNCATED_PACK.findall(text)}
    return Findings(frozenset(LOST_PACK.findall(text)), frozenset(trees), sizes)


def corrupt_packs(messages: Sequence[str]) -> list[str]:
    """The pack files in which `restic check --read-data` has found wrong bytes."""
    return sorted({match[1] or match[2] for match in CORRUPT_PACK.finditer("\n".join(messages))})


def has_unindexed_packs(output: bytes) -> bool:
    """Whether `restic check` has met pack files that the index lacks. They are no damage."""
    return UNINDEXED_PACKS in output


def shows_lost_data(messages: Sequence[str]) -> bool:
    """Whether a read got wrong bytes, or needed data that the index lacks."""
    return any(map(LOST_DATA.search, messages))


def unread_packs(messages: Sequence[str]) -> set[str]:
    """The pack files on which a read failed. A network failure or a running prune has that effect too."""
    return set(PACK_NAME.findall("\n".join(messages)))
