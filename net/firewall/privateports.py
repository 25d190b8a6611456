"""Decides whether a node opens the cluster's own ports only to its private network.

The installer asks for that with a file, when it installs a node or moves it to another address. An upgrade therefore
closes nothing. A flag would keep an earlier release from starting after a rollback.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from steersman_common.network.ipfamilies import is_private

FILE: Final = "private-ports"  # in the agent's data directory


def has_private_ports(data_dir: Path, address: str) -> bool:
    return (data_dir / FILE).exists() and is_private(address)
