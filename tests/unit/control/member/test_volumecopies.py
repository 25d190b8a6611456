"""What the leader says about a second copy of a claim's data, and when it keeps pods from the claim."""

from unittest.mock import AsyncMock

import msgspec
import pytest

from steersman.errors import ApiError
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import HELD
from steersman_common.volumes.lineage import PREDECESSORS
from steersman_common.volumes.listing import Disks, join
from steersman_common.wellknown import HOSTNAME
from steersman_control.member.volumecopies import CLAIMS, LOST, SEARCHING, hold_claims, hold_of, narrowed, other_copy
from steersman_control.store import rebase
from steersman_control.store.interface import Cause, Put, Txn
from tests.support.clusters import new_cluster

NODES = [{"metadata": {"name": name}} for name in ("n1", "n2")]
CLAIM = {"metadata": {"uid": "1"}, "spec": {"volumeName": "pvc-1"}}
HAS_DATA = {local.LAYOUT: local.DIRECTORY}


def copy(*versions, changed=False, **description):
    usual = {"path": "/v/pvc-1", "uid": "other", "claim": "shop/db", "dataId": "pvc-1"}
    return Disks([usual | {"lineage": {"versions": versions, "changed": changed}} | description])


def listing_of(own, other, annotations=HAS_DATA):
    """The claim's volume is on n1."""
    terms = [{"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": ["n1"]}]}]
    volume = {
        "metadata": {
            "name": "pvc-1",
            "uid": "own",
            "annotations": {local.PROVISIONED_BY: local.PROVISIONER} | annotations,
        },
        "spec": {
            "local": {"path": "/v/pvc-1"},
            "capacity": {"storage": "1Gi"},
            "claimRef": {"namespace": "shop", "name": "db"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": terms}},
        },
        "status": {"phase": "Bound"},
    }
    listing = join([volume], [], NODES, {"n1": own, "n2": other})
    return narrowed(listing), listing.volumes[0]


@pytest.mark.parametrize(
    ("own", "other", "words"),
    [
        (copy("a", uid="own"), copy("a", changed=True), "n2 has newer data"),
        (copy("a", changed=True, uid="own"), copy("a", changed=True), "n2 has diverged data"),
        (copy(uid="own"), copy(), "n2 may have newer data"),
    ],
)
def test_a_copy_with_other_changes_is_reported_and_holds_a_restored_claim(own, other, words):
    listing, volume = listing_of(own, other)
    assert words in other_copy(listing, volume)
    assert "`steer volume adopt pvc-1 --node=n2 --claim db -n shop`" in hold_of(listing, CLAIM)


@pytest.mark.parametrize("other", [copy("a"), copy("b", dataId="pvc-2"), copy("b", uid=""), Disks([]), LOST])
def test_an_older_unrelated_or_unused_copy_holds_nothing(other):
    listing, volume = listing_of(copy("a", changed=True, uid="own"), other)
    assert (other_copy(listing, volume), hold_of(listing, CLAIM)) == ("", "")


FAILED_OVER = HAS_DATA | {local.LEFT_ON: "n2", PREDECESSORS: "first epoch-1", failover.EPOCH: "epoch-2"}


@pytest.mark.parametrize("description", [{"uid": "first"}, {"path": "/v/pvc-9", "failoverCopy": "pvc-1/epoch-1"}])
def test_a_copy_that_nothing_has_used_since_the_volume_replaced_it_is_only_reported(description):
    listing, volume = listing_of(copy("a", uid="own"), copy("a", changed=True, **description), FAILED_OVER)
    assert other_copy(listing, volume)
    assert not hold_of(listing, CLAIM)


def test_a_volume_that_has_failed_back_to_a_node_that_it_once_left_is_held():
    listing, _ = listing_of(copy(uid="own"), copy(uid="third"), FAILED_OVER)
    assert "`steer volume adopt pvc-1 --node=n2 --claim db -n shop`" in hold_of(listing, CLAIM)


@pytest.mark.parametrize("description", [{}, {"failoverCopy": "pvc-1/epoch-2"}, {"failoverCopy": "pvc-1/epoch-3"}])
def test_a_copy_under_another_name_holds_the_claim(description):
    listing, _ = listing_of(copy(uid="own"), copy(path="/v/pvc-9", **description), FAILED_OVER)
    assert "second claim" in hold_of(listing, CLAIM)


def test_the_hold_recommends_no_copy_that_may_be_outdated():
    renamed = copy("a", changed=True, path="/v/pvc-9").volumes
    listing, _ = listing_of(copy("a", uid="own"), Disks([*copy("a", changed=True).volumes, *renamed]))
    assert "--claim" not in hold_of(listing, CLAIM)
    known = copy("a", changed=True, uid="first").volumes
    listing, _ = listing_of(copy("a", uid="own"), Disks([*known, *renamed]), FAILED_OVER)
    assert "adopt pvc-9" in hold_of(listing, CLAIM)
    assert "adopt pvc-1" not in hold_of(listing, CLAIM)


def test_a_claim_that_was_pending_does_not_start_empty_on_another_node():
    assert hold_of(join([], [], NODES, {"n1": Disks([]), "n2": copy()}), CLAIM | {"spec": {}})
    assert not hold_of(join([], [], NODES, {"n1": Disks([]), "n2": Disks([])}), CLAIM | {"spec": {}})
    listing, _ = listing_of(Disks([]), copy(), {})
    assert "has no data" in hold_of(listing, CLAIM)


@pytest.mark.parametrize(("other", "text"), [(LOST, "found"), (Disks([]), "")])
def test_a_report_ends_only_when_the_nodes_can_tell(other, text):
    listing, volume = listing_of(copy("a", uid="own"), other, HAS_DATA | {local.OTHER_COPY: "found"})
    assert other_copy(listing, volume) == text


def test_a_silent_node_is_not_taken_to_have_an_outdated_copy():
    listing, volume = listing_of(LOST, copy("a"))
    assert other_copy(listing, volume) == ""


def test_a_volume_without_an_orphan_is_not_compared_with_the_others():
    listing, _ = listing_of(copy("a", uid="own"), Disks([]))
    assert listing.volumes == []


async def restored_with_a_claim():
    store, client = new_cluster()
    await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "data", "namespace": "shop", "annotations": {"team": "a"}}
    await client.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
    origin = msgspec.json.encode(rebase.Origin("old", 1, "snapshot", is_new=True))
    await store.commit([Txn((Put(rebase.ORIGIN, origin),), Cause(0, rebase.ACTOR))])
    return store, client


async def test_restored_claims_are_held_although_admission_refuses_every_change(monkeypatch):
    store, client = await restored_with_a_claim()
    monkeypatch.setattr(type(client), "patch", AsyncMock(side_effect=ApiError("Forbidden", "the policy failed")))

    await hold_claims(client, store)

    held = await client.get(CLAIMS, "data", "shop")
    assert held["metadata"]["annotations"] == {"team": "a", HELD: SEARCHING}


async def test_a_restored_claim_is_held_although_a_client_changes_it_meanwhile(monkeypatch):
    store, client = await restored_with_a_claim()
    plain_list, changes = type(client).list, [{"metadata": {"labels": {"tier": "gold"}}}]

    async def list_and_change(self, resource):
        listed = await plain_list(self, resource)
        if resource == CLAIMS and changes:
            await client.patch(CLAIMS, "data", changes.pop(), "shop")
        return listed

    monkeypatch.setattr(type(client), "list", list_and_change)

    await hold_claims(client, store)

    held = (await client.get(CLAIMS, "data", "shop"))["metadata"]
    assert (held["annotations"].get(HELD), held["labels"]) == (SEARCHING, {"tier": "gold"})
