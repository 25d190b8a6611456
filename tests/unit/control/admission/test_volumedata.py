"""The server's rules for volume data hold for plain API writes."""

from types import SimpleNamespace

import msgspec
import pytest

from steersman._mergepatch import merge_patch
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import StreamFrame, VolumesStart
from steersman_common.volumes import local
from steersman_common.volumes.trash import PERIOD
from steersman_common.wellknown import VOLUME_FINALIZER
from steersman_control.admission import UPDATE, View, admit, validate
from steersman_control.sessions.streams import target_of
from tests.unit.control.admission.conftest import request

POLICY = "persistentVolumeReclaimPolicy"


def volume(annotations, name="pvc-1", node="node-1", claim="data"):
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, local.SELECTED_NODE: node} | annotations
    reference = {"namespace": "shop", "name": claim, "uid": "1"}
    return {
        "metadata": {"name": name, "annotations": annotations, "finalizers": [local.FINALIZER, VOLUME_FINALIZER]},
        "spec": {"local": {"path": "/volumes/pvc-1"}, "claimRef": reference, POLICY: "Delete"},
    }


def write(document, **fields):
    return msgspec.structs.replace(request("PersistentVolume"), document=document, **fields)


def cluster(objects):
    return View(find=lambda _kind, _namespace, name: objects.get(name))


@pytest.mark.parametrize(
    ("period", "uid", "policy"), [("0", "1", "Retain"), ("1h", "2", "Retain"), ("0", "2", "Delete")]
)
def test_removing_the_protection_erases_only_what_would_be_erased_anyway(period, uid, policy):
    old = volume({PERIOD: period})
    new = merge_patch(volume({PERIOD: period}), {"metadata": {"finalizers": [local.FINALIZER]}})
    admit(write(new, operation=UPDATE, old=old), cluster({"data": {"metadata": {"uid": uid}}}))
    assert new["spec"][POLICY] == policy


def test_neither_live_data_nor_the_last_copy_is_deleted_as_an_orphan():
    deletion = write(volume({local.ADOPTED: "pvc-1"}, "pvc-1-node-1", claim="deleting-pvc-1"))
    moved = {"pvc-1": volume({local.MOVED_FROM: "node-1/uid"}, node="node-2")}
    validate(deletion, cluster(moved | {"node-2": {}}))
    for objects, reason in ((moved, "the last copy"), ({"pvc-1": volume({})}, "has the data of")):
        with pytest.raises(ApiError, match=reason):
            validate(deletion, cluster(objects))


def test_a_shared_volume_is_not_overwritten_under_another_nodes_pod():
    raw = msgspec.json.encode(volume({local.LAYOUT: local.DIRECTORY}) | {"spec": {"hostPath": {}}})
    pod = (
        b'{"spec": {"nodeName": "node-2", "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]}}'
    )
    feeds = SimpleNamespace(
        get=lambda *_: "a node",
        volumes=SimpleNamespace(get=lambda *_: SimpleNamespace(raw=raw, claim="shop/data")),
        pods=SimpleNamespace(by_index=lambda *_: [SimpleNamespace(raw=pod)]),
    )
    start = VolumesStart(node="node-1", volumes=[raw], mode=VolumesStart.IMPORT_OVERWRITE)
    with pytest.raises(ApiError, match="uses the volume"):
        target_of(feeds, StreamFrame(volumes=start))
