"""Definitions and their objects, over a store in memory: what the API makes of them."""

from __future__ import annotations

import asyncio
import json
from copy import deepcopy
from typing import Any

import pytest

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.customresources.controller import DefinitionController
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller
from steersman_control.registry.documents import condition
from tests.support.patience import PATIENCE_S
from tests.unit.control.api.customresources.conftest import CRD, CRON, CustomResourceApi, cron_tab, definition


async def refused(call: Any, why: str, reason: str = "Invalid") -> ApiError:
    with pytest.raises(ApiError) as caught:
        await call
    assert caught.value.reason == reason
    assert why in str(caught.value)
    return caught.value


async def test_a_definition_is_established_and_its_kind_is_served_with_all_its_names(
    cluster: CustomResourceApi,
) -> None:
    found = await cluster.define(definition())
    assert found["status"]["acceptedNames"] == {
        "plural": "crontabs",
        "singular": "crontab",
        "kind": "CronTab",
        "listKind": "CronTabList",
        "shortNames": ["ct"],
        "categories": ["all"],
    }
    assert found["status"]["storedVersions"] == ["v1"]
    await cluster.client.create(cron_tab())
    for kind in ("ct", "crontabs.stable.example.com", "crontab.v1.stable.example.com", CRON):
        assert len((await cluster.client.list(kind, "default")).items) == 1
    assert "CronTab" in {info.kind for info in await cluster.client.kinds()}


async def test_unknown_fields_are_refused_warned_of_or_pruned_and_defaults_filled_in(
    cluster: CustomResourceApi,
) -> None:
    await cluster.define(definition())
    document = cron_tab(extra=1, ports=[{"name": "p", "port": "http", "x": 2}], anything={"kept": {"deep": 1}})
    await refused(
        cluster.client.create(document), 'unknown field "spec.extra", unknown field "spec.ports[0].x"', "BadRequest"
    )
    request = pb.CreateRequest(
        object=pb.Object(json=json.dumps(document).encode()),
        options=pb.WriteOptions(field_validation=pb.WriteOptions.WARN),
    )
    made = await cluster.handlers.create(request, Caller("admin", frozenset((MASTERS, AUTHENTICATED))))
    assert list(made.warnings) == ['unknown field "spec.extra"', 'unknown field "spec.ports[0].x"']
    stored = await cluster.client.get(CRON, "a", "default")
    assert stored["spec"] == {
        "cronSpec": "* * * * */5",
        "image": "busybox",
        "replicas": 1,
        "maxReplicas": 10,
        "ports": [{"name": "p", "port": "http", "protocol": "TCP"}],
        "anything": {"kept": {"deep": 1}},
    }
    assert stored["metadata"]["generation"] == 1


@pytest.mark.parametrize(
    ("spec", "why"),
    [
        ({"cronSpec": "* * * *"}, 'spec.cronSpec: Invalid value: "* * * *": spec.cronSpec in body should match \'^'),
        (
            {"replicas": 15},
            "spec.replicas: Invalid value: 15: spec.replicas in body should be less than or equal to 10",
        ),
        ({"replicas": "many"}, 'spec.replicas in body must be of type integer: "string"'),
        ({"mode": "odd"}, 'spec.mode: Unsupported value: "odd": supported values: "fast", "slow"'),
        ({"ports": [{"port": 1}]}, "spec.ports[0].name: Required value"),
        ({"ports": [{"name": "a"}, {"name": "a"}]}, 'spec.ports[1]: Duplicate value: {"name":"a"}'),
        ({"ports": [{"name": "a", "port": True}]}, 'must be of type integer,string: "boolean"'),
        ({"replicas": 5, "maxReplicas": 3}, "spec: Invalid value: too many replicas"),
    ],
)
async def test_wrong_values_are_refused_in_kubernetes_words(
    cluster: CustomResourceApi, spec: dict[str, Any], why: str
) -> None:
    await cluster.define(definition())
    await refused(cluster.client.create(cron_tab(**spec)), why)


async def test_rules_run_where_types_hold_and_are_reported_as_skipped_otherwise(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    error = await refused(
        cluster.client.create(cron_tab(cronSpec="odd", replicas=5, maxReplicas=3)), "too many replicas"
    )
    assert [cause.field for cause in error.causes] == ["spec.cronSpec", "spec"]
    error = await refused(cluster.client.create(cron_tab(replicas="many")), "some validation rules were not checked")
    assert [cause.field for cause in error.causes] == ["spec.replicas", ".spec.replicas", "<nil>"]


async def test_a_rule_that_looks_back_holds_updates_only(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    await cluster.client.create(cron_tab(image="one"))
    await refused(
        cluster.client.patch(CRON, "a", {"spec": {"image": "two"}}, "default"),
        "spec.image: Forbidden: failed rule: self.image == oldSelf.image",
    )
    patched = await cluster.client.patch(CRON, "a", {"spec": {"replicas": 2}}, "default")
    assert (patched["spec"]["replicas"], patched["metadata"]["generation"]) == (2, 2)


async def test_status_and_scale_have_writers_of_their_own(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    made = await cluster.client.create({**cron_tab(), "status": {"replicas": 9}})
    assert "status" not in made
    status = await cluster.client.patch(
        CRON,
        "a",
        {"status": {"replicas": 3, "labelSelector": "app=a"}, "spec": {"replicas": 9}},
        "default",
        subresource="status",
    )
    assert (status["status"]["replicas"], status["spec"]["replicas"], status["metadata"]["generation"]) == (3, 1, 1)
    scaled = await cluster.client.patch(CRON, "a", {"spec": {"replicas": 4}}, "default", subresource="scale")
    assert scaled["kind"] == "Scale"
    assert scaled["status"] == {"replicas": 3, "selector": "app=a"}
    assert (await cluster.client.get(CRON, "a", "default"))["spec"]["replicas"] == 4


async def test_tables_show_the_columns_of_the_definition_and_fields_select(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    await cluster.client.create(cron_tab("a", image="one"))
    await cluster.client.create(cron_tab("b", image="two"))
    resource = cluster.context.registry.find(name="ct")
    assert [column.name for column in resource.columns] == ["Name", "Spec", "Replicas", "Age"]
    (found,) = (await cluster.client.list(CRON, "default", fields="spec.image=two")).items
    assert resource.row is not None
    assert resource.row(found, cluster.context.clock.now()) == ["b", "* * * * */5", 1, "0s"]


async def test_old_objects_get_new_defaults_and_lose_dropped_fields_when_they_are_read(
    cluster: CustomResourceApi,
) -> None:
    await cluster.define(definition())
    await cluster.client.create(cron_tab(mode="slow"))
    found = await cluster.client.get(CRD, "crontabs.stable.example.com")
    properties = found["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
    del properties["mode"]
    properties["colour"] = {"type": "string", "default": "blue"}
    changed = cluster.context.registry.changed
    await cluster.client.update(found)
    await changed.wait()
    read = await cluster.client.get(CRON, "a", "default")
    assert read["spec"]["colour"] == "blue"
    assert "mode" not in read["spec"]


async def test_what_stays_as_it_was_is_not_held_against_an_update(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    await cluster.client.create(cron_tab(image="one"))
    found = await cluster.client.get(CRD, "crontabs.stable.example.com")
    spec = found["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    spec["properties"]["image"] = {"type": "string", "default": "bb", "maxLength": 2}
    changed = cluster.context.registry.changed
    await cluster.client.update(found)
    await changed.wait()
    assert (await cluster.client.patch(CRON, "a", {"spec": {"replicas": 3}}, "default"))["spec"]["replicas"] == 3
    await refused(
        cluster.client.create(cron_tab("b", image="one")), "spec.image: Too long: may not be more than 2 bytes"
    )


async def test_deleting_a_definition_deletes_its_objects_first(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    held = cron_tab()
    held["metadata"]["finalizers"] = ["example.com/hold"]
    await cluster.client.create(held)
    changed = cluster.context.registry.changed
    await cluster.client.delete(CRD, "crontabs.stable.example.com")
    await changed.wait()
    await refused(
        cluster.client.create(cron_tab("b")),
        "create not allowed while custom resource definition is terminating",
        "MethodNotAllowed",
    )
    async with asyncio.timeout(PATIENCE_S):
        while "deletionTimestamp" not in (await cluster.client.get(CRON, "a", "default"))["metadata"]:
            await asyncio.sleep(0)
        assert (await cluster.client.get(CRD, "crontabs.stable.example.com"))["metadata"]["finalizers"]
        await cluster.client.patch(CRON, "a", {"metadata": {"finalizers": []}}, "default")
        while any(kind.plural == "crontabs" for kind in cluster.context.registry.resources):
            await asyncio.sleep(0)
    assert not (await cluster.client.list(CRD, "")).items
    await refused(cluster.client.list(CRON, "default"), "no matches for kind", "NotFound")


async def delete_definition(cluster: CustomResourceApi, name: str) -> None:
    await cluster.client.delete(CRD, name)
    async with asyncio.timeout(PATIENCE_S):
        while (await cluster.client.list(CRD, "")).items:
            await asyncio.sleep(0.01)


async def test_deleting_a_definition_deletes_objects_of_a_version_that_is_not_served(
    cluster: CustomResourceApi,
) -> None:
    document = definition(storage=False)
    document["spec"]["versions"] += definition(name="v1alpha1", served=False)["spec"]["versions"]
    await cluster.define(document)
    await cluster.client.create(cron_tab())
    await delete_definition(cluster, "crontabs.stable.example.com")
    assert not cluster.context.store.present("/stable.example.com/").kvs


async def test_deleting_a_definition_with_the_name_of_a_built_in_kind_keeps_its_objects(
    cluster: CustomResourceApi,
) -> None:
    name, document = "networkpolicies.networking.k8s.io", definition()
    document["metadata"] = {"name": name, "annotations": {"api-approved.kubernetes.io": "unapproved"}}
    document["spec"] |= {"group": "networking.k8s.io", "names": {"plural": "networkpolicies", "kind": "NetworkPolicy"}}
    await cluster.define(document)
    await cluster.client.create(
        {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "a"}}
    )
    await delete_definition(cluster, name)
    assert len((await cluster.client.list(name, "default")).items) == 1


async def test_a_name_that_is_taken_is_not_accepted(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    other = definition()
    other["metadata"]["name"] = "tabs.stable.example.com"
    other["spec"]["names"] = {"plural": "tabs", "singular": "crontab", "kind": "CronTab", "shortNames": ["ct"]}
    found = await cluster.define(other)
    assert condition(found, "NamesAccepted")["status"] == "False"
    assert condition(found, "NamesAccepted")["reason"] == "SingularConflict"
    assert condition(found, "Established")["reason"] == "NotAccepted"


async def test_versions_without_conversion_differ_in_name_and_schema(cluster: CustomResourceApi) -> None:
    document = definition()
    old = {**document["spec"]["versions"][0], "name": "v1beta1", "storage": False, "deprecated": True}
    document["spec"]["versions"].append(old)
    await cluster.define(document)
    await cluster.client.create({**cron_tab(), "apiVersion": "stable.example.com/v1beta1"})
    assert (await cluster.client.get(CRON, "a", "default"))["apiVersion"] == "stable.example.com/v1"
    beta = await cluster.client.get("stable.example.com/v1beta1/CronTab", "a", "default")
    assert beta["apiVersion"] == "stable.example.com/v1beta1"
    assert cluster.context.registry.find(name="crontabs").version == "v1"


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (
            lambda d: d["metadata"].update(name="x"),
            'metadata.name: Invalid value: "x": must be spec.names.plural+"."+spec.group',
        ),
        (lambda d: d["spec"].update(scope="World"), 'spec.scope: Unsupported value: "World"'),
        (
            lambda d: d["spec"]["versions"][0].update(storage=False),
            "must have exactly one version marked as storage version",
        ),
        (
            lambda d: d["spec"]["versions"][0].pop("schema"),
            "spec.versions[0].schema.openAPIV3Schema: Required value: schemas are required",
        ),
        (
            lambda d: _spec(d).pop("type"),
            "openAPIV3Schema.properties[spec].type: Required value: must not be empty for specified object fields",
        ),
        (
            lambda d: _spec(d)["properties"].update(x={"type": "array"}),
            "properties[spec].properties[x].items: Required value: must be specified",
        ),
        (lambda d: _spec(d)["properties"].update(x={"type": "strong"}), "properties[x].type: Unsupported value"),
        (
            lambda d: _spec(d)["properties"].update(x={"type": "string", "pattern": "("}),
            "must be a valid regular expression",
        ),
        (
            lambda d: _spec(d)["properties"].update(x={"type": "integer", "default": "a"}),
            'properties[x].default in body must be of type integer: "string"',
        ),
        (
            lambda d: _spec(d).update({"allOf": [{"type": "object"}]}),
            "allOf[0].type: Forbidden: must be empty to be structural",
        ),
        (
            lambda d: _spec(d).update({"x-kubernetes-validations": [{"rule": "self.nope == 1"}]}),
            (
                'x-kubernetes-validations[0].rule: Invalid value: "self.nope == 1": compilation failed: ERROR: '
                "<input>:1:5: undefined field 'nope'"
            ),
        ),
        (
            lambda d: _spec(d).update({"x-kubernetes-validations": [{"rule": "self.image"}]}),
            "cel expression must evaluate to bool",
        ),
        (
            lambda d: _spec(d).update({"x-kubernetes-validations": [{"rule": "true", "fieldPath": ".no"}]}),
            "fieldPath must be a valid path",
        ),
        (
            lambda d: d["spec"]["versions"][0]["subresources"]["scale"].update(specReplicasPath="spec"),
            "should be a json path under .spec",
        ),
        (
            lambda d: d["spec"]["versions"][0]["additionalPrinterColumns"][0].update(type="text"),
            "additionalPrinterColumns[0].type: Invalid value",
        ),
        (lambda d: d["spec"].update(group="nodots"), "should be a domain with at least one dot"),
        (lambda d: d["spec"].update(conversion={"strategy": "Webhook"}), "spec.conversion.webhook: Required value"),
    ],
)
async def test_a_wrong_definition_is_refused(cluster: CustomResourceApi, change: Any, why: str) -> None:
    document = deepcopy(definition())
    change(document)
    error = await refused(cluster.client.create(document), why.partition("…")[0])
    assert error.causes


def _spec(document: dict[str, Any]) -> dict[str, Any]:
    found: dict[str, Any] = document["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    return found


async def test_one_more_definition_has_none_of_another_group_looked_at_again(
    cluster: CustomResourceApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    looked_at: list[str] = []
    settle = DefinitionController._reconcile

    async def noted(self: DefinitionController, key: str) -> bool:
        looked_at.append(key.rpartition("/")[2])
        return await settle(self, key)

    monkeypatch.setattr(DefinitionController, "_reconcile", noted)
    await cluster.define(definition())
    other = definition()
    other["metadata"]["name"], other["spec"]["group"] = "crontabs.other.example.com", "other.example.com"
    await cluster.define(other)
    assert set(looked_at[looked_at.index("crontabs.other.example.com") :]) == {"crontabs.other.example.com"}


async def test_a_rule_adds_lists_by_their_keys_and_reads_bytes(cluster: CustomResourceApi) -> None:
    document = deepcopy(definition())
    spec = document["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    spec["properties"]["key"] = {"type": "string", "format": "byte", "maxLength": 8}
    spec["x-kubernetes-validations"] = [{"rule": "size(self.ports + self.ports) == size(self.key)"}]
    await cluster.define(document)
    await cluster.client.create(cron_tab(ports=[{"name": "a"}], key="eA=="))
    await refused(cluster.client.create(cron_tab("b", ports=[{"name": "a"}], key="eHg=")), "failed rule")


async def test_an_alternative_may_name_only_declared_fields(cluster: CustomResourceApi) -> None:
    schema = {"type": "object", "anyOf": [{"properties": {"size": {"minimum": 1}}}]}
    await refused(cluster.client.create(definition(schema={"openAPIV3Schema": schema})), "because it is defined in")


async def test_applying_the_same_manifest_later_writes_nothing(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    manifest = pb.Object(json=json.dumps(cron_tab()).encode())
    request = pb.ApplyRequest(object=manifest, server_side=True, options=pb.WriteOptions(field_manager="flux"))
    admin = Caller("admin", frozenset((MASTERS, AUTHENTICATED)))
    await cluster.handlers.apply(request, admin)
    cluster.context.clock.advance(60)
    second = await cluster.handlers.apply(request, admin)
    assert second.outcome == pb.WriteResponse.UNCHANGED
