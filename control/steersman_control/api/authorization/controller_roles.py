"""The `system:controller:…` roles that Kubernetes gives its own controllers.

Each role is bound to the service account of the same name in `kube-system`. Steersman's controllers act as their member
and do not need these roles. They exist for third-party controllers, and for tools that inspect a controller's
permissions.

Source: plugin/pkg/auth/authorizer/rbac/bootstrappolicy, controller_policy.go, with the default feature gates.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman_common.wellknown import KUBELET_CLIENT_SIGNER
from steersman_control.api.authorization.notation import (
    APPS,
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
    STORAGE,
    rules,
)
from steersman_control.api.authorization.rules import Rule
from steersman_control.registry.kinds.rbac import GROUP

PREFIX: Final = "system:controller:"

_APPS: Final = "apps extensions"  # the current and former groups of Deployments, ReplicaSets and DaemonSets
_SLICES: Final = ("create delete get list update watch", "discovery.k8s.io", "endpointslices")
_POLICIES: Final = "admissionregistration.k8s.io"
_SIGNERS: Final = ("kube-apiserver-client", "kube-apiserver-client-kubelet", "kubelet-serving", "legacy-unknown")

CONTROLLER_ROLES: Final[Mapping[str, tuple[Rule, ...]]] = {
    "attachdetach-controller": rules(
        ("list watch", CORE, "persistentvolumeclaims persistentvolumes"),
        (READ, CORE, "nodes"),
        ("patch update", CORE, "nodes/status"),
        ("list watch", CORE, "pods"),
        EVENTS,
        ("create delete get list watch", STORAGE, "volumeattachments"),
        (READ, STORAGE, "csidrivers"),
        (READ, STORAGE, "csinodes"),
    ),
    "certificate-controller": rules(
        ("delete get list watch", CERTIFICATES, "certificatesigningrequests"),
        ("update", CERTIFICATES, "certificatesigningrequests/approval certificatesigningrequests/status"),
        ("approve", CERTIFICATES, "signers", KUBELET_CLIENT_SIGNER),
        ("sign", CERTIFICATES, "signers", " ".join(f"kubernetes.io/{signer}" for signer in _SIGNERS)),
        ("create", AUTHORIZATION, "subjectaccessreviews"),
        EVENTS,
    ),
    "clusterrole-aggregation-controller": rules(("escalate get list patch update watch", GROUP, "clusterroles")),
    "cronjob-controller": rules(
        ("get list update watch", BATCH, "cronjobs"),
        ("create delete get list patch update watch", BATCH, "jobs"),
        ("update", BATCH, "cronjobs/status"),
        ("update", BATCH, "cronjobs/finalizers"),
        ("delete list watch", CORE, "pods"),
        EVENTS,
    ),
    "daemon-set-controller": rules(
        (READ, _APPS, "daemonsets"),
        ("update", _APPS, "daemonsets/status"),
        ("update", _APPS, "daemonsets/finalizers"),
        ("list watch", CORE, "nodes"),
        ("create delete list patch watch", CORE, "pods"),
        ("create", CORE, "pods/binding"),
        ("create delete get list patch update watch", APPS, "controllerrevisions"),
        EVENTS,
    ),
    "deployment-controller": rules(
        ("get list update watch", _APPS, "deployments"),
        ("update", _APPS, "deployments/status"),
        ("update", _APPS, "deployments/finalizers"),
        ("create delete get list patch update watch", _APPS, "replicasets"),
        ("get list update watch", CORE, "pods"),
        EVENTS,
    ),
    "device-taint-eviction-controller": rules(
        ("delete get list watch", CORE, "pods"),
        ("patch update", CORE, "pods/status"),
        (READ, DEVICES, "resourceclaims"),
        (READ, DEVICES, "resourceslices"),
        (READ, DEVICES, "deviceclasses"),
        (READ, DEVICES, "devicetaintrules"),
        ("patch update", DEVICES, "devicetaintrules/status"),
        EVENTS,
    ),
    "disruption-controller": rules(
        (READ, _APPS, "deployments"),
        (READ, _APPS, "replicasets"),
        (READ, CORE, "replicationcontrollers"),
        (READ, "policy", "poddisruptionbudgets"),
        (READ, APPS, "statefulsets"),
        ("update", "policy", "poddisruptionbudgets/status"),
        ("patch update", CORE, "pods/status"),
        ("get", "*", "*/scale"),
        EVENTS,
    ),
    "endpoint-controller": rules(
        (READ, CORE, "pods services"),
        ("create delete get list update watch", CORE, "endpoints"),
        ("create", CORE, "endpoints/restricted"),
        EVENTS,
    ),
    "endpointslice-controller": rules(
        (READ, CORE, "nodes pods services"),
        ("update", CORE, "services/finalizers"),
        _SLICES,
        EVENTS,
    ),
    "endpointslicemirroring-controller": rules(
        (READ, CORE, "endpoints services"),
        ("update", CORE, "services/finalizers"),
        ("update", CORE, "endpoints/finalizers"),
        _SLICES,
        EVENTS,
    ),
    "ephemeral-volume-controller": rules(
        (READ, CORE, "pods"),
        ("update", CORE, "pods/finalizers"),
        ("create get list watch", CORE, "persistentvolumeclaims"),
        EVENTS,
    ),
    "expand-controller": rules(
        (READ_UPDATE, CORE, "persistentvolumes"),
        ("patch update", CORE, "persistentvolumeclaims/status"),
        (READ, CORE, "persistentvolumeclaims"),
        EVENTS,
    ),
    "generic-garbage-collector": rules(("delete get list patch update watch", "*", "*"), EVENTS),
    "horizontal-pod-autoscaler": rules(
        (READ, "autoscaling", "horizontalpodautoscalers"),
        ("update", "autoscaling", "horizontalpodautoscalers/status"),
        ("get update", "*", "*/scale"),
        ("list watch", CORE, "pods"),
        ("list watch", "metrics.k8s.io", "pods"),
        (READ, "custom.metrics.k8s.io", "*"),
        (READ, "external.metrics.k8s.io", "*"),
        EVENTS,
    ),
    "job-controller": rules(
        (READ_UPDATE, BATCH, "jobs"),
        ("update", BATCH, "jobs/status"),
        ("update", BATCH, "jobs/finalizers"),
        ("create delete list patch watch", CORE, "pods"),
        EVENTS,
    ),
    "kube-apiserver-serving-clustertrustbundle-publisher": rules(
        ("attest", CERTIFICATES, "signers", "kubernetes.io/kube-apiserver-serving"),
        ("create delete list update watch", CERTIFICATES, "clustertrustbundles"),
        EVENTS,
    ),
    "legacy-service-account-token-cleaner": rules(
        ("get", CORE, "configmaps", "kube-apiserver-legacy-service-account-token-tracking"),
        ("delete patch", CORE, "secrets"),
    ),
    "namespace-controller": rules(
        ("delete get list watch", CORE, "namespaces"),
        ("update", CORE, "namespaces/finalize namespaces/status"),
        ("delete deletecollection get list watch", "*", "*"),
    ),
    "node-controller": rules(
        ("delete get list patch update watch", CORE, "nodes"),
        (READ, LEASES, "leases"),
        ("patch update", CORE, "nodes/status"),
        ("patch update", CORE, "pods/status"),
        ("delete get list watch", CORE, "pods"),
        EVENTS,
    ),
    "persistent-volume-binder": rules(
        ("create delete get list update watch", CORE, "persistentvolumes"),
        ("update", CORE, "persistentvolumes/status"),
        ("get list update watch", CORE, "persistentvolumeclaims"),
        ("update", CORE, "persistentvolumeclaims/status"),
        ("create delete get list watch", CORE, "pods"),
        (READ, STORAGE, "storageclasses"),
        ("list watch", CORE, "nodes"),
        EVENTS,
        ("watch", CORE, "events"),
    ),
    "pod-garbage-collector": rules(
        ("delete list watch", CORE, "pods"),
        (READ, CORE, "nodes"),
        ("patch", CORE, "pods/status"),
    ),
    "podcertificaterequestcleaner": rules(("delete get list watch", CERTIFICATES, "podcertificaterequests")),
    "pv-protection-controller": rules(("get list update watch", CORE, "persistentvolumes"), EVENTS),
    "pvc-protection-controller": rules(
        ("get list update watch", CORE, "persistentvolumeclaims"),
        ("update", CORE, "persistentvolumeclaims/status"),
        (READ, CORE, "pods"),
        EVENTS,
    ),
    "replicaset-controller": rules(
        ("get list update watch", _APPS, "replicasets"),
        ("update", _APPS, "replicasets/status"),
        ("update", _APPS, "replicasets/finalizers"),
        ("create delete list patch watch", CORE, "pods"),
        EVENTS,
    ),
    "replication-controller": rules(
        ("get list update watch", CORE, "replicationcontrollers"),
        ("update", CORE, "replicationcontrollers/status"),
        ("update", CORE, "replicationcontrollers/finalizers"),
        ("create delete list patch watch", CORE, "pods"),
        EVENTS,
    ),
    "resource-claim-controller": rules(
        (READ, CORE, "pods"),
        ("update", CORE, "pods/finalizers"),
        ("create delete get list watch", DEVICES, "resourceclaims"),
        ("patch update", DEVICES, "resourceclaims resourceclaims/binding resourceclaims/status"),
        ("patch update", CORE, "pods/status"),
        EVENTS,
    ),
    "resourcequota-controller": rules(("list watch", "*", "*"), ("update", CORE, "resourcequotas/status"), EVENTS),
    "root-ca-cert-publisher": rules(("create update", CORE, "configmaps"), EVENTS),
    "route-controller": rules(("list watch", CORE, "nodes"), ("patch", CORE, "nodes/status"), EVENTS),
    "selinux-warning-controller": rules(
        EVENTS,
        (READ, CORE, "persistentvolumes"),
        (READ, CORE, "persistentvolumeclaims"),
        (READ, CORE, "pods"),
        (READ, STORAGE, "csidrivers"),
    ),
    "service-account-controller": rules(("create", CORE, "serviceaccounts"), EVENTS),
    "service-cidrs-controller": rules(
        (READ_UPDATE, NETWORKING, "servicecidrs"),
        ("patch update", NETWORKING, "servicecidrs/finalizers"),
        ("patch update", NETWORKING, "servicecidrs/status"),
        (READ, NETWORKING, "ipaddresses"),
        EVENTS,
    ),
    "service-controller": rules(
        (READ, CORE, "services"),
        ("patch update", CORE, "services/status"),
        ("list watch", CORE, "nodes"),
        EVENTS,
    ),
    "statefulset-controller": rules(
        ("list watch", CORE, "pods"),
        (READ, APPS, "statefulsets"),
        ("update", APPS, "statefulsets/status"),
        ("update", APPS, "statefulsets/finalizers"),
        ("create delete get patch update", CORE, "pods"),
        ("create delete get list patch update watch", APPS, "controllerrevisions"),
        ("create get list watch", CORE, "persistentvolumeclaims"),
        ("delete update", CORE, "persistentvolumeclaims"),
        ("update", CORE, "pods/finalizers"),
        EVENTS,
    ),
    "storage-version-migrator-controller": rules(
        ("list patch", "*", "*"),
        ("get", "apiextensions.k8s.io", "customresourcedefinitions"),
        ("patch", "apiextensions.k8s.io", "customresourcedefinitions/status"),
        ("update", "storagemigration.k8s.io", "storageversionmigrations/status"),
    ),
    "ttl-after-finished-controller": rules(("delete get list watch", BATCH, "jobs"), EVENTS),
    "ttl-controller": rules(("list patch update watch", CORE, "nodes"), EVENTS),
    "validatingadmissionpolicy-status-controller": rules(
        (READ, _POLICIES, "validatingadmissionpolicies"),
        ("get patch update", _POLICIES, "validatingadmissionpolicies/status"),
        EVENTS,
    ),
    "volumeattributesclass-protection-controller": rules(
        (READ, CORE, "persistentvolumeclaims"),
        (READ, CORE, "persistentvolumes"),
        ("get list update watch", STORAGE, "volumeattributesclasses"),
        EVENTS,
    ),
}
