"""A backup of each release, from its recorded sample, restores the whole cluster on new hosts."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest

from tests.compatibility import released_data as samples
from tests.compatibility.released_data import Contents
from tests.e2e.raised import Lab, own_topology
from tests.support.releases import releases_since

pytestmark = pytest.mark.release


def seen_by_pod(lab: Lab, namespace: str, claims: Contents) -> Contents:
    lab.apply(samples.user_of(claims), namespace=namespace)
    lab.wait_ready(namespace, "user")
    describe = ("exec", "-n", namespace, "user", "--", "sh", "-c", samples.DESCRIBE, "describe")
    return {name: lab.steer(*describe, f"/{name}") for name in claims}


@pytest.mark.parametrize("version", releases_since(samples.BACKUPS_SINCE))
def test_both_backups_restore_byte_for_byte(version: str, tmp_path: Path) -> None:
    facts = samples.unpack(version, tmp_path, "repository")
    (first_id, first), (_, latest) = facts.backups.items()
    lab = Lab(own_topology("r", 1, 1), tmp_path / "config.yaml")
    lab.environment |= {
        "RESTIC_REPOSITORY": str(tmp_path / "repository"),
        "RESTIC_PASSWORD": samples.PASSWORD,
        "RESTIC_CACHE_DIR": str(tmp_path / "cache"),
    }
    lab.steer("backup", "restore", "--control-plane", str(tmp_path / "restored"))
    try:
        lab.up("--offline", "--restore", str(tmp_path / "restored"))
        secret = lab.client.get("secrets", "password", "shop")
        assert base64.b64decode(secret["data"]["password"]) == b"only-a-test"
        lab.steer("backup", "restore", "--all")
        assert seen_by_pod(lab, "shop", latest) == latest
        lab.steer("delete", "pod/user", "-n", "shop")
        lab.steer("backup", "restore", first_id, "-n", "shop", "--overwrite")
        assert seen_by_pod(lab, "shop", first) == first
    finally:
        lab.down()
