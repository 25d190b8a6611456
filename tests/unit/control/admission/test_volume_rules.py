"""What admission tells the user of a claim about its data, and which moves and adoptions it refuses."""

import pytest

from steersman_common.volumes import local
from steersman_common.volumes.trash import PERIOD
from steersman_common.wellknown import VOLUME_FINALIZER
from tests.unit.control.admission.conftest import cluster, document, verdict

HOME = document("Namespace", "ka", {"uid": "ka-uid"})
SETTINGS = document("Namespace", "kube-system", {"annotations": {PERIOD: "2h"}})
CLAIM = document("PersistentVolumeClaim", "data", {"uid": "1"}, spec={"volumeName": "pvc-123456"})
ADVICE = "To get it in a second claim, run `steer volume restore {0} --claim data-{1} -n ka`"
WRITTEN = {local.LAYOUT: local.DIRECTORY}
MISSING = WRITTEN | {local.PROBLEM: local.DATA_MISSING}
POLICY = "persistentVolumeReclaimPolicy"


def volume(annotations=None, name="pvc-123456", node="n1", finalizers=(local.FINALIZER, VOLUME_FINALIZER), **spec):
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, local.SELECTED_NODE: node} | (annotations or {})
    usual = {
        "local": {"path": "/volumes/pvc-123456"},
        "claimRef": {"namespace": "ka", "name": "data", "uid": "1"},
        "storageClassName": "fast",
        POLICY: "Delete",
    }
    metadata = {"annotations": annotations, "finalizers": list(finalizers)}
    return document("PersistentVolume", name, metadata, spec=usual | spec)


def node(ready="True", pressure="False"):
    conditions = [{"type": "Ready", "status": ready}, {"type": "DiskPressure", "status": pressure}]
    return document("Node", "n1", status={"conditions": conditions})


def trashed(name="pvc-123456", created="1", finalizers=(local.FINALIZER,), **spec):
    usual = {"namespaceUID": "ka-uid", "node": "n1", "volume": volume()}
    metadata = {"creationTimestamp": created, "finalizers": list(finalizers)}
    return document("TrashedVolume", name, metadata, spec=usual | spec)


@pytest.mark.parametrize(
    ("objects", "fate"),
    [
        (
            [volume(WRITTEN), node()],
            f"its data goes to the trash for up to 3d. {ADVICE.format('pvc-123456', '123456')}",
        ),
        ([volume(**{POLICY: "Retain"}), SETTINGS, node()], "its data stays in the released volume pvc-123456"),
        (
            [volume(WRITTEN), SETTINGS, node()],
            f"its data goes to the trash for up to 120m. {ADVICE.format('pvc-123456', '123456')}",
        ),
        ([volume(), SETTINGS, document("StorageClass", "fast", {"annotations": {PERIOD: "0"}})], "its data is erased"),
        ([volume(claimRef={"uid": "2"})], ""),
        ([volume() | {"metadata": {"name": "pvc-123456"}}], ""),
        ([], ""),
    ],
)
def test_deleting_a_claim_says_what_becomes_of_its_data(objects, fate):
    warnings = verdict(None, cluster(*objects), old=CLAIM).warnings
    assert warnings == ([f"when the claim data is deleted, {fate}"] if fate else [])


@pytest.mark.parametrize(
    ("objects", "words", "offers_restore"),
    [
        ([volume(WRITTEN), node(pressure="True")], "may be erased at once", True),
        ([volume(WRITTEN | {local.PROBLEM_REASON: local.LOW_ON_SPACE}), node()], "may be erased at once", True),
        ([volume(WRITTEN | {local.PROBLEM: local.DISK_FULL}), node()], "may be erased at once", True),
        ([volume(WRITTEN), node(ready="Unknown")], "its node n1 is not Ready", False),
        ([volume(WRITTEN)], "its node n1 has left the cluster", False),
        ([volume(WRITTEN, **{POLICY: "Retain"})], "its node n1 has left the cluster", False),
        ([volume(MISSING), node()], "already missing", False),
        ([volume(MISSING, **{POLICY: "Retain"}), node()], "already missing", False),
        ([volume(MISSING | {local.PROBLEM_REASON: local.DISK_UNAVAILABLE}), node()], "not mounted", False),
        ([volume(), node()], "no node has reported any data", False),
    ],
)
def test_a_deletion_promises_only_what_the_node_has_confirmed(objects, words, offers_restore):
    (warning,) = verdict(None, cluster(*objects, SETTINGS), old=CLAIM).warnings
    assert words in warning
    assert "goes to the trash" not in warning
    assert ("steer volume restore" in warning) == offers_restore


def test_a_shared_volume_goes_to_the_trash_without_the_node_that_provisioned_it():
    shared = volume(WRITTEN, hostPath={"path": "/shared/pvc-123456"})
    del shared["spec"]["local"]
    (warning,) = verdict(None, cluster(shared, SETTINGS), old=CLAIM).warnings
    assert "goes to the trash" in warning


@pytest.mark.parametrize(("nodes", "state"), [([], "has left the cluster"), ([node(ready="False")], "is not Ready")])
def test_a_new_claim_is_not_offered_the_trash_of_a_lost_node(nodes, state):
    (warning,) = verdict(CLAIM | {"spec": {}}, cluster(trashed(), *nodes, namespace=HOME)).warnings
    assert f"whose node n1 {state}" in warning


@pytest.mark.parametrize(
    ("trash", "spec", "newest"),
    [
        ([trashed("pvc-aaaaaa", "1"), trashed("pvc-bbbbbb", "3"), trashed("pvc-cccccc", "2")], {}, "bbbbbb"),
        ([trashed()], {"volumeName": "pvc-123456"}, ""),
        ([trashed()], {"dataSource": {"name": "b"}}, ""),
        ([trashed(namespaceUID="an earlier namespace")], {}, ""),
        ([trashed(volume=volume(claimRef={"namespace": "ka", "name": "other"}))], {}, ""),
        ([trashed(finalizers=())], {}, ""),
    ],
)
def test_a_new_empty_claim_is_told_of_its_newest_data_in_the_trash(trash, spec, newest):
    claim, view = CLAIM | {"spec": spec}, cluster(*trash, node(), namespace=HOME)
    advice = ADVICE.format(f"pvc-{newest}", newest)
    warning = f"the claim data does not get its earlier data, which is in the trash. {advice}"
    assert verdict(claim, view).warnings == ([warning] if newest else [])
    assert verdict(claim, view, old=claim).warnings == []


@pytest.mark.parametrize(
    ("before", "after", "is_retained"),
    [
        ([local.FINALIZER, VOLUME_FINALIZER], [local.FINALIZER], True),
        ([local.FINALIZER, VOLUME_FINALIZER], [VOLUME_FINALIZER], False),
        ([local.FINALIZER, VOLUME_FINALIZER], [], False),
        ([local.FINALIZER], [local.FINALIZER], False),
    ],
)
def test_a_bound_volume_is_retained_when_only_its_protection_is_removed(before, after, is_retained):
    result = verdict(volume(finalizers=after), cluster(CLAIM), old=volume(finalizers=before))
    warning = f"without {VOLUME_FINALIZER}, the data could be erased at once, so the reclaim policy is now Retain"
    assert (result.document["spec"][POLICY], result.warnings) == (
        ("Retain", [warning]) if is_retained else ("Delete", [])
    )


@pytest.mark.parametrize(
    ("before", "annotations", "node", "is_refused"),
    [
        ({}, {}, "n1", True),
        ({local.MOVING_TO: "n3"}, {}, "n1", True),
        ({local.MOVING_TO: "n2"}, {}, "n1", False),
        ({}, {local.PROBLEM: local.DATA_MISSING}, "n1", False),
        ({}, {}, "removed", False),
    ],
)
def test_a_volume_in_use_cannot_start_a_move_unless_its_data_is_lost(before, annotations, node, is_refused):
    mount = {"name": "v", "persistentVolumeClaim": {"claimName": "data"}}
    user, stranger = (
        document("Pod", "db", {"namespace": namespace}, spec={"nodeName": "n1", "volumes": [mount]})
        for namespace in ("ka", "kb")
    )
    moving = volume({local.MOVING_TO: "n2"} | annotations, node=node)
    refusal = verdict(moving, cluster(stranger, user, document("Node", "n1")), old=volume(before)).refusal
    assert refusal == "the pod ka/db uses the volume: stop the pod first" * is_refused


ADOPTED = {local.ADOPTED: "pvc-123456"}
IN_TRASH = "is not orphaned, but in the trash. To get the data back, run `steer volume restore pvc-123456`"


@pytest.mark.parametrize(
    ("new", "existing", "problem"),
    [
        (volume(ADOPTED, "copy"), volume(), "on n1 has the data of the volume pvc-123456: choose another node"),
        (volume(), volume(ADOPTED, "pvc-123456-n1"), "on n1 has the data of the volume pvc-123456-n1: choose another node"),
        (volume(ADOPTED, "copy"), volume(node="n2"), ""),
        (volume(name="copy"), volume(), ""),
        (volume(ADOPTED), volume(), ""),
        (volume(ADOPTED, "copy"), volume({local.MOVED_FROM: "n1/uid"}, node="removed"), ""),
        (volume(ADOPTED, "copy"), trashed(), IN_TRASH),
        (volume(ADOPTED, node="n2"), trashed(), IN_TRASH),
        (volume(ADOPTED, "copy", node="n2"), trashed(), ""),
        (volume(ADOPTED, local={"path": "/other/pvc-123456"}), trashed(), ""),
        (volume(ADOPTED), trashed(finalizers=()), ""),
        (volume(), trashed(), ""),
    ],
)  # fmt: skip
def test_data_that_has_an_owner_cannot_be_adopted(new, existing, problem):
    assert verdict(new, cluster(existing)).refusal.removeprefix("/volumes/pvc-123456 ") == problem
