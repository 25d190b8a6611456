"""Derives a controller's permissions and Deployment from its settings."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from steersman.controller._definition import Controller
from steersman.controller._election import empty_lease
from steersman.controller._settings import Kind, Settings
from steersman.controller._watches import type_name
from steersman.document import Document
from steersman.sync import Client

RBAC: Final = "rbac.authorization.k8s.io"
METRICS_PORT_VARIABLE: Final = "STEERSMAN_METRICS_PORT"
METRICS_PORT: Final = 8080
NOBODY: Final = 65534


def manifests(
    *controllers: Controller[Any], image: str, namespace: str, client: Client | None = None
) -> list[dict[str, Any]]:
    """Return the objects that run controllers in a cluster: a ServiceAccount, its roles, Leases, and a Deployment.

    The roles cover only the kinds that the controllers declare. The Deployment comes last, and is named after the first
    controller. CustomResourceDefinitions are not included.

    The roles grant `watch` and `patch` on the reconciled kind, and `patch` on its status. The kinds in `owns` get `watch`,
    `create`, `patch` and `delete`, and those in `reads` get `watch`. A controller may also record events and renew its
    Lease. If it has a `namespace`, namespaced kinds are granted only there.

    Args:
        controllers: The controllers that the image runs.
        image: An image whose default command calls `run`.
        namespace: An existing namespace for the Deployment and the ServiceAccount.
        client: Looks up the plurals for the roles in the cluster. Without it, and for a kind that is not defined yet,
            the plural is that of the class's `crd()`.
    """
    plurals = {f"{info.api_version}/{info.kind}": info.plural for info in client.kinds()} if client else {}
    all_settings = settings_of(controllers)
    name = all_settings[0].object_name
    documents = [_object("v1", "ServiceAccount", namespace, name)]
    rules: dict[str, list[Document]] = {}
    for settings in all_settings:
        # The Lease is created here, because RBAC cannot limit the verb `create` to one name.
        documents.append(empty_lease(settings.lease_namespace, settings.object_name))
        for scope, rule in _rules(settings, plurals):
            rules.setdefault(scope, []).append(rule)
    for scope, scope_rules in rules.items():
        kind, role = "Role" if scope else "ClusterRole", f"{namespace}:{name}"
        reference = {"apiGroup": RBAC, "kind": kind, "name": role}
        account = {"kind": "ServiceAccount", "namespace": namespace, "name": name}
        documents.append(_object(f"{RBAC}/v1", kind, scope, role, rules=scope_rules))
        documents.append(_object(f"{RBAC}/v1", f"{kind}Binding", scope, role, roleRef=reference, subjects=[account]))
    return [*documents, _deployment(namespace, name, image)]


def settings_of(controllers: Sequence[Controller[Any]]) -> list[Settings]:
    """Return the settings of controllers that are to run together."""
    if not controllers or not all(isinstance(controller, Controller) for controller in controllers):
        raise TypeError("pass at least one function that is decorated with @controller(name, kind)")
    all_settings = [controller._settings for controller in controllers]
    if len({(settings.name, settings.lease_namespace) for settings in all_settings}) < len(all_settings):
        raise ValueError("two controllers have the same name, so only one of them would run")
    return all_settings


def _rules(settings: Settings, plurals: Mapping[str, str]) -> Iterator[tuple[str, Document]]:
    """Yield each RBAC rule with its namespace, which is empty for a cluster-wide rule."""

    def rule(kind: Kind, verbs: list[str], subresource: str = "") -> tuple[str, Document]:
        group, scope = kind.API_VERSION.rpartition("/")[0], settings.namespace if kind.NAMESPACED else ""
        plural = plurals.get(type_name(kind), kind.PLURAL)
        return scope, {"apiGroups": [group], "resources": [plural + subresource], "verbs": verbs}

    yield rule(settings.kind, ["watch", "patch"])
    yield rule(settings.kind, ["patch"], "/status")
    for kind in settings.owns:
        yield rule(kind, ["watch", "create", "patch", "delete"])
    for kind in settings.reads:
        yield rule(kind, ["watch"])
    for target, verbs in settings.permissions.items():
        yield rule(target[0], list(verbs), f"/{target[1]}") if isinstance(target, tuple) else rule(target, list(verbs))
    event_scope = settings.namespace if settings.kind.NAMESPACED else "default"
    yield event_scope, {"apiGroups": [""], "resources": ["events"], "verbs": ["create", "patch"]}
    lease = {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "resourceNames": [settings.object_name]}
    yield settings.lease_namespace, {**lease, "verbs": ["get", "update"]}


def _deployment(namespace: str, name: str, image: str) -> Document:
    """Return a Deployment that meets the restricted Pod Security Standard."""
    container = {
        "name": "controller",
        "image": image,
        "env": [{"name": METRICS_PORT_VARIABLE, "value": str(METRICS_PORT)}],
        "ports": [{"name": "metrics", "containerPort": METRICS_PORT}],
        "readinessProbe": {"tcpSocket": {"port": "metrics"}},
        "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}},
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    security = {"runAsNonRoot": True, "runAsUser": NOBODY, "seccompProfile": {"type": "RuntimeDefault"}}
    annotations = {"prometheus.io/scrape": "true", "prometheus.io/port": str(METRICS_PORT)}
    template = {
        "metadata": {"labels": {"app": name}, "annotations": annotations},
        "spec": {"serviceAccountName": name, "securityContext": security, "containers": [container]},
    }
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    return _object("apps/v1", "Deployment", namespace, name, spec=spec)


def _object(api_version: str, kind: str, namespace: str, name: str, **fields: Any) -> Document:
    metadata = {"name": name, "namespace": namespace} if namespace else {"name": name}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}
