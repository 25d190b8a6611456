"""The released versions. Tests build them from Git's history, to check upgrades, rollbacks and stored data."""

from __future__ import annotations

from typing import Final

from steersman_common.cluster import versions

# The commit of each version, the newest first.
RELEASES: Final = {
    "0.7.0": "4fc744590",
    "0.6.0": "108bb344",
    "0.5.0": "28dce8f1",
    "0.4.0": "2e121bd1",
    "0.3.0": "9639cb6",
    "0.2.0": "819019e",
    "0.1.0": "bd6e19d",
}


def releases_since(oldest: str) -> list[str]:
    """Return a released version and all later ones, the newest first."""
    return [version for version in RELEASES if versions.parse(version) >= versions.parse(oldest)]
