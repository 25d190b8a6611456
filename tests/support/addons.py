"""The objects by which Traefik, MetalLB and kube-vip are recognized, and the objects that they compete for."""

from __future__ import annotations

from steersman_common.components.ingressclass import DEFAULT
from steersman_common.foreign.values import METALLB_WEBHOOK, TRAEFIK_CONTROLLER
from steersman_common.wellknown import CLASS_ANNOTATION

RBAC = "rbac.authorization.k8s.io/v1"
NETWORKING = "networking.k8s.io/v1"


def traefik_class(*, default=True):
    metadata = {"name": "traefik", "annotations": {DEFAULT: str(default).lower()}}
    spec = {"controller": TRAEFIK_CONTROLLER}
    return {"apiVersion": NETWORKING, "kind": "IngressClass", "metadata": metadata, "spec": spec}


def cluster_role(name="traefik", resource="ingresses", verbs=("get", "list", "watch")):
    rules = [{"apiGroups": ["networking.k8s.io"], "resources": [resource], "verbs": list(verbs)}]
    return {"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {"name": name}, "rules": rules}


def cluster_role_binding(name, namespace):
    return {
        "apiVersion": RBAC,
        "kind": "ClusterRoleBinding",
        "metadata": {"name": name},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name},
        "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": namespace}],
    }


def traefik_definition():
    version = {"name": "v1alpha1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"kind": "Middleware", "plural": "middlewares"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "middlewares.traefik.io"},
        "spec": {"group": "traefik.io", "scope": "Namespaced", "names": names, "versions": [version]},
    }


def metallb_webhook():
    metadata = {"name": METALLB_WEBHOOK}
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": metadata,
    }


def daemon_set(image, namespace="default", **container):
    labels = {"app": "add-on"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": image, **container}]}}
    return {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": "add-on", "namespace": namespace},
        "spec": {"selector": {"matchLabels": labels}, "template": template},
    }


def traefik_with_login(namespace="kube-system"):
    return daemon_set("traefik:v3", namespace, args=["--entryPoints.web.http.middlewares=login@file"])


def kube_vip(namespace="kube-system", svc_enable="true"):
    env = [{"name": "svc_enable", "value": svc_enable}]
    return daemon_set("ghcr.io/kube-vip/kube-vip:v1.0.0", namespace, env=env)


def kube_vip_with(*args, **variables):
    env = [{"name": name, "value": value} for name, value in variables.items()]
    return daemon_set("ghcr.io/kube-vip/kube-vip:v1.2.3", "kube-system", args=["manager", *args], env=env)


def ingress(name, class_name="", *, annotated="", namespace="default", annotations=None):
    """`annotated` names the class in the old annotation."""
    annotations = (annotations or {}) | ({CLASS_ANNOTATION: annotated} if annotated else {})
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "app", "port": {"number": 8080}}}}
    spec = {"rules": [{"host": f"{name}.test", "http": {"paths": [path]}}]}
    return {
        "apiVersion": NETWORKING,
        "kind": "Ingress",
        "metadata": {"name": name, "namespace": namespace, "annotations": annotations},
        "spec": spec | ({"ingressClassName": class_name} if class_name else {}),
    }


def load_balancer(name, port, **spec):
    spec = {"type": "LoadBalancer", "ports": [{"port": port}], **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default"}, "spec": spec}
