"""Who may run a command as another user than its container's."""

import pytest

from steersman import ApiError
from steersman.v1.streams_pb2 import ExecStart, StreamFrame
from steersman_common.wellknown import POD_SECURITY_ENFORCE
from steersman_control.api.grpc import stream_access
from steersman_control.ca.identity import Caller
from tests.unit.control.api.webhooks.recording import Webhook, patching

RBAC = "rbac.authorization.k8s.io"


async def create_pod(api, **context):
    spec = {"containers": [{"name": "c", "image": "app", "securityContext": context}]}
    await api.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec})


async def admit(api, user, caller=None):
    start = ExecStart(pod="a", user=user, user_command=["id"]) if user else ExecStart(pod="a", command=["id"])
    await stream_access.admit(api.context, caller or api.admin, StreamFrame(exec=start))


async def caller_who_may_create(api, *resources):
    metadata = {"name": "r", "namespace": "default"}
    rule = {"apiGroups": [""], "resources": list(resources), "verbs": ["create"]}
    await api.client.create({"apiVersion": f"{RBAC}/v1", "kind": "Role", "metadata": metadata, "rules": [rule]})
    binding = {
        "roleRef": {"apiGroup": RBAC, "kind": "Role", "name": "r"},
        "subjects": [{"kind": "User", "name": "ann"}],
    }
    await api.client.create({"apiVersion": f"{RBAC}/v1", "kind": "RoleBinding", "metadata": metadata, **binding})
    return Caller("ann")


async def test_the_right_to_exec_is_not_enough(api):
    await create_pod(api)
    caller = await caller_who_may_create(api, "pods/exec")
    await admit(api, "", caller)
    with pytest.raises(ApiError, match=r"cannot run a command as 'root': .*cannot create resource \"pods\""):
        await admit(api, "root", caller)


@pytest.mark.parametrize(("level", "context"), [("baseline", {"privileged": True}), ("restricted", {"runAsUser": 1})])
async def test_a_pod_that_the_namespace_would_now_refuse_keeps_its_user(api, level, context):
    await create_pod(api, **context)
    caller = await caller_who_may_create(api, "pods", "pods/exec")
    await admit(api, "root", caller)
    await api.client.patch("namespaces", "default", {"metadata": {"labels": {POD_SECURITY_ENFORCE: level}}})
    await admit(api, "", caller)
    with pytest.raises(ApiError, match=f'violates PodSecurity "{level}:latest"'):
        await admit(api, "root", caller)


@pytest.mark.parametrize(("user", "ids"), [("7:8", (7, 8)), ("7", (7, 0)), ("postgres:8", (0, 8))])
async def test_webhooks_see_a_dry_run_of_the_pod_with_the_user_and_then_the_command(api, user, ids):
    await create_pod(api, runAsUser=1000)
    rule = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"]}
    webhook = Webhook(api, {"allowed": True}, mutating=False, rules=[rule])
    await admit(api, user)
    creation, connection = webhook.requests
    context = creation["object"]["spec"]["containers"][0]["securityContext"]
    assert (creation["operation"], creation["dryRun"]) == ("CREATE", True)
    assert (context["runAsUser"], context["runAsGroup"]) == ids
    assert (connection["object"]["user"], connection["object"]["command"]) == (user, ["id"])


async def test_a_user_that_a_webhook_enforces_cannot_be_replaced(api):
    await create_pod(api, runAsUser=1000)
    Webhook(api, patching([{"op": "add", "path": "/spec/containers/0/securityContext/runAsUser", "value": 1000}]))
    await admit(api, "1000:1000")
    with pytest.raises(ApiError, match="a webhook or policy chooses its user"):
        await admit(api, "0:0")


async def test_a_webhook_that_refuses_the_pod_refuses_the_user(api):
    await create_pod(api)
    Webhook(api, {"allowed": False, "status": {"message": "no root"}}, mutating=False)
    with pytest.raises(ApiError, match=r"no root.*UID:GID"):
        await admit(api, "postgres")
