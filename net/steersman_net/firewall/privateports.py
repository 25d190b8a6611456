"""Decides whether a node opens the cluster's own ports only to its private network.

A node with a private address does, unless the administrator or the installer has recorded the other choice in a file.

The installer records the other choice if the address is on a loopback or dummy interface.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from steersman_common.network.ipfamilies import is_private

# In the agent's data directory.
PUBLIC: Final = "public-ports"
PRIVATE: Final = "private-ports"  # Serves 0.9.0: without this file, its agent opens the ports to everyone


def has_private_ports(data_dir: Path, address: str) -> bool:
    return is_private(address) and not (data_dir / PUBLIC).exists()
