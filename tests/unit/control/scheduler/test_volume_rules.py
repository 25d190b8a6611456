"""Which nodes a pod's claims allow, and which volume fits a claim. The messages are Kubernetes' where it has one."""

import pytest

from steersman.types import storage
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.volumes.local import PROVISIONER
from steersman_control.scheduler.decide import FilterCache, Profile, passing, place
from steersman_control.scheduler.explain import explain
from steersman_control.scheduler.service import VolumeCaches
from steersman_control.scheduler.volumes import unfit
from tests.support.caches import Caches
from tests.unit.control.scheduler.conftest import make_node as node
from tests.unit.control.scheduler.conftest import make_pod

WAIT = "WaitForFirstConsumer"
KINDS = (
    storage.PersistentVolumeClaim,
    storage.PersistentVolume,
    storage.StorageClass,
    storage.CSIDriver,
    storage.CSINode,
    storage.CSIStorageCapacity,
    storage.VolumeAttachment,
)


def make(kind, name, metadata=None, **fields):
    return kind.from_dict({"metadata": {"name": name, "uid": name, **(metadata or {})}, **fields})


def claim(name="data", size="1Gi", metadata=None, phase="", **spec):
    spec = {"storageClassName": "static", "resources": {"requests": {"storage": size}}} | spec
    metadata = {"namespace": "default"} | (metadata or {})
    return make(storage.PersistentVolumeClaim, name, metadata, spec=spec, status={"phase": phase})


def volume(name="disk", size="1Gi", on="", metadata=None, **spec):
    if on:
        terms = [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [host]}]} for host in on]
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": terms}}
    spec = {"storageClassName": "static", "capacity": {"storage": size}} | spec
    return make(storage.PersistentVolume, name, metadata, spec=spec)


def storage_class(name, provisioner, mode=WAIT, **fields):
    return make(storage.StorageClass, name, provisioner=provisioner, volumeBindingMode=mode, **fields)


def pod(*claims, name="p"):
    return make_pod(
        name, volumes=[{"name": f"v{n}", "persistentVolumeClaim": {"claimName": c}} for n, c in enumerate(claims)]
    )


@pytest.fixture
def cluster(table):
    """Return the nodes a, b and c with these storage objects."""

    def build(*objects):
        caches = Caches()
        caches.put(storage_class("static", "kubernetes.io/no-provisioner"), storage_class("csi", "disks"), *objects)
        nodes = table(*(node(name, labels={"zone": name, "rack": "1"}) for name in "abc"))
        nodes.volumes = VolumeCaches(*map(caches.cache, KINDS)).lookup()
        return nodes

    return build


def verdict(nodes, scheduled):
    """Return the feasible nodes, or why there are none."""
    feasible, _ = passing(nodes, scheduled, Profile(), FilterCache())
    reason = explain(place(nodes, scheduled, Profile(), FilterCache()))
    return "".join(nodes.named(feasible)) or reason.removeprefix("0/3 nodes are available: ").removesuffix(".")


IMMEDIATE = "pod has unbound immediate PersistentVolumeClaims"
NO_VOLUME = "3 node(s) didn't find available persistent volumes to bind"
DELETING = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
BOUND, MINE = claim(volumeName="disk"), {"uid": "data"}
CLONE = {"dataSource": {"kind": "PersistentVolumeClaim", "name": "original"}}
TOPOLOGIES = [
    {"matchLabelExpressions": [{"key": "zone", "values": [zone]}, {"key": "rack", "values": [rack]}]}
    for zone, rack in ("a1", "b2", "c1")
]


@pytest.mark.parametrize(
    ("objects", "expected"),
    [
        ([], 'persistentvolumeclaim "data" not found'),
        ([claim(metadata=DELETING)], 'persistentvolumeclaim "data" is being deleted'),
        ([claim(volumeName="x", phase="Lost")], 'persistentvolumeclaim "data" bound to non-existent persistentvolume "x"'),
        ([claim(storageClassName="")], IMMEDIATE),
        ([claim(storageClassName="now"), storage_class("now", "disks", "Immediate")], IMMEDIATE),
        ([claim(storageClassName="local", **CLONE), storage_class("local", PROVISIONER)], IMMEDIATE),
        ([claim(storageClassName="local"), storage_class("local", PROVISIONER)], "abc"),
        ([claim(storageClassName="csi", **CLONE)], "abc"),
        ([claim(storageClassName="csi"), make(storage.CSIDriver, "disks")], "abc"),
        ([claim(storageClassName="csi"), make(storage.CSIDriver, "disks", spec={"storageCapacity": True})],
         "3 node(s) did not have enough free storage"),
        ([claim(storageClassName="zonal"), storage_class("zonal", "disks", allowedTopologies=TOPOLOGIES)], "ac"),
        ([claim(metadata={"annotations": {"volume.beta.kubernetes.io/storage-class": "csi"}})], "abc"),
        ([BOUND, volume(claimRef=MINE)], "abc"),
        ([BOUND, volume(claimRef=MINE, on="ac")], "ac"),
        ([BOUND, volume(claimRef=MINE, on="x")], "3 node(s) didn't match PersistentVolume's node affinity"),
        ([BOUND, volume(claimRef={"uid": "an earlier claim"})], IMMEDIATE),
        ([claim()], NO_VOLUME),
        ([claim(), volume("1", on="a"), volume("2", on="b"), volume("3", "1Mi", on="c")], "ab"),
        ([claim(), volume("1", on="a"), volume("2", on="b", claimRef=MINE)], "b"),
        ([claim(), volume(claimRef={"uid": "other"})], NO_VOLUME),
    ],
)  # fmt: skip
def test_the_nodes_that_one_claim_allows(cluster, objects, expected):
    assert verdict(cluster(*objects), pod("data")) == expected


@pytest.mark.parametrize(
    ("owner", "expected"),
    [
        (None, 'waiting for ephemeral volume controller to create the persistentvolumeclaim "p-tmp"'),
        ("uid-other", "PVC default/p-tmp was not created for pod default/p (pod is not owner)"),
        ("uid-p", "abc"),
    ],
)
def test_an_ephemeral_claim_must_belong_to_its_pod(cluster, owner, expected):
    metadata = {"ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": owner}]}
    claims = [claim("p-tmp", metadata=metadata, storageClassName="csi")] if owner else []
    also_by_name = {"name": "same", "persistentVolumeClaim": {"claimName": "p-tmp"}}
    assert verdict(cluster(*claims), make_pod(volumes=[{"name": "tmp", "ephemeral": {}}, also_by_name])) == expected


@pytest.mark.parametrize(
    ("labels", "objects", "expected"),
    [
        ({COMPOSE_PROJECT: "p"}, [], "abc"),
        ({COMPOSE_PROJECT: "p"}, [claim(metadata=DELETING)], "abc"),
        ({COMPOSE_PROJECT: "p"}, [BOUND, volume(claimRef=MINE, on="a")], "a"),
        ({}, [], 'persistentvolumeclaim "data" not found'),
    ],
)
def test_a_compose_pod_does_not_wait_for_a_deleted_claim_that_only_places_it(cluster, labels, objects, expected):
    """An interrupted `compose down --volumes SERVICE` leaves the claim of that service deleted."""
    placing = {"name": "same-node-0", "persistentVolumeClaim": {"claimName": "data"}}
    assert verdict(cluster(*objects), make_pod(volumes=[placing], labels=labels)) == expected


def test_each_claim_of_a_pod_needs_its_own_volume_and_takes_the_smallest(cluster):
    volumes = [volume("a2", "2Gi", "a"), volume("a1", "1Gi", "a"), volume("b2", "2Gi", "b"), volume("c1", "1Gi", "c")]
    assert verdict(cluster(claim("small"), claim("large", "2Gi"), *volumes), pod("large", "small")) == "a"


def test_a_reserved_volume_does_not_excuse_the_other_claims(cluster):
    nodes = cluster(claim(), claim("large", "2Gi"), volume(claimRef=MINE, on="ab"), volume("free", "2Gi", "bc"))
    assert verdict(nodes, pod("data", "large")) == "b"


@pytest.mark.parametrize(
    ("placed", "expected"),
    [
        (claim("other"), "b"),
        (claim("other", "2Gi"), "ab"),
        (claim("other", volumeName="elsewhere"), "ab"),
        (claim("other", storageClassName="csi"), "ab"),
    ],
)
def test_a_placed_pod_that_waits_for_a_volume_chooses_first(cluster, placed, expected):
    nodes = cluster(claim(), placed, volume("1", on="b"), volume("2", on="a"))
    nodes.place(pod("other", name="first"), "a")
    assert verdict(nodes, pod("data")) == expected


def test_capacity_counts_only_for_the_claims_class_and_may_be_exact(cluster):
    def capacity(zone, class_name, size):
        topology = {
            "matchLabels": {"rack": "1"},
            "matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}],
        }
        return make(storage.CSIStorageCapacity, zone, storageClassName=class_name, capacity=size, nodeTopology=topology)

    driver = make(storage.CSIDriver, "disks", spec={"storageCapacity": True})
    capacities = capacity("a", "csi", "1Gi"), capacity("b", "other", "9Gi"), capacity("c", "csi", "2Gi")
    assert verdict(cluster(claim(storageClassName="csi"), driver, *capacities), pod("data")) == "ac"


@pytest.mark.parametrize(
    ("mode", "expected"),
    [
        ("ReadWriteOnce", "b"),
        ("ReadWriteMany", "abc"),
        (
            "ReadWriteOncePod",
            "3 node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode",
        ),
    ],
)
def test_the_access_mode_says_where_a_second_user_may_run(cluster, mode, expected):
    nodes = cluster(claim("unused", storageClassName="csi"), claim(storageClassName="csi", accessModes=[mode]))
    first = pod("data", name="first")
    nodes.place(first, "b")
    assert verdict(nodes, pod("unused", "data")) == expected
    assert verdict(nodes, first) == "abc"


def test_a_drivers_limit_counts_only_its_own_volumes(cluster):
    def limited(name, **counts):
        drivers = [{"name": driver, "allocatable": {"count": count}} for driver, count in counts.items()]
        return make(storage.CSINode, name, spec={"drivers": [{"name": "unlimited"}, *drivers]})

    def attached(handle, driver, host):
        spec = {"attacher": driver, "nodeName": host, "source": {"persistentVolumeName": handle}}
        return volume(handle, csi={"driver": driver, "volumeHandle": handle}), make(
            storage.VolumeAttachment, handle, spec=spec
        )

    nodes = cluster(
        claim(storageClassName="csi"),
        claim("placed", storageClassName="csi"),
        limited("gone", disks=0),
        limited("a", disks=1, tapes=0),
        limited("b", disks=1),
        limited("c", disks=1),
        *attached("tape", "tapes", "a"),
        *attached("disk", "disks", "b"),
        *attached("lost", "disks", "gone"),
    )
    nodes.place(pod("missing", "placed", name="first"), "c")
    assert verdict(nodes, pod("data")) == "a"
    assert verdict(nodes, pod("placed")) == "c"


@pytest.mark.parametrize(
    ("offered", "wanted", "reason"),
    [
        (
            {"metadata": {"labels": {"a": "b"}}, "accessModes": ["A", "B"]},
            {"selector": {"matchLabels": {"a": "b"}}},
            None,
        ),
        ({}, {"selector": {"matchLabels": {"a": "b"}}}, "its labels do not match the claim's selector"),
        ({}, {"storageClassName": "fast"}, "its storage class is 'static', not 'fast'"),
        ({"metadata": DELETING}, {}, "it is being deleted"),
        ({"volumeMode": "Block"}, {}, "its volumeMode is Block, not Filesystem"),
        (
            {"volumeAttributesClassName": "a"},
            {"volumeAttributesClassName": "b"},
            "its VolumeAttributesClass is 'a', not 'b'",
        ),
        ({"accessModes": ["A"]}, {"accessModes": ["C", "B", "A"]}, "it lacks the access mode B, C"),
        ({}, {"size": "1025Mi"}, "its capacity is 1Gi, less than 1025Mi"),
    ],
)
def test_why_a_volume_does_not_fit_a_claim(offered, wanted, reason):
    assert unfit(volume(**offered), claim(**wanted)) == reason
