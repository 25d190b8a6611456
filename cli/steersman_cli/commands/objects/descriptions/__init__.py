"""The output of `steer describe`: an object with its related objects and events.

The layout follows `kubectl describe`. The kinds that kubectl knows have their own layout. All others are shown field by field.
"""

from __future__ import annotations

import datetime as dt
from typing import Final

from steersman._client.reads import Reads
from steersman.clock import SystemClock
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types.meta import LabelSelector
from steersman_cli.commands.objects.descriptions.autoscalers import describe_autoscaler
from steersman_cli.commands.objects.descriptions.claims import describe_claim
from steersman_cli.commands.objects.descriptions.page import Page, age_of, generic_lines, header, label_lines
from steersman_cli.commands.objects.descriptions.pods import describe_pod
from steersman_cli.commands.objects.descriptions.workloads import (
    describe_daemon_set,
    describe_deployment,
    describe_replica_set,
    describe_stateful_set,
)
from steersman_cli.formats import fullness
from steersman_cli.framework.output import aligned

# A custom kind may have the name of a built-in one, such as Knative's Service.
BUILT_IN_GROUPS: Final = (
    "",
    "apps",
    "autoscaling",
    "batch",
    "certificates.k8s.io",
    "discovery.k8s.io",
    "networking.k8s.io",
    "policy",
    "rbac.authorization.k8s.io",
    "scheduling.k8s.io",
    "storage.k8s.io",
)
WORKLOADS: Final = {  # the kinds that own their pods directly
    "DaemonSet": describe_daemon_set,
    "ReplicaSet": describe_replica_set,
    "ReplicationController": describe_replica_set,
    "StatefulSet": describe_stateful_set,
}


def _config_map(page: Page, document: Document) -> None:
    header(page, document)
    label_lines(page, document)
    page.text("")
    page.text("Data\n====")
    for key, value in sorted((document.get("data") or {}).items()):
        page.text(f"{key}:\n----\n{value}\n")
    page.text("BinaryData\n====")
    for key, value in sorted((document.get("binaryData") or {}).items()):
        page.text(f"{key}: {len(value) * 3 // 4 - value[-2:].count('=')} bytes")
    page.text("")


def _secret(page: Page, document: Document) -> None:
    header(page, document)
    label_lines(page, document)
    page.text("")
    page.put("Type", document.get("type", "Opaque"))
    page.text("\nData\n====")
    for key, value in sorted((document.get("data") or {}).items()):
        page.put(key, f"{len(value) * 3 // 4 - value[-2:].count('=')} bytes")


def _event_order(event: Document) -> tuple[str, int]:
    """Sort events by time. Timestamps have whole seconds, so the resource version breaks ties."""
    version = event["metadata"].get("resourceVersion") or "0"
    return event.get("lastTimestamp") or event.get("eventTime") or "", int(version) if version.isdigit() else 0


async def _events(client: Reads, page: Page, document: Document, now: dt.datetime) -> None:
    meta = document["metadata"]
    fields = f"involvedObject.kind={document['kind']},involvedObject.name={meta['name']}"
    try:
        candidates = list((await client.list("v1/Event", meta.get("namespace", ""), fields=fields)).items)
    except ApiError as error:
        page.put("Events", f"<cannot be read: {error}>")
        return
    # As with the kubelet, a node's events have the node's name as their UID.
    uids = (None, "", meta.get("uid"), meta["name"])
    events = [event for event in candidates if event["involvedObject"].get("uid") in uids]
    if not events:
        page.put("Events", "<none>")
        return
    page.text("Events:")
    rows = [["Type", "Reason", "Age", "From", "Message"], ["----", "------", "----", "----", "-------"]]
    for event in sorted(events, key=_event_order):
        age = age_of(event.get("lastTimestamp") or event.get("eventTime"), now)
        if (event.get("count") or 1) > 1:
            age = f"{age} (x{event['count']} over {age_of(event.get('firstTimestamp'), now)})"
        source = event.get("source", {}).get("component") or event.get("reportingComponent", "")
        rows.append([event.get("type", ""), event.get("reason", ""), age, source, event.get("message", "").strip()])
    for line in aligned(rows, 2):
        page.text(line, level=1)


async def description(client: Reads, document: Document, *, show_events: bool = True) -> str:
    """Describe one object. Raises ApiError if its related objects cannot be read."""
    now = SystemClock().now()
    page = Page()
    meta = document["metadata"]
    namespace = meta.get("namespace", "")
    match document["kind"]:
        case _ if document["apiVersion"].rpartition("/")[0] not in BUILT_IN_GROUPS:
            generic_lines(page, document)
        case "Pod":
            describe_pod(page, document, now)
        case "Node":
            from steersman_cli.commands.objects.descriptions.nodes import describe_node  # noqa: PLC0415 - loads the views

            pods = await client.list("v1/Pod", "", fields=f"spec.nodeName={meta['name']}")
            describe_node(page, document, list(pods.items), now)
        case "Deployment":
            owned = await client.list("apps/v1/ReplicaSet", namespace, labels=_selector_query(document))
            describe_deployment(page, document, [rs for rs in owned.items if _is_owned_by(rs, meta["uid"])])
        case kind if kind in WORKLOADS:
            pods = await client.list("v1/Pod", namespace, labels=_selector_query(document))
            WORKLOADS[kind](page, document, [pod for pod in pods.items if _is_owned_by(pod, meta["uid"])])
        case "HorizontalPodAutoscaler" if "metrics" in document["spec"]:
            describe_autoscaler(page, document)
        case "PersistentVolumeClaim":
            pods = await client.list("v1/Pod", namespace)
            users = [pod["metadata"]["name"] for pod in pods.items if meta["name"] in _claims(pod)]
            usage = await fullness.claim_usage(client, namespace)
            describe_claim(page, document, usage.get((namespace, meta["name"])), users)
        case "ConfigMap":
            _config_map(page, document)
        case "Secret":
            _secret(page, document)
            return page.render()
        case _:
            from steersman_cli.commands.objects.descriptions.otherkinds import describe_other_kind  # noqa: PLC0415

            await describe_other_kind(client, page, document)
    if show_events:
        await _events(client, page, document, now)
    return page.render()


def _is_owned_by(document: Document, uid: str) -> bool:
    return any(owner.get("uid") == uid for owner in document["metadata"].get("ownerReferences", ()))


def _claims(pod: Document) -> set[str]:
    """The claims that a pod names."""
    from steersman.types.core import Pod  # noqa: PLC0415
    from steersman_common.pods.references import claim_names  # noqa: PLC0415 - only claims need it

    return claim_names(Pod.from_dict(pod))


def _selector_query(document: Document) -> str:
    from steersman import selectors  # noqa: PLC0415 - only workloads need it

    selector = document["spec"].get("selector") or {}
    if document["kind"] == "ReplicationController":
        return str(selectors.from_labels(selector))
    return str(selectors.from_label_selector(LabelSelector.from_dict(selector)))
