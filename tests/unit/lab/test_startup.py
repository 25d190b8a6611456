"""Which settings an existing lab takes."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from steersman_lab.startup import NEEDS_STANDARD_CLASS, create_standard_class, updated
from steersman_lab.topology import LabError, Topology
from tests.support.clusters import new_cluster
from tests.support.testclusters import named

RESIZED, _ = Topology(control=1, nodes=1, offline=False).with_another("node")


@pytest.mark.parametrize("settings", [{}, {"control": 1, "nodes": 1}, {"nodes": 2}, {"store": "embedded"}])
def test_settings_that_describe_the_lab_change_nothing(settings: dict) -> None:
    assert updated(RESIZED, settings) == RESIZED


def test_ports_flags_and_the_uplink_can_change() -> None:
    settings = {"rest_port": 8443, "node_flags": ("--max-pods=5",), "offline": True}
    assert updated(RESIZED, settings) == replace(RESIZED, **settings)


@pytest.mark.parametrize(
    ("settings", "option"),
    [
        ({"nodes": 3}, "--nodes"),
        ({"control": 3}, "--control"),
        ({"store": "etcd"}, "--store"),
        ({"ip_family": "dual"}, "--ip-family"),
        ({"monitoring": True}, "--monitoring"),
        ({"shared_storage": True}, "--shared-storage"),
    ],
)
def test_settings_that_need_other_hosts_are_refused_without_advising_deletion(settings: dict, option: str) -> None:
    with pytest.raises(LabError, match=f"Leave out {option} ") as refusal:
        updated(RESIZED, settings)
    assert "down" not in str(refusal.value)


def test_components_are_disabled_only_in_a_new_lab() -> None:
    lab = Topology.from_dict(replace(RESIZED, disable=("traefik",)).to_dict())
    assert updated(lab, {"disable": ("traefik",)}) == lab
    with pytest.raises(LabError, match="steer cluster components"):
        updated(lab, {"disable": ("traefik", "servicelb")})


def test_the_address_ranges_cannot_change() -> None:
    moved = replace(RESIZED, control_flags=("--cluster-cidr=10.128.0.0/16",))
    with pytest.raises(LabError, match=r"--control-flag=--cluster-cidr=10\.128\.0\.0/16"):
        updated(moved, {"control_flags": ("--log-level=DEBUG",)})


def test_a_lab_from_before_the_uplink_stays_offline() -> None:
    stored = {key: value for key, value in RESIZED.to_dict().items() if key not in ("offline", "images")}
    assert Topology.from_dict(stored) == replace(RESIZED, offline=True)


async def test_a_new_lab_gets_the_class_standard_once(tmp_path: Path) -> None:
    _, client = new_cluster()
    (tmp_path / NEEDS_STANDARD_CLASS).touch()
    await create_standard_class(tmp_path, client)
    await client.delete("storageclasses", "standard")

    await create_standard_class(tmp_path, client)

    assert not (await client.list("storageclasses")).items


async def test_an_interrupted_first_start_keeps_the_users_class_standard(tmp_path: Path) -> None:
    _, client = new_cluster()
    (tmp_path / NEEDS_STANDARD_CLASS).touch()
    own = await client.create(named("StorageClass", "standard", "storage.k8s.io/v1", provisioner="example.com/disks"))

    await create_standard_class(tmp_path, client)

    assert await client.get("storageclasses", "standard") == own
