"""The scheduling requirements of a pod, computed once."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import msgspec

from steersman.selectors import NOTHING, Selector, from_label_selector
from steersman.types.core import NodeSelector, PreferredSchedulingTerm, Toleration
from steersman.types.meta import LabelSelector, OwnerReference
from steersman_common.pods.compose import COMPOSE_PROJECT, PLACEMENT_PREFIX
from steersman_common.pods.resources import as_integers, reserved_requests
from steersman_control.views.kinds import Container, Pod

_SCORE_DEFAULTS = {"cpu": "100m", "memory": "200Mi"}  # what a missing request counts as in scores, as in Kubernetes
PODS = "pods"

# The weight of a placed pod's required affinity when another pod is scored (Kubernetes' hardPodAffinityWeight).
HARD_POD_AFFINITY_WEIGHT = 1


@dataclass(frozen=True, slots=True)
class ClaimName:
    """A claim in the pod's namespace. An ephemeral claim is created for the pod.

    A Compose pod has some claims `only_for_placement`. They belong to other services, and can be deleted with those.
    """

    name: str
    ephemeral: bool = False
    only_for_placement: bool = False


HostPort = tuple[str, str, int]  # protocol, address ("0.0.0.0": any), port
NO_PORTS: frozenset[HostPort] = frozenset()  # shared by all pods without host ports


@dataclass(frozen=True, slots=True)
class PodSelection:
    """The pods with certain labels, in the namespaces that are named and in those that `namespace_selector` selects."""

    selector: Selector
    namespaces: frozenset[str]
    namespace_selector: Selector = NOTHING


@dataclass(frozen=True, slots=True)
class PodTerm:
    """A term of pod affinity or anti-affinity."""

    topology_key: str
    pods: PodSelection


WeightedPodTerm = tuple[int, PodTerm]  # the weight is negative for anti-affinity


@dataclass(frozen=True, slots=True)
class Spread:
    """A topology spread constraint. The `honors_` flags exclude nodes that the pod's affinity or tolerations rule out."""

    topology_key: str
    max_skew: int
    min_domains: int
    pods: PodSelection
    honors_affinity: bool
    honors_taints: bool


class PodInfo(msgspec.Struct, frozen=True, gc=False):
    """The fields of a pod that filters and scores read.

    Attributes:
        requests: integer amounts by resource (millicores, bytes, units). "pods" is always 1.
        nonzero_cpu, nonzero_memory: the requests for scoring, with defaults for containers that have none.
        signature: equal for pods with the same node name, node selector, node affinity and tolerations.
        affinity, anti_affinity: the required pod affinity and anti-affinity terms.
        preferred_pods: the preferred terms.
        weighted_terms: the terms that score other pods once this pod is placed.
        preempts: whether the pod may preempt pods of lower priority.
        owner: the reference to the pod's controller.
        started: the time at which its node started the pod, or "".
        images: the images of all containers, with repetitions.
    """

    key: str
    uid: str
    namespace: str
    name: str
    revision: int
    labels: Mapping[str, str]
    owner: OwnerReference | None
    created: str
    started: str
    priority: int
    preempts: bool
    scheduler: str
    node_name: str
    deleting: bool
    requests: Mapping[str, int]
    nonzero_cpu: int
    nonzero_memory: int
    ports: frozenset[HostPort]
    images: tuple[str, ...]
    node_selector: Mapping[str, str]
    required_nodes: NodeSelector | None
    preferred_nodes: tuple[PreferredSchedulingTerm, ...]
    tolerations: tuple[Toleration, ...]
    spreads: tuple[Spread, ...]
    preferred_spreads: tuple[Spread, ...]
    affinity: tuple[PodTerm, ...]
    anti_affinity: tuple[PodTerm, ...]
    preferred_pods: tuple[WeightedPodTerm, ...]
    weighted_terms: tuple[WeightedPodTerm, ...]
    signature: bytes
    claims: tuple[ClaimName, ...] = ()


def pod_info(pod: Pod) -> PodInfo:
    """Compute a pod's scheduling requirements."""
    spec = pod.spec
    affinity = spec.affinity
    nodes = affinity.node_affinity if affinity is not None else None
    pod_affinity = affinity.pod_affinity if affinity is not None else None
    anti_affinity = affinity.pod_anti_affinity if affinity is not None else None
    required_affinity = _terms(pod_affinity, pod.namespace)
    preferred_pods = (*_preferred(pod_affinity, pod.namespace, 1), *_preferred(anti_affinity, pod.namespace, -1))
    requests = pod_requests(pod)
    scored = as_integers(reserved_requests(pod, _SCORE_DEFAULTS))
    sidecars = [container for container in spec.init_containers if container.restart_policy == "Always"]
    signature = msgspec.msgpack.encode(
        (spec.node_name, sorted(spec.node_selector.items()), nodes, spec.tolerations), order="deterministic"
    )
    return PodInfo(
        key=pod.key,
        uid=pod.uid,
        namespace=pod.namespace,
        name=pod.name,
        revision=pod.metadata.revision,
        labels=pod.metadata.labels,
        owner=pod.metadata.controller,
        created=pod.metadata.creation_timestamp,
        started=pod.status.start_time or "",
        priority=spec.priority,
        preempts=spec.preemption_policy != "Never",
        scheduler=spec.scheduler_name,
        node_name=spec.node_name,
        deleting=pod.leaving,
        requests=requests,
        nonzero_cpu=scored.get("cpu", 0),
        nonzero_memory=scored.get("memory", 0),
        ports=_host_ports((*spec.containers, *sidecars)) or NO_PORTS,
        images=tuple(container.image for container in (*spec.init_containers, *spec.containers)),
        node_selector=spec.node_selector,
        required_nodes=nodes.required_during_scheduling_ignored_during_execution if nodes is not None else None,
        preferred_nodes=nodes.preferred_during_scheduling_ignored_during_execution if nodes is not None else (),
        tolerations=spec.tolerations,
        spreads=_spreads(pod, "DoNotSchedule"),
        preferred_spreads=_spreads(pod, "ScheduleAnyway"),
        affinity=required_affinity,
        anti_affinity=_terms(anti_affinity, pod.namespace),
        preferred_pods=preferred_pods,
        weighted_terms=(*preferred_pods, *((HARD_POD_AFFINITY_WEIGHT, term) for term in required_affinity)),
        signature=_shared(signature),
        claims=claims_of(pod),
    )


@lru_cache(maxsize=256)
def _shared(signature: bytes) -> bytes:
    """Intern a signature, so that the pods of a template share it."""
    return signature


def pod_requests(pod: Pod) -> dict[str, int]:
    """Return the resources that the pod occupies on its node."""
    return as_integers(reserved_requests(pod)) | {PODS: 1}


def _host_ports(containers: Iterable[Container]) -> frozenset[HostPort]:
    return frozenset(
        (port.protocol, port.host_ip or "0.0.0.0", port.host_port)
        for container in containers
        for port in container.ports
        if port.host_port
    )


def claims_of(pod: Pod) -> tuple[ClaimName, ...]:
    """The claims that a pod names, each once: several volumes may use the same claim."""
    claims = []
    for volume in pod.spec.volumes:
        if volume.persistent_volume_claim is not None:
            only_for_placement = volume.name.startswith(PLACEMENT_PREFIX) and COMPOSE_PROJECT in pod.metadata.labels
            claims.append(ClaimName(volume.persistent_volume_claim.claim_name, only_for_placement=only_for_placement))
        elif volume.ephemeral is not None:
            claims.append(ClaimName(f"{pod.name}-{volume.name}", ephemeral=True))
    by_name = {claim.name: claim for claim in sorted(claims, key=lambda claim: claim.ephemeral)}
    return tuple(by_name[name] for name in dict.fromkeys(claim.name for claim in claims))


def _spreads(pod: Pod, when_unsatisfiable: str) -> tuple[Spread, ...]:
    return tuple(
        Spread(
            constraint.topology_key,
            constraint.max_skew,
            constraint.min_domains or 1,
            # Unlike in an affinity term, an empty selector selects no pods.
            PodSelection(_selector(constraint.label_selector) or NOTHING, frozenset((pod.namespace,))),
            honors_affinity=constraint.node_affinity_policy == "Honor",
            honors_taints=constraint.node_taints_policy == "Honor",
        )
        for constraint in pod.spec.topology_spread_constraints
        if constraint.when_unsatisfiable == when_unsatisfiable
    )


def _selector(document: Mapping[str, Any] | None) -> Selector:
    return from_label_selector(LabelSelector.from_dict(dict(document)) if document is not None else None)


def _terms(affinity: Mapping[str, Any] | None, namespace: str) -> tuple[PodTerm, ...]:
    required = (affinity or {}).get("requiredDuringSchedulingIgnoredDuringExecution") or ()
    return tuple(_term(term, namespace) for term in required)


def _preferred(affinity: Mapping[str, Any] | None, namespace: str, sign: int) -> tuple[WeightedPodTerm, ...]:
    preferred = (affinity or {}).get("preferredDuringSchedulingIgnoredDuringExecution") or ()
    return tuple((sign * term["weight"], _term(term["podAffinityTerm"], namespace)) for term in preferred)


def _term(term: Mapping[str, Any], own_namespace: str) -> PodTerm:
    by_labels = term.get("namespaceSelector")
    namespace_names = term.get("namespaces") or ((own_namespace,) if by_labels is None else ())
    pods = PodSelection(_selector(term.get("labelSelector")), frozenset(namespace_names), _selector(by_labels))
    return PodTerm(term["topologyKey"], pods)
