"""The priority levels and FlowSchemas that every cluster has, as Kubernetes 1.36 has them.

Two of each are mandatory: `exempt` and `catch-all` are always in force, even if their objects are deleted.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from steersman.document import Document
from steersman_control.ca.identity import ACCOUNTS, AUTHENTICATED, MASTERS, NODES, UNAUTHENTICATED
from steersman_control.registry.kinds.flowcontrol import ANY, FLOW_SCHEMAS, GROUP, PRIORITY_LEVELS

AUTOUPDATE: Final = "apf.kubernetes.io/autoupdate-spec"  # annotation: whether a changed spec is reset
MANDATORY: Final = frozenset(("exempt", "catch-all"))


def _object(kind: str, name: str, spec: Document) -> Document:
    metadata = {"name": name, "annotations": {AUTOUPDATE: "true"}}
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata, "spec": spec}


def _level(name: str, shares: int, lendable: int, queues: int = 0, hand_size: int = 0) -> Document:
    response: Document = {"type": "Reject"}
    if queues:
        response = {"type": "Queue", "queuing": {"queues": queues, "handSize": hand_size, "queueLengthLimit": 50}}
    limited = {"nominalConcurrencyShares": shares, "lendablePercent": lendable, "limitResponse": response}
    return _object(PRIORITY_LEVELS.kind, name, {"type": "Limited", "limited": limited})


def _users(*names: str) -> list[Document]:
    return [{"kind": "User", "user": {"name": name}} for name in names]


def _groups(*names: str) -> list[Document]:
    return [{"kind": "Group", "group": {"name": name}} for name in names]


def _accounts(*names: str) -> list[Document]:
    """Service accounts of kube-system."""
    return [{"kind": "ServiceAccount", "serviceAccount": {"namespace": "kube-system", "name": name}} for name in names]


def _resources(group: str, *names: str, verbs: Sequence[str] = (ANY,), cluster: bool = False) -> Document:
    rule = {"verbs": list(verbs), "apiGroups": [group], "resources": list(names), "namespaces": [ANY]}
    return {**rule, "clusterScope": True} if cluster else rule


def _schema(
    name: str,
    level: str,
    precedence: int,
    method: str,
    subjects: list[Document],
    resources: Sequence[Document] = (_resources(ANY, ANY, cluster=True),),
    paths: Sequence[Document] = ({"verbs": [ANY], "nonResourceURLs": [ANY]},),
) -> Document:
    rule: Document = {"subjects": subjects}
    if resources:
        rule["resourceRules"] = list(resources)
    if paths:
        rule["nonResourceRules"] = list(paths)
    spec: Document = {"priorityLevelConfiguration": {"name": level}, "matchingPrecedence": precedence, "rules": [rule]}
    if method:
        spec["distinguisherMethod"] = {"type": method}
    return _object(FLOW_SCHEMAS.kind, name, spec)


_EVERYBODY: Final = _groups(UNAUTHENTICATED, AUTHENTICATED)
_MANAGER: Final = "system:kube-controller-manager"
_SCHEDULER: Final = "system:kube-scheduler"
_ELECTION_VERBS: Final = ("get", "create", "update")
_LEASES: Final = _resources("coordination.k8s.io", "leases", verbs=_ELECTION_VERBS)

LEVELS: Final = (
    _object(
        PRIORITY_LEVELS.kind,
        "exempt",
        {"type": "Exempt", "exempt": {"nominalConcurrencyShares": 0, "lendablePercent": 0}},
    ),
    _level("catch-all", 5, 0),
    _level("system", 30, 33, 64, 6),
    _level("node-high", 40, 25, 64, 6),
    _level("leader-election", 10, 0, 16, 4),
    _level("workload-high", 40, 50, 128, 6),
    _level("workload-low", 100, 90, 128, 6),
    _level("global-default", 20, 50, 128, 6),
)

SCHEMAS: Final = (
    _schema("exempt", "exempt", 1, "", _groups(MASTERS)),
    _schema(
        "probes",
        "exempt",
        2,
        "",
        _EVERYBODY,
        (),
        ({"verbs": ["get"], "nonResourceURLs": ["/healthz", "/readyz", "/livez"]},),
    ),
    _schema(
        "system-leader-election",
        "leader-election",
        100,
        "ByUser",
        _users(_MANAGER, _SCHEDULER) + _accounts(ANY),
        (_LEASES,),
        (),
    ),
    _schema(
        "endpoint-controller",
        "workload-high",
        150,
        "ByUser",
        _users(_MANAGER) + _accounts("endpoint-controller", "endpointslicemirroring-controller"),
        (_resources("", "endpoints", verbs=_ELECTION_VERBS),),
        (),
    ),
    _schema(
        "workload-leader-election",
        "leader-election",
        200,
        "ByUser",
        _accounts(ANY),
        (_resources("", "endpoints", "configmaps", verbs=_ELECTION_VERBS), _LEASES),
        (),
    ),
    _schema(
        "system-node-high",
        "node-high",
        400,
        "ByUser",
        _groups(NODES),
        (_resources("", "nodes", "nodes/status", cluster=True), _resources("coordination.k8s.io", "leases")),
        (),
    ),
    _schema("system-nodes", "system", 500, "ByUser", _groups(NODES)),
    _schema("kube-controller-manager", "workload-high", 800, "ByNamespace", _users(_MANAGER)),
    _schema("kube-scheduler", "workload-high", 800, "ByNamespace", _users(_SCHEDULER)),
    _schema("kube-system-service-accounts", "workload-high", 900, "ByNamespace", _accounts(ANY)),
    _schema("service-accounts", "workload-low", 9000, "ByUser", _groups(ACCOUNTS)),
    _schema("global-default", "global-default", 9900, "ByUser", _EVERYBODY),
    _schema("catch-all", "catch-all", 10000, "ByUser", _EVERYBODY),
)
