"""Validation of a PersistentVolume's source."""

from __future__ import annotations

import pytest

from steersman.document import Document
from steersman.errors import ApiError
from tests.unit.control.registry.kinds.examples import VOLUME, create, update, with_spec


@pytest.mark.parametrize(
    ("source", "field"),
    [
        ({"csi": {"nodePublishSecretRef": {"name": "a"}}}, "spec.csi.nodePublishSecretRef.namespace"),
        ({"csi": None, "hostPath": {"path": "/a", "type": "Folder"}}, "spec.hostPath.type"),
        ({"csi": None, "scaleIO": {"gateway": "a", "system": "a", "secretRef": {}}}, "spec.scaleIO.volumeName"),
        ({"csi": None, "fc": {}}, "spec.fc.targetWWNs"),
        ({"csi": None, "nfs": {"server": "a", "path": "a"}}, "spec.nfs.path"),
    ],
)
def test_an_invalid_source_is_refused(source: Document, field: str) -> None:
    with pytest.raises(ApiError) as caught:
        create(with_spec(VOLUME, **source))
    assert [cause.field for cause in caught.value.causes] == [field]


def test_a_stored_invalid_source_does_not_block_other_changes() -> None:
    stored = with_spec(create(VOLUME).document, csi=None, fc={})
    assert update(stored, {"spec": {"storageClassName": "a"}}).document["spec"]["storageClassName"] == "a"
