"""The images that a partial backup failed to save."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from steersman_storage.backup.contents import images
from steersman_storage.backup.contents.catalog import Manifest, Omission
from steersman_storage.backup.repository.restic import BackupError

WEB, DB = "docker.io/library/web:1", "docker.io/library/db:1"


@pytest.mark.parametrize(("saved", "failure", "source_of_db"), [([DB], "image web:1", "new"), ([], images.ALL, "old")])
def test_unsaved_images_come_from_an_older_backup_unless_the_user_named_the_backup(
    saved: list[str], failure: str, source_of_db: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(images, "_load", lambda _, source, needed, __: [(name, source.manifest.id) for name in needed])
    old = Mock(manifest=Manifest("old", "prod", "", "", image_names=[WEB, DB]))
    manifest = Manifest("new", "prod", "", "", image_names=saved, failed=[Omission(failure, "")])

    def restored(*, is_default: bool) -> dict[str, str]:
        backup = Mock(manifest=manifest, is_default=is_default, older=lambda _file: [old])
        return dict(images.restore(Mock(list=list), backup, lambda image: image, Mock()))

    assert restored(is_default=True) == {WEB: "old", DB: source_of_db}
    with pytest.raises(BackupError, match="backup new failed to save"):
        restored(is_default=False)


@pytest.mark.parametrize("holder", ["an older backup", "the cluster"])
def test_an_unsaved_digest_is_found_elsewhere(holder: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(images, "_load", lambda _, __, needed, ___: list(needed))
    registry = Mock(list=list, has_image=lambda name: holder == "the cluster" and bool(name.digest))
    saved = [f"docker.io/library/web:sha256-{'a' * 64}"] if holder == "an older backup" else []
    old = Mock(manifest=Manifest("old", "prod", "", "", image_names=saved))
    manifest = Manifest("new", "prod", "", "", failed=[Omission(f"image web:1@sha256:{'a' * 64}", "")])
    backup = Mock(manifest=manifest, is_default=True, older=lambda _file: [old])
    assert list(images.restore(registry, backup, lambda image: image, Mock())) == saved
