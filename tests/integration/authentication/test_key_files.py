"""The member can read the keys that root writes for it. Only root can give a file away, so this is no unit test."""

import os
from pathlib import Path

from steersman_control.ca import files


def test_keys_that_root_rotates_belong_to_the_owner_of_the_ca_key(tmp_path: Path) -> None:
    (tmp_path / "ca.key").touch()
    os.chown(tmp_path / "ca.key", 1234, 5678)
    files.change_keys(tmp_path, [], rotate=True)
    status = files.PkiFolder(tmp_path).encryption_keys.stat()
    assert (status.st_uid, status.st_gid, status.st_mode & 0o777) == (1234, 5678, 0o600)
