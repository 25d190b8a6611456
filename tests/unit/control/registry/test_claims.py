"""What may change in a claim, and in a StatefulSet's claim templates."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import prepare_create, prepare_update
from tests.unit.control.registry.manifests import manifest, put


def test_a_stateful_set_mounts_what_its_claims_will_be(client: Any) -> None:
    document = manifest("StatefulSet")
    put(document, "spec.volumeClaimTemplates", [{**manifest("PersistentVolumeClaim"), "metadata": {"name": "data"}}])
    put(document, "spec.template.spec.containers.0.volumeMounts", [{"name": "data", "mountPath": "/data"}])
    resource, decoded, _ = client.decode(document)
    prepare_create(resource, decoded, client.context)
    assert "volumes" not in decoded["spec"]["template"]["spec"]


@pytest.mark.parametrize(("size", "allowed"), [("2Gi", True), ("500Mi", False)])
def test_a_claim_template_may_grow_and_change_in_no_other_way(client: Any, size: str, allowed: bool) -> None:
    document = manifest("StatefulSet")
    claim = {**manifest("PersistentVolumeClaim"), "metadata": {"name": "data"}}
    put(claim, "spec.resources.requests.storage", "1Gi")
    put(document, "spec.volumeClaimTemplates", [claim])
    stored = client.create(document)
    changed = copy.deepcopy(stored)
    put(changed, "spec.volumeClaimTemplates.0.spec.resources.requests.storage", size)
    if allowed:
        prepare_update(client.resource(stored), changed, stored, client.context)
        return
    with pytest.raises(ApiError, match="volumeClaimTemplates may not change"):
        prepare_update(client.resource(stored), changed, stored, client.context)


@pytest.mark.parametrize("kind", ["PersistentVolumeClaim", "StatefulSet"])
@pytest.mark.parametrize(("before", "after"), [({}, {"apiGroup": ""}), ({"apiGroup": ""}, {})])
def test_a_data_sources_empty_group_is_no_change(client: Any, kind: str, before: Any, after: Any) -> None:
    """Earlier releases dropped it from protobuf, but not from JSON."""
    source = {"kind": "PersistentVolumeClaim", "name": "original"}
    document, place = manifest(kind), "spec"
    if kind == "StatefulSet":
        put(document, "spec.volumeClaimTemplates", [manifest("PersistentVolumeClaim") | {"metadata": {"name": "data"}}])
        place = "spec.volumeClaimTemplates.0.spec"
    for name in ("dataSource", "dataSourceRef"):
        put(document, f"{place}.{name}", source | before)
    stored = client.create(document)
    changed = copy.deepcopy(stored)
    for name in ("dataSource", "dataSourceRef"):
        put(changed, f"{place}.{name}", source | after)
        prepare_update(client.resource(stored), copy.deepcopy(changed), stored, client.context)
    put(changed, f"{place}.dataSource.name", "another")
    put(changed, f"{place}.dataSourceRef.name", "another")
    with pytest.raises(ApiError, match=r"immutable|may not change"):
        prepare_update(client.resource(stored), changed, stored, client.context)


def test_a_claim_is_bound_and_grows_but_is_not_changed_otherwise(client: Any) -> None:
    claim = client.create(manifest("PersistentVolumeClaim"))
    resource = client.resource(claim)
    bound = copy.deepcopy(claim)
    bound["spec"]["volumeName"] = "v"
    prepare_update(resource, bound, claim, client.context)
    bound["status"] = {"phase": "Bound", "capacity": {"storage": "1Gi"}}
    grown = copy.deepcopy(bound)
    grown["spec"]["resources"]["requests"]["storage"] = "2Gi"
    prepare_update(resource, grown, bound, client.context)
    shrunk = copy.deepcopy(grown)
    shrunk["spec"]["resources"]["requests"]["storage"] = "1Gi"
    with pytest.raises(ApiError, match="can not be less than"):
        prepare_update(resource, shrunk, grown, client.context)
