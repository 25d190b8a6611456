"""Docker's directories and volumes, and the containers that write to a directory."""

import json
import os
import shutil
from pathlib import Path, PurePosixPath
from types import SimpleNamespace

import pytest

from steersman_common.kubelet.sources import ConfigError
from steersman_common.nodes.inspections import SurveyData
from steersman_common.volumes.hostdata import DockerData
from steersman_node.volumes.docker import engines, writers
from steersman_node.volumes.docker.containers import Container, Mount
from steersman_node.volumes.docker.engines import Engine
from steersman_node.volumes.docker.survey import HostData
from steersman_node.volumes.docker.writers import Place, Sandbox, Writers
from steersman_node.volumes.files.fingerprint import lasting_fingerprint

ID = "a" * 64
# /srv is a bind mount of a directory on a second disk, and a third disk is mounted inside the project's data.
TABLE = [
    ["1", "0", "8:1", "/", "/", "rw", "-", "ext4", "/dev/sda1", "rw"],
    [r"2", r"1", r"8:2", r"/my\040disk", r"/srv-test", r"rw", r"-", r"ext4", r"/dev/sda2", r"rw"],
    ["3", "2", "8:3", "/", "/srv-test/shop/data/big", "rw", "-", "ext4", "/dev/sda3", "rw"],
]


def write(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.fixture
def host(tmp_path, monkeypatch):
    """The root of a host on which Docker is installed, and does not run."""
    for name in ("DEFAULT_ROOT", "CONFIGURATION", "SNAP_ROOT", "SNAP_CONFIGURATION", "SUBORDINATE_IDS"):
        monkeypatch.setattr(engines, name, tmp_path / getattr(engines, name).relative_to("/"))
    monkeypatch.setattr(engines, "UNITS", (tmp_path / "units",))
    monkeypatch.setattr(engines, "UNIT_VARIABLES", (tmp_path / "etc/default/docker",))
    monkeypatch.setattr(engines, "_running_daemons", list)
    monkeypatch.setattr(engines.shutil, "which", lambda _: "/usr/bin/dockerd")
    monkeypatch.setattr(engines.pwd, "getpwnam", lambda name: SimpleNamespace(pw_dir=tmp_path / name))
    write(tmp_path / "etc/subuid", "ann:100000:65536\n")
    monkeypatch.setattr(writers, "sandboxes", lambda _: [])
    return tmp_path


def volume(name="shop_data", **question):
    return HostData("/pod", is_lab=False).survey(SurveyData("shop", (name,), **question)).volumes.get(name)


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("etc/docker/daemon.json", '{"data-root": "ROOT"}'),
        ("etc/docker/daemon.json", '{"graph": "ROOT"}'),
        ("units/docker.service", "# dockerd --data-root /old\nExecStart=/usr/bin/dockerd -H fd:// --data-root ROOT"),
        ("units/docker.service.d/override.conf", 'ExecStart=\nExecStart=/usr/bin/dockerd --data-root="ROOT"'),
        ("etc/default/docker", 'DOCKER_OPTS="-g ROOT"'),
        ("var/snap/docker/current/config/daemon.json", '{"data-root": "ROOT"}'),
    ],
)
def test_volumes_are_found_in_the_configured_data_root(host, file, text):
    write(host / file, text.replace("ROOT", str(host / "disk")))
    write(host / "disk/volumes/shop_data/_data/rows")
    assert volume().path == str(host / "disk/volumes/shop_data/_data")


def test_the_directory_that_docker_has_left_is_ignored(host):
    write(host / "etc/docker/daemon.json", json.dumps({"data-root": str(host / "disk")}))
    write(host / "disk/volumes/metadata.db")
    write(host / "var/lib/docker/volumes/shop_data/_data/rows")
    assert volume() is None


@pytest.mark.parametrize("settings", ['{"data-root": "/no/such/disk"}', "{broken"])
def test_unreadable_settings_and_a_missing_data_root_are_not_taken_for_no_data(host, settings):
    write(host / "etc/docker/daemon.json", settings)
    with pytest.raises(OSError, match="Docker's"):
        volume()
    assert HostData("/pod", is_lab=False).summary() == DockerData(is_unknown=True)


@pytest.mark.parametrize("root", ["ann/.local/share/docker", "var/lib/docker/100000.100000"])
def test_a_volume_with_shifted_owners_is_found_but_not_read(host, root):
    write(host / root / "volumes/shop_data/_data/rows")
    assert volume().has_files
    with pytest.raises(ConfigError, match="rootless"):
        HostData("/pod", is_lab=False).volume_directory("shop_data")


def test_a_volume_on_a_file_server_is_not_taken_for_an_empty_one(host):
    write(host / "var/lib/docker/volumes/shop_data/opts.json", '{"MountType": "nfs", "MountDevice": ":/export"}')
    assert volume().has_files
    assert ":/export" in volume().obstacle


def test_a_volume_that_links_to_a_missing_disk_is_not_taken_for_an_empty_one(host):
    (host / "var/lib/docker/volumes/shop_data").mkdir(parents=True)
    (host / "var/lib/docker/volumes/shop_data/_data").symlink_to(host / "disk")
    assert volume().has_files
    assert "mount the disk" in volume().obstacle


def test_a_name_cannot_lead_out_of_the_volumes(host):
    write(host / "var/lib/docker/volumes/metadata.db")
    write(host / "var/lib/docker/other/_data/secret")
    assert volume("../other") is None


def test_a_lab_sees_nothing_of_the_workstations_docker(host):
    write(host / "var/lib/docker/volumes/shop_data/_data/rows")
    assert HostData("/pod", is_lab=False).summary() == DockerData(volumes=("shop_data",))
    assert HostData("/pod", is_lab=True).summary() is None
    with pytest.raises(ConfigError, match="no volume"):
        HostData("/pod", is_lab=True).volume_directory("shop_data")


def test_a_missing_directory_is_created_only_on_request(host):
    path = str(host / "media/photos")
    data = HostData("/pod", is_lab=False)
    assert not data.survey(SurveyData("shop", directories=(path,))).directories[path].exists
    assert not (host / "media").exists()
    assert data.survey(SurveyData("shop", directories=(path,), creates=True)).directories[path].exists
    assert Path(path).is_dir()


def test_a_fingerprint_survives_new_inodes_but_not_a_write(tmp_path):
    for name in ("b", "a/c"):
        write(tmp_path / "old" / name, "rows")
    shutil.copytree(tmp_path / "old", tmp_path / "new")
    assert lasting_fingerprint(tmp_path / "new") == lasting_fingerprint(tmp_path / "old")
    os.utime(tmp_path / "new/a/c", ns=(0, (tmp_path / "old/a/c").stat().st_mtime_ns + 1_000))
    assert lasting_fingerprint(tmp_path / "new") != lasting_fingerprint(tmp_path / "old")


@pytest.mark.parametrize(
    ("device", "path", "is_above"),
    [
        ("8:2", "/my disk/shop/data", [False]),
        ("8:2", "/my disk/shop/data/db", [False]),
        ("8:3", "/uploads", [False]),
        ("8:2", "/my disk", [True]),
        ("8:2", "/my disk/shop/data2", []),
        ("8:1", "/srv-test/shop/data", []),
    ],
)
def test_a_mount_is_matched_by_its_device_and_its_path_there(device, path, is_above):
    sandbox = Sandbox("7 (postgres)", "0::/other", [Place(device, PurePosixPath(path))])
    assert [each.is_above for each in Writers(TABLE, [sandbox], []).of(Path("/srv-test/shop/data"))] == is_above


@pytest.mark.parametrize(
    ("comes_back", "is_writable", "names"), [(True, True, ["db"]), (True, False, []), (False, True, [])]
)
def test_a_stopped_container_counts_if_it_comes_back_to_write(comes_back, is_writable, names):
    mount = Mount("/data", "/srv-test/shop/data", is_writable=is_writable)
    container = Container(ID, "db", "postgres", {}, [mount], comes_back, "always", Engine(Path("/docker")))
    assert [each.name for each in Writers(TABLE, [], [container]).of(Path("/srv-test/shop/data"))] == names
