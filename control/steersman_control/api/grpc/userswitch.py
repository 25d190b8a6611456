"""Admission for a command that is to run as another user than its container.

Kubernetes has no such call, so roles and policies do not expect it. It is allowed only if the caller could create the same
pod with that user. A name is known only to the container, so webhooks and policies see it as root, and likewise a group
that is not given.

No user is exempt from Pod Security here: the member with the node's session checks again, and does not know the user.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from steersman.document import Document
from steersman.errors import ApiError, forbidden, not_found
from steersman.v1.streams_pb2 import ExecStart
from steersman_common.kubelet.security import numeric_id
from steersman_control.admission import CREATE, Request, View, podsecurity
from steersman_control.api.context import ApiContext, DynamicAdmission
from steersman_control.ca.identity import Caller
from steersman_control.registry.resources import Resource


async def admit(context: ApiContext, caller: Caller, start: ExecStart) -> None:
    """Raises ApiError."""
    pods = context.registry.find(name="pods")
    namespace = start.namespace or "default"
    try:
        context.require(caller, "create", pods, namespace)
        await context.barrier.wait()
        pod = context.find("Pod", namespace, start.pod)
        if pod is None:
            raise not_found("pods", start.pod)
        view = context.admission_view(context.namespace_of(pods, pod))
        if refusal := podsecurity.admit_user_switch(Request(CREATE, pods, pod), view):
            raise refusal
        if webhooks := context.webhooks_for(pods):
            await _dry_run(webhooks, pods, pod, start, caller, view)
    except ApiError as error:
        raise ApiError(error.reason, f"cannot run a command as {start.user!r}: {error.message}") from None


async def _dry_run(
    webhooks: DynamicAdmission, pods: Resource, pod: Document, start: ExecStart, caller: Caller, view: View
) -> None:
    """Ask the webhooks and policies whether they would create the pod with the user, and leave that user as it is."""
    user, _, group = start.user.partition(":")
    ids = {"runAsUser": numeric_id(user) or 0, "runAsGroup": numeric_id(group) or 0}
    for context in _security_contexts(pod, start.container):
        context.update(ids)
    pod.pop("status", None)
    request = Request(CREATE, pods, pod, caller=caller, dry_run=True, options={"dryRun": ["All"]})
    answers: dict[bytes, Any] = {}
    try:
        await webhooks.mutate(request, view, answers)
        for context in _security_contexts(request.subject, start.container):
            if not ids.items() <= context.items():
                raise forbidden("pods", start.pod, "a webhook or policy chooses its user")
        await webhooks.validate(request, view, answers)
    except ApiError as error:
        if numeric_id(user) is not None and numeric_id(group) is not None:
            raise
        raise ApiError(
            error.reason, f"{error.message}. Only a user written as UID:GID is known not to be root"
        ) from None


def _security_contexts(pod: Document, name: str) -> Iterator[Document]:
    """Yield the security context of a container. Without a name, any regular container may be meant."""
    for kind in ("containers", "initContainers", "ephemeralContainers") if name else ("containers",):
        for container in pod["spec"].get(kind) or ():
            if name in ("", container["name"]):
                yield container.setdefault("securityContext", {})
