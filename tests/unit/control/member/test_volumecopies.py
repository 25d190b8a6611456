"""What the leader says about a second copy of a claim's data, and when it keeps pods from the claim."""

import pytest

from control.member.volumecopies import LOST, hold_of, narrowed, other_copy
from steersman_common.volumes import local
from steersman_common.volumes.listing import Disks, join
from steersman_common.wellknown import HOSTNAME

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


def test_a_copy_that_the_claim_is_known_to_have_left_is_only_reported():
    listing, volume = listing_of(copy("a", uid="own"), copy("a", changed=True), HAS_DATA | {local.LEFT_ON: "n2"})
    assert other_copy(listing, volume)
    assert not hold_of(listing, CLAIM)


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
