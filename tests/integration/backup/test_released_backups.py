"""Each release's backups verify, and give back their files. tests/e2e/backups/test_released_backups.py restores them."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from tests.compatibility import released_data as samples
from tests.interruptions import run
from tests.support.releases import releases_since


def without_owners(description: str) -> str:
    """Fetched files belong to the user."""
    return re.sub(r" \d+:\d+", "", description)


@pytest.mark.sample(1)
@pytest.mark.parametrize("version", releases_since(samples.BACKUPS_SINCE)[::-1])
def test_each_backup_verifies_and_has_each_claims_files(version: str, tmp_path: Path) -> None:
    facts = samples.unpack(version, tmp_path, "repository")
    env = {
        "RESTIC_REPOSITORY": str(tmp_path / "repository"),
        "RESTIC_PASSWORD": samples.PASSWORD,
        "HOME": str(tmp_path),
    }

    def backup(*arguments: str) -> str:
        result = run(["backup", *arguments], env)
        assert result.status == 0, result.output
        return result.output

    listed = json.loads(backup("list", "-o", "json"))["backups"]
    assert {entry["id"]: entry["status"] for entry in listed} == dict.fromkeys(facts.backups, "Complete")
    for backup_id, contents in facts.backups.items():
        backup("verify", backup_id)
        for claim in contents.keys() - {"block"}:
            (directory := tmp_path / backup_id / claim).mkdir(parents=True)
            backup("fetch", backup_id, "--claim", f"shop/{claim}", "--path", ".", "--to", str(directory))
            assert without_owners(samples.describe(directory)) == without_owners(contents[claim])
