"""/etc files, volumes' content, records."""

from __future__ import annotations

import base64
import fcntl
import os
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from steersman.types import ConfigMap, Pod, Secret
from steersman_common.kubelet.hostnames import hostname, kernel_name
from steersman_common.kubelet.payload import File, payload
from steersman_common.kubelet.sources import ConfigError
from steersman_common.kubelet.state import ContainerLocal, PodLocal, Running, Terminated
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_net.dns.resolvconf import parse_resolv_conf
from steersman_node.main import run
from steersman_node.pods.checkpoint import Checkpoint, LeaseRecord
from steersman_node.podspec.etcfiles import host_network_hosts, hosts, resolv_conf
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.volumes.files.subpath import opened
from steersman_node.volumes.interface import VolumeError
from steersman_node.volumes.pods.atomicwriter import write_payload
from steersman_node.volumes.pods.volumes import Volumes

HOST = parse_resolv_conf("# a comment\nsearch example.org\nnameserver 192.0.2.1\noptions ndots:2 rotate\n")


def test_cluster_first_names_the_cluster_then_the_host(pod: Any) -> None:
    text = resolv_conf(Pod.from_dict(pod()), "10.96.0.10", "cluster.local", HOST).text
    assert text == (
        "search default.svc.cluster.local svc.cluster.local cluster.local example.org\n"
        "nameserver 10.96.0.10\noptions ndots:5\n"
    )


@pytest.mark.parametrize(("host_network", "ndots"), [(False, 1), (True, 5)])
def test_a_compose_pod_with_its_own_address_tries_a_name_as_written_first(pod: Any, host_network, ndots) -> None:
    metadata = {"labels": {COMPOSE_PROJECT: "shop"}}
    document = pod(metadata=metadata, hostNetwork=host_network, dnsPolicy="ClusterFirstWithHostNet")
    text = resolv_conf(Pod.from_dict(document), "10.96.0.10", "cluster.local", HOST).text
    assert text.startswith("search default.svc.cluster.local ")
    assert text.endswith(f"options ndots:{ndots}\n")


def test_dns_policies_and_config(pod: Any) -> None:
    host = Pod.from_dict(pod(hostNetwork=True))
    assert resolv_conf(host, "10.96.0.10", "cluster.local", HOST).text == (
        "search example.org\nnameserver 192.0.2.1\noptions ndots:2 rotate\n"
    )
    config = {
        "nameservers": ["9.9.9.9"],
        "searches": ["x.y"],
        "options": [{"name": "ndots", "value": "1"}, {"name": "edns0"}],
    }
    none = Pod.from_dict(pod(dnsPolicy="None", dnsConfig=config))
    assert (
        resolv_conf(none, "10.96.0.10", "cluster.local", HOST).text
        == "search x.y\nnameserver 9.9.9.9\noptions ndots:1 edns0\n"
    )


@pytest.mark.parametrize("nameserver", ["127.0.0.53", "127.0.1.1", "0.0.0.0", "::1", "fe80::1%eth0", "2001:db8::53"])
def test_a_nameserver_that_only_the_host_reaches_is_replaced_by_cluster_dns(pod: Any, nameserver: str) -> None:
    host = parse_resolv_conf(f"nameserver {nameserver}\nnameserver 192.0.2.1\n")
    own_network = resolv_conf(Pod.from_dict(pod(dnsPolicy="Default")), "10.96.0.10", "cluster.local", host).text
    assert own_network == "nameserver 10.96.0.10\nnameserver 192.0.2.1\n"
    host_network = resolv_conf(Pod.from_dict(pod(hostNetwork=True)), "10.96.0.10", "cluster.local", host).text
    assert host_network == f"nameserver {nameserver}\nnameserver 192.0.2.1\n"


def test_hosts_has_the_pod_its_full_name_and_aliases(pod: Any) -> None:
    aliases = [{"ip": "1.2.3.4", "hostnames": ["a", "b"]}]
    text = hosts(Pod.from_dict(pod("web-0", subdomain="web", hostAliases=aliases)), "10.244.1.5", "cluster.local")
    assert "10.244.1.5\tweb-0.web.default.svc.cluster.local\tweb-0\n" in text
    assert text.endswith("1.2.3.4\ta\tb\n")
    in_host = host_network_hosts(Pod.from_dict(pod(hostNetwork=True, hostAliases=aliases)), "127.0.0.1\tlocalhost\n")
    assert in_host == (
        "# Kubernetes-managed hosts file (host network).\n127.0.0.1\tlocalhost\n\n"
        "# Entries added by HostAliases.\n1.2.3.4\ta\tb\n"
    )
    assert kernel_name(Pod.from_dict(pod(hostNetwork=True)), "cluster.local", "node-1") == "node-1"
    assert len(hostname(Pod.from_dict(pod("x" * 62 + "-y")))) == 62


def around() -> Surroundings:
    conf = ConfigMap.from_dict(
        {"metadata": {"name": "conf", "namespace": "default"}, "data": {"a": "1"}, "binaryData": {"b": "AAE="}}
    )
    encoded = base64.b64encode(b"s").decode()
    secret = Secret.from_dict({"metadata": {"name": "sec", "namespace": "default"}, "data": {"k": encoded}})
    return Surroundings(config_maps={conf.key: conf}, secrets={secret.key: secret})


def volume(pod: Any, source: dict[str, Any]) -> Pod:
    return Pod.from_dict(pod(volumes=[{"name": "v", **source}], metadata={"labels": {"x": 'q"t'}}))


@pytest.mark.parametrize(
    ("source", "files"),
    [
        ({"configMap": {"name": "conf"}}, {"a": File(b"1", 0o644), "b": File(b"\0\1", 0o644)}),
        (
            {"configMap": {"name": "conf", "items": [{"key": "a", "path": "d/x", "mode": 256}]}},
            {"d/x": File(b"1", 0o400)},
        ),
        ({"configMap": {"name": "no", "optional": True}}, {}),
        ({"secret": {"secretName": "sec", "defaultMode": 0o600}}, {"k": File(b"s", 0o600)}),
        (
            {"downwardAPI": {"items": [{"path": "l", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
            {"l": File(b'x="q\\"t"', 0o644)},
        ),
        (
            {
                "projected": {
                    "sources": [
                        {"configMap": {"name": "conf", "items": [{"key": "a", "path": "a"}]}},
                        {"secret": {"name": "sec"}},
                    ]
                }
            },
            {"a": File(b"1", 0o644), "k": File(b"s", 0o644)},
        ),
        ({"emptyDir": {}}, None),
    ],
)
def test_what_a_volume_holds(pod: Any, source: dict[str, Any], files: Any) -> None:
    found = volume(pod, source)
    assert payload(found, found.spec.volumes[0], around()) == files


@pytest.mark.parametrize(
    ("source", "words"),
    [
        ({"configMap": {"name": "no"}}, 'configmap "no" not found'),
        ({"secret": {"secretName": "sec", "items": [{"key": "z", "path": "z"}]}}, "non-existent config key: z"),
        ({"projected": {"sources": [{"serviceAccountToken": {"path": "t"}}]}}, "failed to fetch token"),
    ],
)
def test_what_a_volume_lacks_is_named(pod: Any, source: dict[str, Any], words: str) -> None:
    found = volume(pod, source)
    with pytest.raises(ConfigError, match=words):
        payload(found, found.spec.volumes[0], around())


def test_files_change_all_at_once_and_only_when_they_differ(tmp_path: Path) -> None:
    first = {"a": File(b"1", 0o644), "d/b": File(b"2", 0o600)}
    assert write_payload(tmp_path, first, "data-1")
    inode = (tmp_path / "..data").resolve()
    assert (tmp_path / "a").read_bytes() == b"1"
    assert (tmp_path / "d" / "b").stat().st_mode & 0o777 == 0o600
    assert not write_payload(tmp_path, first, "data-2")
    assert write_payload(tmp_path, {"a": File(b"3", 0o644)}, "data-2")
    assert (tmp_path / "a").read_bytes() == b"3"
    assert not (tmp_path / "d").is_symlink()
    assert not inode.exists()
    assert os.readlink(tmp_path / "a") == "..data/a"


def test_a_sub_path_cannot_leave_its_volume(pod: Any, tmp_path: Path) -> None:
    mount = {"name": "v", "mountPath": "/x", "subPath": "link/etc"}
    found = Pod.from_dict(
        pod(volumes=[{"name": "v", "emptyDir": {}}], containers=[{"name": "c", "volumeMounts": [mount]}])
    )
    volumes = Volumes(tmp_path)
    volumes.set_up(found, around())
    (volumes.path(found, found.spec.volumes[0]) / "link").symlink_to("/")
    with pytest.raises(VolumeError, match="outside volume"):
        volumes.mounts(found, resolve_mounts(found, found.spec.containers[0], {}))


def test_who_may_write_a_volume_may_write_its_sub_paths(tmp_path: Path) -> None:
    volume = tmp_path / "volume"
    volume.mkdir()
    volume.chmod(0o2777)
    os.close(opened(volume, ("new", "below")))
    assert [(volume / name).stat().st_mode & 0o7777 for name in ("new", "new/below")] == [0o2777, 0o2777]


def test_containers_can_read_what_an_agent_makes_that_a_strict_unit_started(tmp_path: Path) -> None:
    command = ["--name", "n", "--server", "h:1", "--address", "h", "--data-dir", str(tmp_path)]
    before = os.umask(0o077)
    try:
        with (tmp_path / "lock").open("w") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            assert (
                "another agent is already running" in CliRunner().invoke(run, command).output
            )  # it gets no further than that
        (tmp_path / "for-containers").touch()
    finally:
        os.umask(before)
    assert (tmp_path / "for-containers").stat().st_mode & 0o777 == 0o644


def test_a_link_that_takes_the_place_of_a_part_is_not_followed(tmp_path: Path) -> None:
    volume = tmp_path / "volume"
    (volume / "a").mkdir(parents=True)
    (volume / "a" / "file").touch()
    (volume / "link").symlink_to(tmp_path)
    for parts in (("a",), ("a", "file"), ("new", "below"), ()):
        handle = opened(volume, parts)
        assert Path(os.readlink(f"/proc/self/fd/{handle}")) == volume.joinpath(*parts)
        os.close(handle)
    for parts in (("link",), ("link", "volume"), ("a", "file", "below")):
        with pytest.raises(OSError, match=r"replaced by a symbolic link|Not a directory"):
            opened(volume, parts)


def test_an_unserved_volume_is_refused_in_words(pod: Any, tmp_path: Path) -> None:
    found = volume(pod, {"fc": {"targetWWNs": ["5"], "lun": 0}})
    with pytest.raises(VolumeError, match=r'MountVolume\.SetUp failed for volume "v" : unsupported volume source'):
        Volumes(tmp_path).set_up(found, around())


async def test_a_record_survives_whole_and_a_torn_one_counts_as_absent(tmp_path: Path) -> None:
    checkpoint = Checkpoint(tmp_path)
    local = PodLocal("u1", "default", "web", "2026-01-01T00:00:00Z", ip="10.0.0.5")
    local.containers["main"] = ContainerLocal(
        "main", state=Running("t"), last=Terminated(1, "Error", "t"), restart_count=2
    )
    await checkpoint.save(b'{"kind":"Pod"}', local)
    checkpoint.directory("u2").mkdir()
    (checkpoint.directory("u2") / "record.json").write_bytes(b'{"docu')
    (record,) = Checkpoint(tmp_path).load().values()
    assert record.local == local
    assert bytes(record.document) == b'{"kind":"Pod"}'
    await checkpoint.remove("u1")
    assert checkpoint.directories() == ["u2"]
    assert checkpoint.load() == {}


async def test_a_lease_counts_only_within_its_boot(tmp_path: Path) -> None:
    checkpoint = Checkpoint(tmp_path)
    checkpoint.save_lease(LeaseRecord("boot-1", 12.5, 8.0))
    await checkpoint.flush()
    assert checkpoint.load_lease("boot-1") == LeaseRecord("boot-1", 12.5, 8.0)
    assert checkpoint.load_lease("boot-2") is None


def test_a_directory_in_the_place_of_a_key_that_comes_later_does_not_stay(pod: Any, tmp_path: Path) -> None:
    """A subPath named a key that was not there: it was mounted as an empty directory."""
    container = {"name": "c", "volumeMounts": [{"name": "v", "mountPath": "/x", "subPath": "a"}]}
    source = {"name": "v", "configMap": {"name": "conf", "optional": True}}
    found = Pod.from_dict(pod(volumes=[source], containers=[container]))
    volumes, resolved = Volumes(tmp_path), resolve_mounts(found, found.spec.containers[0], {})
    volumes.set_up(found, Surroundings())
    assert Path(volumes.mounts(found, resolved)[0].source).is_dir()
    volumes.refresh(found, around())
    assert Path(volumes.mounts(found, resolved)[0].source).is_file()
    assert (volumes.path(found, found.spec.volumes[0]) / "a").is_file()


def test_paths_that_exclude_each_other_are_named(pod: Any) -> None:
    items = [{"key": "a", "path": "x"}, {"key": "b", "path": "x/y"}]
    found = volume(pod, {"configMap": {"name": "conf", "items": items}})
    with pytest.raises(ConfigError, match=r"path 'x' is a file, and 'x/y' needs it to be a directory"):
        payload(found, found.spec.volumes[0], around())


def test_everybody_may_read_what_the_pod_says_whatever_the_agents_umask(pod: Any, tmp_path: Path) -> None:
    source = {"configMap": {"name": "conf", "items": [{"key": "a", "path": "d/x"}]}}
    found = volume(pod, source)
    before = os.umask(0o077)
    try:
        Volumes(tmp_path).set_up(found, around())
    finally:
        os.umask(before)
    top = Volumes(tmp_path).path(found, found.spec.volumes[0])
    modes = [path.stat().st_mode & 0o777 for path in (top, top / "..data", top / "d", top / "d" / "x")]
    assert modes == [0o777, 0o755, 0o755, 0o644]
