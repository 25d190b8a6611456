"""Judges settings that are meant for k3s, Traefik, MetalLB or another project that Steersman replaces."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from steersman.document import Document
from steersman.types import Namespace
from steersman_common import foreign
from steersman_control import admission
from steersman_control.admission import foreignsettings
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.result import HEALTHY, Health, Reason, wrong

# The kinds that the admission rules look up.
API_VERSIONS: Final = {
    "ClusterRole": "rbac.authorization.k8s.io/v1",
    "GatewayClass": f"{GROUP}/v1",
    "IngressClass": "networking.k8s.io/v1",
    "Namespace": "v1",
    "StorageClass": "storage.k8s.io/v1",
    "ValidatingWebhookConfiguration": "admissionregistration.k8s.io/v1",
}


def of_settings(document: Document, cluster: Cluster) -> Health:
    for finding in findings(document, cluster):
        if finding.effect in (foreign.CLOSED, foreign.BROKEN):
            return wrong(Reason.UNSUPPORTED, finding.problem)
    return HEALTHY


def findings(document: Document, cluster: Cluster) -> list[foreign.Finding]:
    return foreignsettings.findings(document, _admission_view(cluster))


def settings(cluster: Cluster) -> dict[str, str]:
    """Return the annotations of kube-system."""
    return foreignsettings.cluster_settings(_admission_view(cluster))


def is_assumed(cluster: Cluster) -> bool:
    """Whether the reader may not see the namespace kube-system, so that it is assumed to record no add-on."""
    objects = cluster.objects
    return objects.get(Namespace, "", "kube-system") is None and not objects.is_missing(Namespace, "", "kube-system")


def _admission_view(cluster: Cluster) -> admission.View:
    def find(kind: str, namespace: str, name: str) -> Document | None:
        return cluster.objects.get(f"{API_VERSIONS[kind]}/{kind}", namespace, name)

    def objects(kind: str, namespace: str) -> Sequence[Document]:
        return cluster.objects.list(f"{API_VERSIONS[kind]}/{kind}", namespace)

    return admission.View(find=find, objects=objects)
