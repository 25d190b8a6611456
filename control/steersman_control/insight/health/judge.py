"""Chooses the health rule for an object's kind.

Besides the obvious failures, an object is `wrong` in these cases:

- Pod: it has lost a process to an OOM kill in the last ten minutes, or a device, its node's pod network or a volume has
  failed.
- Deployment: a pod of its current template was evicted for exceeding its own limit, and the replacement is less than
  ten minutes old.
- CronJob: it started no Job for a scheduled time, unless `concurrencyPolicy` skipped it.
- Service: no pod has any of its named ports, a NetworkPolicy closes all of its ports, or it lacks its load balancer
  address.
- Ingress, route, Gateway: its class, Gateway, backend or port does not exist, a backend or listener is `wrong`, or a
  TLS Secret is missing or has expired.
- Ingress, Gateway: a Service has taken a port that it needs, at one of its addresses.
- Ingress: other namespaces have the hosts of all its rules. Only `steer why` finds a conflict of some rules.
- Custom resource: a workload, pod or claim that it controls is `wrong`. While it is not `fine`, those that its status
  lists count too.
- Claim: no volume can match it, it is held, or its volume's node is down.

A claim whose failover copy is missing or too old is `fine`, because its pods work. It has the reason
`FailoverCopyBehind`, and an alert of its own. It is `wrong` only with evidence that writes hang, which the copy's node
reports.

A Service without pods is `unknown` with the reason `Unused`, and a NetworkPolicy may close a Service, unless something
needs that Service. A Service is needed if it is a NodePort or LoadBalancer, or if an Ingress, a route, or a pod's
variables, arguments or ConfigMaps name it. A selector that has missed a pod without a Service is `wrong` too.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import msgspec

from steersman import types
from steersman.document import Document
from steersman.types import KubeObject
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.ingress import Ingress
from steersman.types.meta import PartialObject
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.insight.health import (
    autoscalers,
    claims,
    conventions,
    deletion,
    foreignsettings,
    gateways,
    ingresses,
    jobs,
    nodes,
    parts,
    pods,
    services,
    workloads,
)
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.conventions.signs import Sign
from steersman_control.insight.health.relations import workload_of
from steersman_control.insight.health.result import HEALTHY, NOT_JUDGED, Health, State, worst
from steersman_control.insight.ref import Ref
from steersman_control.registry import Resource

log = logging.getLogger(__name__)

RULES: Final[dict[type[KubeObject], Callable[[Any, Cluster], Health]]] = {
    types.Node: nodes.of_node,
    types.Namespace: deletion.of_namespace,
    types.Pod: pods.of_pod,
    types.Deployment: workloads.of_replicated,
    types.ReplicaSet: workloads.of_replicated,
    types.ReplicationController: workloads.of_replicated,
    types.StatefulSet: workloads.of_replicated,
    types.DaemonSet: workloads.of_daemon_set,
    types.Job: jobs.of_job,
    types.CronJob: jobs.of_cron_job,
    types.Service: services.of_service,
    Ingress: ingresses.of_ingress,
    PersistentVolumeClaim: claims.of_claim,
    PersistentVolume: claims.of_volume,
    HorizontalPodAutoscaler: autoscalers.of_autoscaler,
}
WEBHOOK_KINDS: Final = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")
# The other built-in kinds that report failures in their status, as custom kinds do.
CONVENTIONAL_KINDS: Final = (
    "APIService",
    "CertificateSigningRequest",
    "CustomResourceDefinition",
    "FlowSchema",
    "ServiceCIDR",
)
# Their only possible fault is a setting for another project.
SETTING_KINDS: Final = ("NetworkPolicy", "StorageClass")
_VIEWS: Final = {(view.API_VERSION, view.KIND): view for view in RULES}


def health_of(resource: Resource, document: Document, cluster: Cluster) -> Health:
    """Judge an object."""
    view = _VIEWS.get((resource.api_version, resource.kind))
    if view is not None:
        return _of_view(view.from_dict(document), cluster)
    if resource.group == GROUP:
        health = gateways.of_resource(resource, document, cluster)
    elif is_conventional(resource):
        health = conventions.of_resource(resource, document, cluster)
        if resource.is_custom and health.state is not State.WRONG:
            health = _with_parts(document, health, cluster)
    elif resource.kind in WEBHOOK_KINDS:
        health = services.of_webhooks(document, cluster)
    else:
        health = HEALTHY
    if resource.is_custom or resource.kind in SETTING_KINDS:
        health = worst([health, foreignsettings.of_settings(document, cluster)])
    return deletion.with_deletion(PartialObject.from_dict(document).metadata, health, cluster)


def reported_sign(resource: Resource, document: Document, cluster: Cluster) -> Sign | None:
    """Return the sign of a problem in the status of a kind that follows the conventions."""
    if resource.group == GROUP:
        return gateways.decisive_sign(resource, document, cluster)
    return conventions.decisive_sign(resource, document, cluster)


def is_conventional(resource: Resource) -> bool:
    """Whether a kind is judged by the conventions of its status."""
    return resource.is_custom or resource.kind in CONVENTIONAL_KINDS


def judged_kinds(resources: Iterable[Resource]) -> list[Resource]:
    """Select the kinds whose objects can have a problem other than a stuck deletion."""
    return [
        resource
        for resource in resources
        if is_conventional(resource)
        or (resource.api_version, resource.kind) in _VIEWS
        or resource.kind in (*WEBHOOK_KINDS, *SETTING_KINDS)
    ]


def survey(resource: Resource, namespace: str, cluster: Cluster) -> Iterator[tuple[Ref, Health]]:
    """Judge all objects of a kind in a namespace, which is "" for a cluster-scoped kind."""
    view = _VIEWS.get((resource.api_version, resource.kind))
    if view is not None:
        for obj in cluster.objects.list(view, namespace):
            yield Ref.of(obj), _guarded(Ref.of(obj), _of_view, obj, cluster)
        return
    for document in cluster.objects.list(f"{resource.api_version}/{resource.kind}", namespace):
        metadata = document["metadata"]
        identity = Ref.to(resource.api_version, resource.kind, metadata.get("namespace", ""), metadata["name"])
        yield identity, _guarded(identity, health_of, resource, document, cluster)


def _guarded(subject: Ref, judge: Callable[..., Health], *arguments: object) -> Health:
    """One object that a rule cannot handle must not hide the health of all others."""
    try:
        return judge(*arguments)
    except Exception:
        log.exception("cannot judge the health of %s in namespace %r", subject, subject.namespace)
        return NOT_JUDGED


def _with_parts(document: Document, reported: Health, cluster: Cluster) -> Health:
    """A custom resource is wrong if one of its parts is, whatever its controller reports."""
    for part in parts.of_resource(document, cluster, is_fine=reported.state is State.FINE):
        health = _of_view(part, cluster)
        if health.state is State.WRONG:
            origin = health.origin or Ref.of(part)
            return health._replace(message=f"{Ref.of(part)} fails: {health.message}", origin=origin)
    return reported


def _of_view(obj: KubeObject, cluster: Cluster) -> Health:
    health = RULES[type(obj)](obj, cluster)
    if isinstance(obj, types.Service | Ingress):
        health = worst([health, foreignsettings.of_settings(msgspec.json.decode(obj.encode()), cluster)])
    if isinstance(obj, types.Node) and health.state is State.WRONG:
        return health  # a terminating node still runs pods, so its fault keeps its alert
    health = deletion.with_deletion(obj.metadata, health, cluster)
    is_part = isinstance(obj, types.Job | types.ReplicaSet) and obj.metadata.controller is not None
    if is_part and health.state is not State.FINE and health.origin is None:
        return health._replace(origin=workload_of(obj, cluster))
    return health
