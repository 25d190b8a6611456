"""Releases get the dependencies of the lock file."""

import pytest

from installer import packing
from installer.host import InstallError
from installer.packing import Platform


def test_the_lock_file_names_every_installed_dependency_with_hashes():
    packing.check_locked()
    assert all(Platform.native().locked().values())


def test_markers_are_evaluated_for_the_target(tmp_path):
    (tmp_path / "lock").write_text(
        "# comment\nold==1 ; python_full_version < '3.12' \\\n  --hash=sha256:a\n"
        "new==2 ; platform_machine == 'aarch64' \\\n  --hash=sha256:b \\\n  --hash=sha256:c\n"
    )
    assert Platform("3.13", "aarch64").locked(tmp_path / "lock") == {"new==2": ["sha256:b", "sha256:c"]}


def test_no_archive_is_built_from_other_versions(tmp_path, monkeypatch):
    locked = {pin: hashes for pin, hashes in Platform.native().locked().items() if not pin.startswith("click==")}
    monkeypatch.setattr(Platform, "locked", lambda _self: locked)
    with pytest.raises(InstallError, match=r"requirements\.lock: click=="):
        packing.build(tmp_path / "release.tar.gz", Platform.native())
