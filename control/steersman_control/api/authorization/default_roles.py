"""The roles and bindings that every cluster has: Kubernetes' bootstrap policy, as data.

`notation.py` defines the notation, and `controller_roles.py` has the roles of Kubernetes' own controllers. Each new
leader recreates missing roles and bindings (`reconcile.py`).

Source: plugin/pkg/auth/authorizer/rbac/bootstrappolicy, and its test data.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from steersman.document import Document
from steersman_common.images import namespaces
from steersman_common.wellknown import BOOTSTRAPPING_LABEL
from steersman_control.api.authorization.controller_roles import CONTROLLER_ROLES, PREFIX
from steersman_control.api.authorization.notation import (
    APPS,
    AUTHENTICATION,
    AUTHORIZATION,
    BATCH,
    CERTIFICATES,
    CORE,
    DEVICES,
    EVENTS,
    LEASES,
    NETWORKING,
    READ,
    READ_UPDATE,
    READ_WRITE,
    STORAGE,
    WRITE,
    paths,
    rules,
)
from steersman_control.api.authorization.rules import EVERYTHING, Rule
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, UNAUTHENTICATED
from steersman_control.registry.kinds.rbac import GROUP

LABELS: Final = {BOOTSTRAPPING_LABEL: "rbac-defaults"}
# Reconciliation repairs an object whose annotation is "true".
AUTOUPDATE: Final = "rbac.authorization.kubernetes.io/autoupdate"
AGGREGATE: Final = "rbac.authorization.k8s.io/aggregate-to-"

# --- user-facing roles: admin, edit and view are aggregated from these rules ---

_VIEW: Final = rules(
    (
        READ,
        CORE,
        (
            "configmaps endpoints persistentvolumeclaims persistentvolumeclaims/status pods replicationcontrollers "
            "replicationcontrollers/scale serviceaccounts services services/status"
        ),
    ),
    (
        READ,
        CORE,
        (
            "bindings events limitranges namespaces/status pods/log pods/status replicationcontrollers/status "
            "resourcequotas resourcequotas/status"
        ),
    ),
    (READ, CORE, "namespaces"),
    (READ, "discovery.k8s.io", "endpointslices"),
    (
        READ,
        APPS,
        (
            "controllerrevisions daemonsets daemonsets/status deployments deployments/scale deployments/status replicasets "
            "replicasets/scale replicasets/status statefulsets statefulsets/scale statefulsets/status"
        ),
    ),
    (READ, "autoscaling", "horizontalpodautoscalers horizontalpodautoscalers/status"),
    (READ, BATCH, "cronjobs cronjobs/status jobs jobs/status"),
    (
        READ,
        "extensions",
        (
            "daemonsets daemonsets/status deployments deployments/scale deployments/status ingresses ingresses/status "
            "networkpolicies replicasets replicasets/scale replicasets/status replicationcontrollers/scale"
        ),
    ),
    (READ, "policy", "poddisruptionbudgets poddisruptionbudgets/status"),
    (READ, NETWORKING, "ingresses ingresses/status networkpolicies"),
    (READ, "events.k8s.io", "events"),
    (READ, DEVICES, "resourceclaims resourceclaims/status resourceclaimtemplates"),
)
_EDIT: Final = rules(
    (READ, CORE, "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy"),
    ("impersonate", CORE, "serviceaccounts"),
    (WRITE, CORE, "pods pods/attach pods/exec pods/portforward pods/proxy"),
    ("create", CORE, "pods/eviction"),
    (
        WRITE,
        CORE,
        (
            "configmaps events persistentvolumeclaims replicationcontrollers replicationcontrollers/scale secrets "
            "serviceaccounts services services/proxy"
        ),
    ),
    ("create", CORE, "serviceaccounts/token"),
    (
        WRITE,
        APPS,
        (
            "daemonsets deployments deployments/rollback deployments/scale replicasets replicasets/scale statefulsets "
            "statefulsets/scale"
        ),
    ),
    (WRITE, "autoscaling", "horizontalpodautoscalers"),
    (WRITE, BATCH, "cronjobs jobs"),
    (
        WRITE,
        "extensions",
        (
            "daemonsets deployments deployments/rollback deployments/scale ingresses networkpolicies replicasets "
            "replicasets/scale replicationcontrollers/scale"
        ),
    ),
    (WRITE, "policy", "poddisruptionbudgets"),
    (WRITE, NETWORKING, "ingresses networkpolicies"),
    (READ_WRITE, LEASES, "leases"),
    (WRITE, "events.k8s.io", "events"),
    (WRITE, DEVICES, "resourceclaims resourceclaimtemplates"),
)
_ADMIN: Final = rules(
    ("create", AUTHORIZATION, "localsubjectaccessreviews"),
    (READ_WRITE, GROUP, "rolebindings roles"),
)

# --- roles of cluster components ---

NODE_RULES: Final = rules(
    ("create", AUTHENTICATION, "tokenreviews"),
    ("create", AUTHORIZATION, "localsubjectaccessreviews subjectaccessreviews"),
    (READ, CORE, "services"),
    ("create get list watch", CORE, "nodes"),
    ("patch update", CORE, "nodes/status"),
    ("patch update", CORE, "nodes"),
    EVENTS,
    (READ, CORE, "pods"),
    ("create delete", CORE, "pods"),
    ("patch update", CORE, "pods/status"),
    ("create", CORE, "pods/eviction"),
    (READ, CORE, "configmaps secrets"),
    ("get", CORE, "persistentvolumeclaims persistentvolumes"),
    ("get", CORE, "endpoints"),
    ("create get list watch", CERTIFICATES, "certificatesigningrequests"),
    ("create delete get patch update", LEASES, "leases"),
    ("get", STORAGE, "volumeattachments"),
    ("create", CORE, "serviceaccounts/token"),
    ("get patch update", CORE, "persistentvolumeclaims/status"),
    (READ, STORAGE, "csidrivers"),
    ("create delete get patch update", STORAGE, "csinodes"),
    (READ, "node.k8s.io", "runtimeclasses"),
    (READ, CERTIFICATES, "clustertrustbundles"),
    ("get", CORE, "serviceaccounts"),
    ("get", DEVICES, "resourceclaims"),
    ("deletecollection", DEVICES, "resourceslices"),
    ("create get list watch", CERTIFICATES, "podcertificaterequests"),
)
_SCHEDULER: Final = rules(
    EVENTS,
    ("create", LEASES, "leases"),
    ("get list update watch", LEASES, "leases", "kube-scheduler"),
    (READ_WRITE, LEASES, "leasecandidates"),
    (READ, CORE, "nodes"),
    ("delete get list watch", CORE, "pods"),
    ("create", CORE, "bindings pods/binding"),
    ("patch update", CORE, "pods/status"),
    (READ, CORE, "replicationcontrollers services"),
    (READ, "apps extensions", "replicasets"),
    (READ, APPS, "statefulsets"),
    (READ, "policy", "poddisruptionbudgets"),
    (READ, CORE, "persistentvolumeclaims persistentvolumes"),
    ("create", AUTHENTICATION, "tokenreviews"),
    ("create", AUTHORIZATION, "subjectaccessreviews"),
    (READ, STORAGE, "csinodes"),
    (READ, STORAGE, "volumeattachments"),
    (READ, CORE, "namespaces"),
    (READ, STORAGE, "csidrivers"),
    (READ, STORAGE, "csistoragecapacities"),
    (READ, DEVICES, "deviceclasses"),
    ("create delete get list patch update watch", DEVICES, "resourceclaims"),
    ("patch update", DEVICES, "resourceclaims/binding"),
    (READ, DEVICES, "devicetaintrules"),
    (READ_UPDATE, DEVICES, "resourceclaims/status"),
    ("update", CORE, "pods/finalizers"),
    (READ, DEVICES, "resourceslices"),
)
_CONTROLLER_MANAGER: Final = rules(
    EVENTS,
    ("create", LEASES, "leases"),
    ("get update", LEASES, "leases", "kube-controller-manager"),
    ("create", CORE, "secrets serviceaccounts"),
    ("delete", CORE, "secrets"),
    ("get", CORE, "configmaps namespaces secrets serviceaccounts"),
    ("update", CORE, "secrets serviceaccounts"),
    ("create", AUTHENTICATION, "tokenreviews"),
    ("create", AUTHORIZATION, "subjectaccessreviews"),
    ("list watch", "*", "*"),
    ("create", CORE, "serviceaccounts/token"),
)
_PROVISIONER: Final = rules(
    ("create delete get list watch", CORE, "persistentvolumes"),
    ("get list update watch", CORE, "persistentvolumeclaims"),
    (READ, STORAGE, "storageclasses"),
    ("watch", CORE, "events"),
    EVENTS,
)
_LOCKING: Final = rules(
    ("create get list update watch", LEASES, "leases"), ("create get list update watch", LEASES, "leasecandidates")
)


def _approver(signer: str) -> tuple[Rule, ...]:
    return rules(("approve", CERTIFICATES, "signers", f"kubernetes.io/{signer}"))


_SIGNERS: Final = (
    "kube-apiserver-client",
    "kube-apiserver-client-kubelet",
    "kubelet-serving",
    "legacy-unknown",
)

CLUSTER_ROLES: Final[Mapping[str, tuple[Rule, ...]]] = {
    "cluster-admin": EVERYTHING,
    "system:aggregate-to-admin": _ADMIN,
    "system:aggregate-to-edit": _EDIT,
    "system:aggregate-to-view": _VIEW,
    "steersman:image-editor": rules(("create delete get list", namespaces.GROUP, namespaces.RESOURCE)),
    "system:aggregated-metrics-reader": rules(  # as metrics-server ships it
        (READ, "metrics.k8s.io", "nodes pods")
    ),
    "custom-metrics-server-resources": rules(  # as prometheus-adapter ships it
        ("get list", "custom.metrics.k8s.io external.metrics.k8s.io", "*")
    ),
    "system:auth-delegator": rules(
        ("create", AUTHENTICATION, "tokenreviews"), ("create", AUTHORIZATION, "subjectaccessreviews")
    ),
    "system:basic-user": rules(
        ("create", AUTHORIZATION, "selfsubjectaccessreviews selfsubjectrulesreviews"),
        ("create", AUTHENTICATION, "selfsubjectreviews"),
    ),
    "system:certificates.k8s.io:certificatesigningrequests:nodeclient": rules(
        ("create", CERTIFICATES, "certificatesigningrequests/nodeclient")
    ),
    "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient": rules(
        ("create", CERTIFICATES, "certificatesigningrequests/selfnodeclient")
    ),
    **{f"system:certificates.k8s.io:{signer}-approver": _approver(signer) for signer in _SIGNERS},
    "system:cluster-trust-bundle-discovery": rules((READ, CERTIFICATES, "clustertrustbundles")),
    **{f"{PREFIX}{name}": role_rules for name, role_rules in CONTROLLER_ROLES.items()},
    "system:discovery": paths(
        "/api",
        "/api/*",
        "/apis",
        "/apis/*",
        "/healthz",
        "/livez",
        "/openapi",
        "/openapi/*",
        "/readyz",
        "/version",
        "/version/",
    ),
    "system:heapster": rules((READ, CORE, "events namespaces nodes pods"), (READ, "extensions", "deployments")),
    "system:kube-aggregator": rules((READ, CORE, "endpoints services")),
    "system:kube-controller-manager": _CONTROLLER_MANAGER,
    "system:kube-dns": rules(("list watch", CORE, "endpoints services")),
    "system:kube-scheduler": _SCHEDULER,
    "system:kubelet-api-admin": rules(
        (READ, CORE, "nodes"),
        ("proxy", CORE, "nodes"),
        ("*", CORE, "nodes/log nodes/metrics nodes/proxy nodes/stats"),
        ("*", CORE, "nodes/configz nodes/healthz nodes/pods"),
    ),
    "system:monitoring": (
        *paths(
            "/flagz",
            "/healthz",
            "/healthz/*",
            "/livez",
            "/livez/*",
            "/metrics",
            "/metrics/slis",
            "/metrics/state",
            "/metrics/targets/*",
            "/readyz",
            "/readyz/*",
            "/statusz",
        ),
        *rules(("get", CORE, "nodes/metrics")),
    ),
    "system:node": NODE_RULES,
    "system:node-bootstrapper": rules(("create get list watch", CERTIFICATES, "certificatesigningrequests")),
    "system:node-problem-detector": rules(("get", CORE, "nodes"), ("patch", CORE, "nodes/status"), EVENTS),
    "system:node-proxier": rules(
        ("list watch", CORE, "endpoints services"),
        (READ, CORE, "nodes"),
        EVENTS,
        ("list watch", NETWORKING, "servicecidrs"),
        ("list watch", "discovery.k8s.io", "endpointslices"),
    ),
    "system:persistent-volume-provisioner": _PROVISIONER,
    "system:public-info-viewer": paths("/healthz", "/livez", "/readyz", "/version", "/version/"),
    "system:service-account-issuer-discovery": paths(
        "/.well-known/openid-configuration", "/.well-known/openid-configuration/", "/openid/v1/jwks", "/openid/v1/jwks/"
    ),
    "system:volume-scheduler": rules(
        (READ_UPDATE, CORE, "persistentvolumes"),
        (READ, STORAGE, "storageclasses"),
        (READ_UPDATE, CORE, "persistentvolumeclaims"),
    ),
}
# The roles that are aggregated from others, by label; the aggregation controller fills them.
AGGREGATED: Final = ("admin", "edit", "view")
# The aggregated roles that a role's rules go into.
AGGREGATES_TO: Final = {
    "system:aggregate-to-admin": "admin",
    "system:aggregate-to-edit": "edit",
    "system:aggregate-to-view": "view",
    "system:aggregated-metrics-reader": "view",
    "steersman:image-editor": "edit",
    "edit": "admin",
    "view": "edit",
}
# Roles by namespace and name.
NAMESPACE_ROLES: Final[Mapping[tuple[str, str], tuple[Rule, ...]]] = {
    ("kube-system", "extension-apiserver-authentication-reader"): rules(
        (READ, CORE, "configmaps", "extension-apiserver-authentication")
    ),
    ("kube-system", "system::leader-locking-kube-controller-manager"): _LOCKING,
    ("kube-system", "system::leader-locking-kube-scheduler"): _LOCKING,
    ("kube-system", f"{PREFIX}bootstrap-signer"): rules((READ, CORE, "secrets")),
    ("kube-system", f"{PREFIX}cloud-provider"): rules(("create get list watch", CORE, "configmaps")),
    ("kube-system", f"{PREFIX}token-cleaner"): rules(("delete get list watch", CORE, "secrets"), EVENTS),
    ("kube-public", f"{PREFIX}bootstrap-signer"): rules(
        (READ, CORE, "configmaps"), ("update", CORE, "configmaps", "cluster-info"), EVENTS
    ),
}


def user(name: str) -> Document:
    return {"kind": "User", "apiGroup": GROUP, "name": name}


def group(name: str) -> Document:
    return {"kind": "Group", "apiGroup": GROUP, "name": name}


def account(name: str) -> Document:
    return {"kind": "ServiceAccount", "name": name, "namespace": "kube-system"}


CLUSTER_BINDINGS: Final[Mapping[str, tuple[Document, ...]]] = {
    "cluster-admin": (group(MASTERS),),
    "system:basic-user": (group(AUTHENTICATED),),
    "system:cluster-trust-bundle-discovery": (group("system:serviceaccounts"),),
    **{f"{PREFIX}{name}": (account(name),) for name in CONTROLLER_ROLES},
    "system:discovery": (group(AUTHENTICATED),),
    "system:kube-controller-manager": (user("system:kube-controller-manager"),),
    "system:kube-dns": (account("kube-dns"),),
    "system:kube-scheduler": (user("system:kube-scheduler"),),
    "system:monitoring": (group("system:monitoring"),),
    "system:node": (),
    "system:node-proxier": (user("system:kube-proxy"),),
    "system:public-info-viewer": (group(AUTHENTICATED), group(UNAUTHENTICATED)),
    "system:service-account-issuer-discovery": (group("system:serviceaccounts"),),
    "system:volume-scheduler": (user("system:kube-scheduler"),),
}
NAMESPACE_BINDINGS: Final[Mapping[tuple[str, str], tuple[str, tuple[Document, ...]]]] = {
    ("kube-system", "system::extension-apiserver-authentication-reader"): (
        "extension-apiserver-authentication-reader",
        (user("system:kube-controller-manager"), user("system:kube-scheduler")),
    ),
    ("kube-system", "system::leader-locking-kube-controller-manager"): (
        "system::leader-locking-kube-controller-manager",
        (
            user("system:kube-controller-manager"),
            account("kube-controller-manager"),
            account("leader-election-controller"),
        ),
    ),
    ("kube-system", "system::leader-locking-kube-scheduler"): (
        "system::leader-locking-kube-scheduler",
        (user("system:kube-scheduler"), account("kube-scheduler")),
    ),
    **{
        (namespace, f"{PREFIX}{name}"): (f"{PREFIX}{name}", (account(name),))
        for namespace, name in (
            ("kube-system", "bootstrap-signer"),
            ("kube-system", "cloud-provider"),
            ("kube-system", "token-cleaner"),
            ("kube-public", "bootstrap-signer"),
        )
    },
}


def documents() -> list[Document]:
    """Return all default roles and bindings as objects. Roles come before the bindings that refer to them."""
    return [
        *(_cluster_role(name, role_rules) for name, role_rules in CLUSTER_ROLES.items()),
        *(_aggregated_role(name) for name in AGGREGATED),
        *(
            _object("Role", name, namespace, rules=_rule_documents(role_rules))
            for (namespace, name), role_rules in NAMESPACE_ROLES.items()
        ),
        *(
            _object("ClusterRoleBinding", name, roleRef=_ref("ClusterRole", name), subjects=list(subjects))
            for name, subjects in CLUSTER_BINDINGS.items()
        ),
        *(
            _object("RoleBinding", name, namespace, roleRef=_ref("Role", role), subjects=list(subjects))
            for (namespace, name), (role, subjects) in NAMESPACE_BINDINGS.items()
        ),
    ]


def _cluster_role(name: str, role_rules: Iterable[Rule]) -> Document:
    return _object("ClusterRole", name, rules=_rule_documents(role_rules))


def _aggregated_role(name: str) -> Document:
    selector = {"matchLabels": {f"{AGGREGATE}{name}": "true"}}
    return _object("ClusterRole", name, aggregationRule={"clusterRoleSelectors": [selector]})


def _object(kind: str, name: str, namespace: str = "", **parts: Any) -> Document:
    labels = dict(LABELS)
    if kind == "ClusterRole" and name in AGGREGATES_TO:
        labels[f"{AGGREGATE}{AGGREGATES_TO[name]}"] = "true"
    metadata: Document = {"name": name, "labels": labels, "annotations": {AUTOUPDATE: "true"}}
    if namespace:
        metadata["namespace"] = namespace
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata, **parts}


def _rule_documents(role_rules: Iterable[Rule]) -> list[Document]:
    return [msgspec.to_builtins(rule) for rule in role_rules]


def _ref(kind: str, name: str) -> Document:
    return {"apiGroup": GROUP, "kind": kind, "name": name}
