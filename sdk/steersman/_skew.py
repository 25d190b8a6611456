"""The message for a feature that a member of an older version lacks."""

from __future__ import annotations


def needs_upgrade(feature: str) -> str:
    return (
        f"a member of the cluster runs an older version of Steersman, which does not support {feature}: upgrade all "
        "members, and try again. `steer version` shows the version"
    )
