"""The plan for a dead node: which claims stay together, their backup, their new node, and what blocks them."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from types import SimpleNamespace

import pytest

from steersman.clock import SystemClock
from steersman.types import KubeObject
from steersman.v1 import cluster_pb2 as pb
from steersman.v1 import scheduling_pb2
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import SWAPPING
from steersman_common.volumes.listing import ORPHANED, Listing, Volume
from steersman_storage.backup.contents.catalog import Manifest, Part, SavedVolume
from steersman_storage.backup.noderecovery import description, placing, planning, sideeffects
from steersman_storage.backup.noderecovery.repository import Repository, Sources
from steersman_storage.backup.noderecovery.survey import RECOVERY, Objects, survey
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.restoring.restoreplan import RESTORED_TO
from tests.unit.storage.backup.documents import document, node, volume

MB = 10**6


def pod(name: str, *claims: str, on: str = "a", owner: str = "StatefulSet") -> dict:
    volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims]
    result = document("Pod", name, spec={"nodeName": on, "containers": [{"name": "app"}], "volumes": volumes})
    reference = {"apiVersion": "apps/v1", "kind": owner, "name": name, "uid": f"owner-{name}", "controller": True}
    result["metadata"]["ownerReferences"] = [reference] if owner else []
    return result


class Cluster:
    """A cluster whose node `a` is dead. It also stands in for the client and the repository."""

    def __init__(self) -> None:
        self.objects = Objects([node("a", "Unknown"), node("b"), node("c")], [], [], [], [], [])
        self.listing = Listing([], {"a": "it has no session"})
        self.spare = {"b": 100 * MB, "c": 100 * MB}
        self.sizes: dict[str, int] = {}
        self.diverged: set[str] = set()
        self.begun_with: list[str] = []
        self.transport = self

    def add_claim(self, name: str, size: int = MB, **source) -> dict:
        stored = volume(name, **source)
        stored["spec"]["claimRef"]["uid"] = name
        self.objects.volumes.append(stored)
        self.objects.claims.append(document("PersistentVolumeClaim", name, spec={"volumeName": name}))
        if size:
            self.sizes[f"shop/{name}"] = size
        return stored

    def sources_for(self, claims, _node, *, named, begun) -> Sources:
        self.begun_with.append(named or begun)
        keys = [claim.key for claim in claims]
        if missing := [key for key in keys if key not in self.sizes]:
            return Sources(problems=dict.fromkeys(missing, "no backup has its data"))
        saved = {key: SavedVolume(key, key, "a", Part("", "", self.sizes[key], "", 0)) for key in keys}
        return Sources(
            SimpleNamespace(manifest=Manifest("b1", "c", "2026-01-01T00:00:00Z", "")), saved, diverged=self.diverged
        )

    async def unary(self, _service, _method, _request, timeout) -> scheduling_pb2.FitResponse:
        return scheduling_pb2.FitResponse(nodes=list(self.spare), refused="Insufficient cpu")

    async def plan(self, name: str = "a", repository=None, **request) -> pb.NodeRecoveryPlan:
        recovery = await planning.make_plan(
            self, repository or self, pb.RecoverNodeRequest(node=name, **request), SystemClock()
        )
        return description.describe(recovery)

    async def actions(self, **request) -> dict[str, str]:
        plan = await self.plan(**request)
        claims = {claim.name: f"{claim.action} {claim.node}".strip() for claim in plan.claims}
        return {
            key.removeprefix("shop/"): text for key, text in (claims | {p.name: p.action for p in plan.pods}).items()
        }

    def groups(self) -> list[list[str]]:
        return [[claim.key for claim in group.claims] for group in survey(self.objects, "a").groups]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster()

    async def read_objects(_client):
        return cluster.objects

    async def list_volumes(_client):
        return cluster.listing

    async def read_page(_client, name, *_):
        return 200, json.dumps({"device": 1, "bytes": cluster.spare[name]})

    monkeypatch.setattr(planning, "read_objects", read_objects)
    monkeypatch.setattr(planning, "list_volumes", list_volumes)
    monkeypatch.setattr(sideeffects, "newer_data", lambda *_: ())
    monkeypatch.setattr(placing.nodepages, "read", read_page)
    return cluster


@pytest.mark.parametrize(("ready", "message"), [("True", "is Ready"), ("False", "still sends heartbeats")])
async def test_a_node_that_reports_is_refused(cluster, ready, message):
    cluster.objects.nodes[0] = node("a", ready)
    with pytest.raises(BackupError, match=message):
        await cluster.plan()


@pytest.mark.parametrize("ready", ["True", "False"])
async def test_a_node_with_a_stalled_volume_must_be_switched_off_and_not_emptied(cluster, ready):
    cluster.objects.nodes[0] = node("a", ready)
    stored = cluster.add_claim("data")
    annotations = stored["metadata"].setdefault("annotations", {})
    annotations |= {failover.REPLICATED: "true", failover.NODE: "b", local.LAYOUT: "image"}
    annotations[failover.PROBLEM] = failover.stalled_message(KubeObject.from_dict(stored))
    advice = "shop/data.*switch the machine off, and then run `steer node recover a`"
    with pytest.raises(BackupError, match=advice) as refusal:
        await cluster.plan()
    assert "volume move" not in str(refusal.value)


async def test_a_lost_node_whose_agent_answers_is_refused(cluster):
    cluster.listing.unsearched.clear()
    with pytest.raises(BackupError, match="its agent answers"):
        await cluster.plan()


async def test_a_deleted_node_is_known_by_its_volumes_and_a_misspelled_one_is_not(cluster):
    cluster.add_claim("data")
    del cluster.objects.nodes[0]
    assert await cluster.actions() == {"data": "Restore b"}
    with pytest.raises(BackupError, match='no node "aa"'):
        await cluster.plan("aa")


async def test_a_pods_claims_go_to_one_node_that_has_room_for_all(cluster):
    for name in ("data", "wal"):
        cluster.add_claim(name, 60 * MB)
    cluster.objects.pods.append(pod("db", "data", "wal"))
    cluster.spare["c"] = 200 * MB
    assert await cluster.actions() == {"data": "Restore c", "wal": "Restore c", "db": "Replace"}


async def test_a_promotion_does_not_wait_behind_a_restore(cluster):
    cluster.add_claim("archive")
    cluster.add_claim("db", size=0)["metadata"]["annotations"] |= {failover.NODE: "b", failover.EPOCH: "e1"}
    copy = failover.FailoverCopy("db", "/volumes/db", "e1", 1, "2026-01-01T00:00:00Z")
    cluster.listing = replace(cluster.listing, nodes=frozenset("abc"), failover_copies={"b": [copy]})
    assert [claim.name for claim in (await cluster.plan()).claims] == ["shop/db", "shop/archive"]


async def test_room_is_promised_only_once(cluster):
    for name in "xyz":
        cluster.add_claim(name, 60 * MB)
    assert await cluster.actions() == {"x": "Restore b", "y": "Restore c", "z": "Blocked"}


async def test_a_pod_that_fits_nowhere_stays_with_its_claim(cluster):
    cluster.add_claim("data")
    cluster.objects.pods.append(pod("db", "data"))
    cluster.spare.clear()
    assert await cluster.actions() == {"data": "Blocked", "db": "Keep"}
    assert "Insufficient cpu" in (await cluster.plan()).claims[0].problem


async def test_a_node_with_an_orphaned_copy_is_avoided_unless_an_interrupted_recovery_left_it(cluster):
    stored = cluster.add_claim("data")
    cluster.listing.volumes.append(Volume("data", ORPHANED, "b", "/volumes/data", document={"uid": ""}))
    assert await cluster.actions() == {"data": "Restore c"}
    stored["metadata"]["annotations"][RESTORED_TO] = "b"
    assert await cluster.actions() == {"data": "Restore b"}


async def test_an_orphaned_copy_on_every_node_blocks_only_an_empty_start(cluster):
    cluster.add_claim("data")
    cluster.listing.volumes.extend(Volume("data", ORPHANED, node, "/volumes/data") for node in "bc")
    assert await cluster.actions() == {"data": "Restore b"}
    assert "under a new name" in (await cluster.plan()).warnings[0]
    assert await cluster.actions(start_empty=["shop/data"]) == {"data": "Blocked"}


async def test_a_node_on_which_an_adopted_copy_has_the_directory_is_avoided(cluster):
    cluster.add_claim("data")
    cluster.listing.volumes.append(Volume("data-b", "Bound", "b", "/volumes/data"))
    assert await cluster.actions() == {"data": "Restore c"}


async def test_a_held_claim_is_not_restored_until_the_user_has_decided(cluster):
    cluster.add_claim("data")
    cluster.objects.claims[-1]["metadata"]["annotations"] = {"steersman.io/held": "b has newer data"}
    assert "b has newer data" in (await cluster.plan()).claims[0].problem


async def test_a_claim_without_a_copy_blocks_its_pod_until_it_may_start_empty(cluster):
    cluster.add_claim("data")
    cluster.add_claim("cache", size=0)
    cluster.objects.pods.append(pod("db", "data", "cache"))
    assert await cluster.actions() == {"cache": "Blocked", "data": "Blocked", "db": "Keep"}
    expected = {"cache": "StartEmpty b", "data": "Restore b", "db": "Replace"}
    assert await cluster.actions(start_empty=["shop/cache"]) == expected
    with pytest.raises(BackupError, match="no claim shop/cash"):
        await cluster.plan(start_empty=["shop/cash"])


async def test_a_recovered_claim_does_not_start_empty_when_the_command_is_repeated(cluster):
    cluster.add_claim("cache", on="b")
    assert await cluster.actions(start_empty=["shop/cache"]) == {}


async def test_only_an_ancestors_time_bounds_the_loss(cluster):
    for name in ("ancestor", "diverged", "empty"):
        cluster.add_claim(name)
    cluster.diverged.add("shop/diverged")
    plan = await cluster.plan(start_empty=["shop/empty"])
    lost_since = {claim.name: claim.lost_since for claim in plan.claims if claim.lost_until}
    assert lost_since == {"shop/ancestor": "2026-01-01T00:00:00Z", "shop/diverged": "", "shop/empty": ""}


async def test_a_backup_that_the_user_has_not_seen_is_not_restored(cluster):
    cluster.add_claim("data")
    assert await cluster.actions(backups={"shop/data": "b0"}) == {"data": "Blocked"}


async def test_a_pod_with_a_hand_made_host_path_is_not_started_on_other_files(cluster):
    cluster.add_claim("data", hostPath={"path": "/srv"})
    cluster.objects.pods.append(pod("db", "data"))
    assert await cluster.actions() == {"data": "Blocked", "db": "Keep"}
    assert await cluster.actions(start_empty=["shop/data"]) == {"data": "StartEmpty", "db": "Replace"}


async def test_a_csi_volume_is_detached_unless_it_is_tied_to_the_node(cluster):
    on_node = {"matchExpressions": [{"key": "topology.example.com/node", "operator": "In", "values": ["a"]}]}
    cluster.add_claim("lvm", csi={"driver": "lvm"}, nodeAffinity={"required": {"nodeSelectorTerms": [on_node]}})
    cluster.add_claim("net", csi={"driver": "net"})
    for name in ("lvm", "net"):
        cluster.objects.pods.append(pod(f"{name}-0", name))
        spec = {"nodeName": "a", "source": {"persistentVolumeName": name}}
        cluster.objects.attachments.append(document("VolumeAttachment", name, spec=spec))
    assert await cluster.actions() == {"lvm": "Blocked", "lvm-0": "Keep", "net-0": "Replace"}
    assert list((await cluster.plan()).attachments) == ["net"]


async def test_without_a_schedule_the_pods_that_need_no_backup_are_released(cluster):
    cluster.add_claim("data")
    cluster.objects.pods.extend([pod("db", "data"), pod("web"), pod("bare", owner=""), pod("ds", owner="DaemonSet")])
    repository = Repository(None, "", None, None, None)
    expected = {"data": "Blocked", "db": "Keep", "web": "Replace", "bare": "Delete"}
    assert await cluster.actions(repository=repository) == expected
    assert "steer backup schedule set" in (await cluster.plan(repository=repository)).claims[0].problem


async def test_a_repository_that_is_not_mounted_is_no_reason_to_start_empty(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "which", lambda program: program)
    cluster.add_claim("data")
    restic, progress = Restic(str(tmp_path), tmp_path / "password"), SimpleNamespace(begin=lambda _step: None)
    repository = Repository(pb.BackupScheduleStatus(), "", lambda: restic, progress, None)
    problem = (await cluster.plan(repository=repository)).claims[0].problem
    assert ("Mount it" in problem, "--start-empty" in problem) == (True, False)


async def test_an_interrupted_group_continues_with_its_backup_and_its_node(cluster):
    marker = json.dumps({"node": "a", "backup": "b1", "group": ["shop/data", "shop/wal"]})
    for name, on in (("data", "c"), ("wal", "a")):
        cluster.add_claim(name, on=on)["metadata"]["annotations"][RECOVERY] = marker
    assert await cluster.actions() == {"data": "Done c", "wal": "Restore c"}
    assert cluster.begun_with == ["b1"]
    cluster.objects.nodes[0] = node("a")
    with pytest.raises(BackupError, match="has moved shop/data, but not"):
        await cluster.plan()


async def test_a_named_backup_applies_to_its_claims_pod_and_mixes_a_begun_group_only_if_it_names_that(cluster):
    marker = json.dumps({"node": "a", "backup": "b1", "group": ["shop/data", "shop/wal"]})
    for name, on in (("data", "c"), ("wal", "a")):
        cluster.add_claim(name, on=on)["metadata"]["annotations"][RECOVERY] = marker
    cluster.add_claim("other")
    await cluster.plan(named_backups={"": "b0"})
    await cluster.plan(named_backups={"shop/wal": "b0"})
    assert cluster.begun_with == ["b1", "b0", "b0", ""]


async def test_a_group_that_was_begun_is_finished_after_its_node_has_returned_and_nothing_else(cluster):
    marker = json.dumps({"node": "a", "backup": "b1", "group": ["shop/data", "shop/wal"]})
    for name, on in (("data", "c"), ("wal", "a")):
        cluster.add_claim(name, on=on)["metadata"]["annotations"][RECOVERY] = marker
        cluster.objects.claims[-1]["metadata"]["annotations"] = {SWAPPING: "b1/a"}
    cluster.add_claim("other")
    cluster.objects.pods.extend([pod("db", "data", "wal"), pod("second", "other"), pod("web")])
    cluster.objects.nodes[0] = node("a")
    assert await cluster.actions() == {"data": "Done c", "wal": "Restore c", "db": "Replace"}


async def test_a_claim_whose_data_has_returned_is_not_advised_to_start_empty(cluster):
    marker = json.dumps({"node": "a", "backup": "b1", "group": ["shop/data", "shop/wal"]})
    for name, on in (("data", "c"), ("wal", "a")):
        cluster.add_claim(name, size=0, on=on)["metadata"]["annotations"][RECOVERY] = marker
        cluster.objects.claims[-1]["metadata"]["annotations"] = {SWAPPING: "b1/a"}
    assert "--start-empty shop/wal" in str(await cluster.plan())
    cluster.objects.nodes[0] = node("a")
    plan = str(await cluster.plan())
    assert "--start-empty" not in plan
    assert "Its data is on a, which has returned" in plan


async def test_a_returned_node_keeps_a_held_claim_that_was_not_switched(cluster):
    cluster.add_claim("data")
    cluster.objects.claims[-1]["metadata"]["annotations"] = {SWAPPING: "b1/a"}
    cluster.objects.nodes[0] = node("a")
    with pytest.raises(BackupError, match=f"steer annotate pvc data {SWAPPING}-"):
        await cluster.plan()


async def test_a_running_node_with_a_blank_disk_is_sent_to_the_restore(cluster):
    cluster.add_claim("data")["metadata"]["annotations"][local.PROBLEM] = local.DATA_MISSING
    cluster.objects.nodes[0] = node("a")
    with pytest.raises(BackupError, match="steer backup restore --claim shop/data") as refusal:
        await cluster.plan()
    assert "newer" not in str(refusal.value)


async def test_a_pod_that_may_return_to_the_dead_node_gets_a_warning(cluster):
    cluster.objects.pods.append(pod("web"))
    cluster.objects.pods[0]["spec"]["tolerations"] = [{"operator": "Exists"}]
    assert "steer delete node a" in (await cluster.plan()).warnings[0]


def test_the_claims_of_a_statefulsets_missing_pod_stay_together(cluster):
    for name in ("data-db-0", "data-db-1", "wal-db-0", "wal-db-1"):
        cluster.add_claim(name)
    templates = [{"metadata": {"name": name}} for name in ("data", "wal")]
    spec = {"template": {"spec": {"containers": [{"name": "app"}]}}, "volumeClaimTemplates": templates}
    cluster.objects.workloads.append(document("StatefulSet", "db", spec=spec))
    assert cluster.groups() == [["shop/data-db-0", "shop/wal-db-0"], ["shop/data-db-1", "shop/wal-db-1"]]


def test_the_plan_says_that_it_cancels_a_volumes_deletion(cluster: Cluster) -> None:
    cluster.add_claim("kept")
    cluster.add_claim("deleted")["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    (warning,) = survey(cluster.objects, "a").warnings
    assert "`steer delete pv deleted`" in warning
