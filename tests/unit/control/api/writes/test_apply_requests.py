"""The requests that a server-side apply refuses, with Kubernetes' messages, and the permissions that it needs."""

from __future__ import annotations

import json

import pytest

from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.ca.identity import Caller
from tests.unit.control.api.writes.patcher import DEPLOYMENT, Patcher

OPTIONS = 'PatchOptions.meta.k8s.io "" is invalid:'


def with_metadata(**fields):
    return DEPLOYMENT | {"metadata": {"name": "web", **fields}}


@pytest.mark.parametrize(
    ("config", "options", "code", "message"),
    [
        (DEPLOYMENT, {"manager": ""}, 422, f"{OPTIONS} fieldManager: Required value: is required for apply patch"),
        (DEPLOYMENT, {"manager": "\t"}, 422,
         f'{OPTIONS} fieldManager: Invalid value: "\\t": should only contain printable characters'),
        ({}, {"patch_type": "merge", "force": True}, 422,
         f"{OPTIONS} force: Forbidden: may not be specified for non-apply patch"),
        (DEPLOYMENT, {"subresource": "status"}, 404, 'deployments.apps "web" not found'),
        (DEPLOYMENT | {"kind": "Job"}, {}, 400, "invalid object type: apps/v1, Kind=Job"),
        (DEPLOYMENT | {"apiVersion": "apps/v2"}, {}, 400,
         "Incorrect version specified in apply patch. Specified patch version: apps/v2, expected: apps/v1"),
        (DEPLOYMENT | {"a": 1}, {}, 400,
         "failed to create typed patch object (default/web; apps/v1, Kind=Deployment): .a: field not declared in schema"),
        (with_metadata(managedFields=[]), {}, 400, "metadata.managedFields must be nil"),
        (with_metadata(name="db"), {}, 400, "the name of the object (db) does not match the name on the URL (web)"),
        (with_metadata(uid="1"), {}, 409, "uid mismatch: the provided object specified uid 1, and no existing object was found"),
        (with_metadata(resourceVersion="1"), {}, 409,
         ('Operation cannot be fulfilled on deployments.apps "web": the object has been modified; please apply your changes '
          "to the latest version and try again")),
    ],
)  # fmt: skip
async def test_a_refusal_has_kubernetes_code_and_message(api, config, options, code, message):
    with pytest.raises(ApiError) as refused:
        await Patcher(api).patch(config, **{"patch_type": "apply"} | options)
    assert (refused.value.code, refused.value.message) == (code, message)


async def test_a_configuration_without_a_name_gets_that_of_the_request(api):
    created = await Patcher(api).patch(DEPLOYMENT | {"metadata": None}, "apply")
    assert (created["metadata"]["namespace"], created["metadata"]["name"]) == ("default", "web")


@pytest.mark.parametrize(
    ("subresource", "exists", "needed"), [("", False, "patch create"), ("", True, "patch"), ("status", True, "patch")]
)
async def test_an_apply_needs_the_permission_to_create_only_for_a_new_object(api, subresource, exists, needed):
    class Recording:
        def refusal(self, caller, access):
            asked.append((caller.user, access.verb, access.namespace, access.name, access.subresource))

    if exists:
        await Patcher(api).create(DEPLOYMENT)
    asked = []
    object.__setattr__(api.context, "given_authorizer", Recording())
    api.context.__dict__.pop("authorizer", None)
    api.admin = Caller("ann")
    await Patcher(api).apply(DEPLOYMENT, subresource=subresource)
    assert list(dict.fromkeys(asked)) == [("ann", verb, "default", "web", subresource) for verb in needed.split()]


async def test_a_write_without_a_client_is_managed_by_its_actor_or_its_user(api):
    for name, actor, manager in (("a", "a-controller", "a-controller"), ("b", "", "admin")):
        options = pb.WriteOptions()
        options.cause.actor = actor
        body = json.dumps(DEPLOYMENT | {"metadata": {"name": name}}).encode()
        response = await api.handlers.create(pb.CreateRequest(object=pb.Object(json=body), options=options), api.admin)
        (entry,) = json.loads(response.object.json)["metadata"]["managedFields"]
        assert (entry["manager"], entry["operation"], entry["apiVersion"]) == (manager, "Update", "apps/v1")
        assert entry["time"] == api.context.time().timestamp


async def test_an_untracked_object_gets_the_entries_that_an_update_sends(api):
    async def entries_after(sent):
        patched = await api.client.patch("deployments", "web", {"metadata": {"managedFields": sent}}, "default")
        return patched["metadata"].get("managedFields", [])

    await Patcher(api).create(DEPLOYMENT)
    entry = {"manager": "m", "operation": "Apply", "apiVersion": "apps/v1", "fieldsType": "FieldsV1"}
    entry["fieldsV1"] = {"f:spec": {"f:replicas": {}}}
    assert [await entries_after([{}]), await entries_after([entry])] == [[], [entry]]
