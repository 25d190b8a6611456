"""How the host's NFS client is called."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from steersman.types import Pod
from steersman_common.kubelet.sources import ConfigError
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.sources import nfs, podmounts


@pytest.mark.parametrize(
    ("source", "options", "called"),
    [
        ({"server": "10.0.0.1", "path": "/srv/a"}, [], ["10.0.0.1:/srv/a"]),
        (
            {"server": "fd00::1", "path": "/srv/a"},
            ["nfsvers=4.2", "hard"],
            ["-o", "nfsvers=4.2,hard", "[fd00::1]:/srv/a"],
        ),
        ({"server": "files", "path": "/", "readOnly": True}, ["soft"], ["-o", "soft,ro", "files:/"]),
    ],
)
def test_the_client_is_given_server_path_and_options(
    source: dict[str, Any],
    options: list[str],
    called: list[str],
    pod: Any,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    calls: list[tuple[str, ...]] = []
    monkeypatch.setattr(podmounts, "run", lambda *command: calls.append(command))
    monkeypatch.setattr("shutil.which", lambda _: "/sbin/mount.nfs")
    volume = PersistentVolume.from_dict({"metadata": {"name": "pv"}, "spec": {"nfs": source, "mountOptions": options}})
    place = nfs.NfsPlugin(tmp_path).set_up(VolumeUse(Pod.from_dict(pod()), "files", source, volume))
    assert calls == [("mount", "-t", "nfs", *called, str(place))]


def test_a_host_without_client_says_what_to_install(pod: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shutil.which", lambda _: None)
    with pytest.raises(ConfigError, match="install the package nfs-common"):
        nfs.NfsPlugin(tmp_path).set_up(VolumeUse(Pod.from_dict(pod()), "files", {"server": "s", "path": "/"}))
