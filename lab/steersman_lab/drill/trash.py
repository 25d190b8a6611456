"""Protects users' trash from the drills that fill a disk: a node that is short of space erases its trash."""

from __future__ import annotations

import re
from typing import Final

from steersman import ApiError, Client
from steersman.clock import SUFFIX_ALPHABET
from steersman_common.volumes.trash import TrashedVolume
from steersman_lab.drill.lostdisk import CLAIM

# What earlier drills left in the trash. The suffix has no vowels, so that a word that a user chose does not match.
DRILL_CLAIM: Final = re.compile(rf"drill-[{SUFFIX_ALPHABET}]{{6}}/{CLAIM}")


def trash_at_risk(client: Client, host: str) -> str:
    """Describe what filling a host's disk could erase, or return "" if there is nothing. Raises ApiError."""
    try:
        trash = client.list(TrashedVolume).items
    except ApiError as error:
        if error.reason == "NotFound":  # the cluster's version has no trash
            return ""
        raise
    for trashed in trash:
        if trashed.spec.node == host and not trashed.deleting and not DRILL_CLAIM.fullmatch(trashed.claim):
            return (
                f"that could erase {trashed.claim or trashed.name} from its trash. "
                f"First restore the trashed volumes of `steer volume list --node {host}`, or wait until they expire"
            )
    return ""
