"""Checks of Ingresses and Gateway API routes that the previous release serves without one of their restrictions."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from steersman.types import ConfigMap, KubeObject
from steersman.types.ingress import Ingress
from steersman_common.components import detection, evidence, switches
from steersman_common.components.ingressclass import Rule, class_controllers
from steersman_common.text.shell import shell_command
from steersman_control.ingress import ingresses, joining, ledger, traefik
from steersman_control.ingress.claims import ROUTE, SHARE_WITH
from steersman_control.ingress.gateway import routes
from steersman_control.ingress.gateway.definitions import CONTROLLER, GROUP
from steersman_control.ingress.gateway.references import References
from steersman_control.ingress.gateway.views import GRPCRoute, GRPCRouteRule, HTTPRoute, HTTPRouteRule
from steersman_control.ingress.ingresses import TranslatedIngress
from steersman_control.ingress.nginx import globalsettings
from steersman_control.ingress.nginx.annotations import settings_of
from steersman_control.ingress.nginx.values import PREFIX, SETTINGS_KEY
from steersman_control.ingress.ownership import Ownership
from steersman_control.ingress.restrictions import guards
from steersman_installer.upgradecheck.state import Affected, Cluster, label

KINDS: Final = (
    "ingresses.networking.k8s.io",
    "ingressclasses.networking.k8s.io",
    f"httproutes.{GROUP}",
    f"grpcroutes.{GROUP}",
    "clusterroles.rbac.authorization.k8s.io",
    "clusterrolebindings.rbac.authorization.k8s.io",
    "customresourcedefinitions.apiextensions.k8s.io",
)
# The kinds that can show Traefik and its settings. `workloads.KINDS` lists the workloads.
EVIDENCE: Final = {
    "IngressClass": "ingressclasses",
    "ClusterRole": "clusterroles",
    "ClusterRoleBinding": "clusterrolebindings",
    evidence.DEFINITION: "customresourcedefinitions",
    "DaemonSet": "daemonsets",
    "Deployment": "deployments",
    "StatefulSet": "statefulsets",
    "Pod": "pods",
}
# The annotations that close an Ingress in the previous release too, if their value is unusable.
CLOSED_BEFORE: Final = re.compile(
    r"nginx\.ingress\.kubernetes\.io/(auth-(tls-.*|type|url|response-headers)|.*-snippet|satisfy|enable-.*|proxy-ssl-secret"
    r"|(allow|white|deny)list-source-range)"
    r"|traefik\..*|ingress\.kubernetes\.io/(auth-.*|whitelist-source-range|allowed-hosts|frontend-entry-points)"
)


def system_settings(cluster: Cluster) -> dict[str, str]:
    """Return the annotations of kube-system."""
    namespaces = cluster.views("namespaces", KubeObject)
    return next((item.metadata.annotations for item in namespaces if item.name == "kube-system"), {})


def command(template: str, kind: str, obj: KubeObject, *arguments: str) -> str:
    """Fill in a command whose first placeholder is an object."""
    return shell_command(template, f"{kind}/{obj.name}", *arguments, namespace=obj.namespace)


def _config_map(cluster: Cluster, key: str) -> dict[str, str]:
    return next((dict(item.data) for item in cluster.views("configmaps", ConfigMap) if item.key == key), {})


def _rule(cluster: Cluster) -> Rule:
    return Rule.of(class_controllers(cluster.all("ingressclasses")), system_settings(cluster))


def _unsupported_keys(cluster: Cluster) -> list[str]:
    data = _config_map(cluster, SETTINGS_KEY)
    return [
        key for key in data if settings_of(Ingress(), globalsettings.parse({key: data[key]}, lambda _: {})).route.status
    ]


def _served(cluster: Cluster) -> list[tuple[Ingress, TranslatedIngress]]:
    """Translate the served Ingresses, oldest first, as if the unsupported global settings were gone."""
    unsupported = _unsupported_keys(cluster)
    data = {key: value for key, value in _config_map(cluster, SETTINGS_KEY).items() if key not in unsupported}
    served = sorted(
        filter(_rule(cluster).serves, cluster.views("ingresses", Ingress)),
        key=lambda ingress: (ingress.metadata.creation_timestamp, ingress.key),
    )
    return list(zip(served, ingresses.translate_all(served, globalsettings.parse(data, lambda _: {})), strict=True))


def dropped_restrictions(cluster: Cluster) -> Iterator[Affected]:
    """Find the routes that would be closed, or served in another way, because of a restriction."""
    served = _served(cluster)
    for key in _unsupported_keys(cluster):
        patch = json.dumps({"data": {key: None}})
        remove = shell_command("steer patch configmap ingress-settings -n kube-system --type merge -p {}", patch)
        yield Affected(f"all Ingresses would return 503 for the global setting {key}: {remove}", breaks=True)
    for ingress, translation in served:
        yield from _unsupported_annotations(ingress)
        yield from _closed_paths(ingress, translation)
    yield from _passthroughs(served)
    for rule in joining.restricted_canaries([translation for _, translation in served]):
        assert rule.owner is not None
        problem = "would get no requests, because its main Ingress lacks its restrictions"
        yield _affected(rule.owner, problem, command("steer edit {}", "ingress", rule.owner))
    yield from _contested_paths(cluster, served)
    gateway_routes: list[HTTPRoute | GRPCRoute] = [
        *cluster.views("httproutes", HTTPRoute),
        *cluster.views("grpcroutes", GRPCRoute),
    ]
    for route in gateway_routes:
        if any(parent.get("controllerName") == CONTROLLER for parent in route.status.get("parents", ())):
            yield from _closed_rules(route)


def _affected(obj: KubeObject, problem: str, fix: str) -> Affected:
    return Affected(f"{label(obj.KIND, obj)} {problem}: {fix}", breaks=True)


def _is_closed(ingress: Ingress, annotations: dict[str, str]) -> bool:
    ingress = msgspec.structs.replace(
        ingress, metadata=msgspec.structs.replace(ingress.metadata, annotations=annotations)
    )
    return bool(traefik.read(ingress, settings_of(ingress), globalsettings.DEFAULT_SETTINGS)[1].route.status)


def _unsupported_annotations(ingress: Ingress) -> Iterator[Affected]:
    annotations = ingress.metadata.annotations
    if not _is_closed(ingress, annotations):
        return
    for key, value in annotations.items():
        has_type = key == f"{PREFIX}auth-secret" and annotations.get(f"{PREFIX}auth-type")
        is_unchanged = (
            has_type or f"nginx.{key}" in annotations or (CLOSED_BEFORE.fullmatch(key) and value.strip(", \n"))
        )
        if not is_unchanged and _is_closed(ingress, {key: value}):
            remove = command("steer annotate {} {}", "ingress", ingress, f"{key}-")
            yield _affected(ingress, f"would return 503, because {key} cannot be enforced", remove)


def _closed_paths(ingress: Ingress, translation: TranslatedIngress) -> Iterator[Affected]:
    closed = dict(translation.closed_paths)
    for rule_index, rule in enumerate(ingress.spec.rules):
        if rule.http is None:
            continue
        for index, path in enumerate(rule.http.paths):
            if prefix := closed.get(path.path):
                place = f"/spec/rules/{rule_index}/http/paths/{index}/path"
                patch = json.dumps([{"op": "replace", "path": place, "value": prefix.value}])
                problem = (
                    f"cannot serve {path.path}, and would return 503 below {prefix.value}. To restrict all of that"
                )
                yield _affected(
                    ingress, problem, command("steer patch {} --type json -p {}", "ingress", ingress, patch)
                )


def _passthroughs(served: list[tuple[Ingress, TranslatedIngress]]) -> Iterator[Affected]:
    terminated = joining.terminated_hosts([translation for _, translation in served])
    for ingress, translation in served:
        if any(host in terminated for host, _ in translation.passthroughs):
            annotations = f"{PREFIX}ssl-passthrough-", f"{PREFIX}backend-protocol=HTTPS"
            terminate = command("steer annotate {} {} {} --overwrite", "ingress", ingress, *annotations)
            problem = "would lose TLS passthrough, which bypasses a restriction. To serve the certificate of spec.tls"
            yield _affected(ingress, problem, terminate)


def _contested_paths(cluster: Cluster, served: list[tuple[Ingress, TranslatedIngress]]) -> Iterator[Affected]:
    stored = _config_map(cluster, f"{ledger.NAMESPACE}/{ledger.NAME}").get(ledger.KEY, "{}")
    claims = [claim for _, translation in served for claim in translation.claims]
    ownership = Ownership(claims, {}, json.loads(stored).get("seniority", {}))
    rules = [route.rule for _, translation in served for route in translation.routes]
    granted = [rule for rule in rules if ownership.serves(rule.claim)]
    for conflict in ownership.conflicts:
        refused = [rule for rule in rules if rule.claim is conflict.claim and conflict.claim.kind == ROUTE]
        if conflict.earlier is not None and next(guards(refused, granted), None):
            share = f"{SHARE_WITH}={conflict.claim.namespace}"
            allow = command("steer annotate {} {}", "ingress", conflict.earlier.source.obj, share)
            problem = f"would return 503 for {conflict.claim}, which another namespace contests. To allow that route"
            yield _affected(conflict.claim.source.obj, problem, allow)


def _closed_rules(route: HTTPRoute | GRPCRoute) -> Iterator[Affected]:
    kind = route.KIND.lower()
    rules: Sequence[HTTPRouteRule | GRPCRouteRule] = route.spec.rules
    removals = [
        {"op": "remove", "path": f"/spec/rules/{rule_index}/backendRefs/{ref_index}/filters/{index}"}
        for rule_index, rule in enumerate(rules)
        for ref_index, ref in enumerate(rule.backend_refs)
        for index, entry in enumerate(ref.filters)
        if entry.type in routes.skipped_filters(ref)
    ]
    if removals:
        remove = command("steer patch {} --type json -p {}", kind, route, json.dumps(removals[::-1]))
        yield _affected(route, "would return 500 for a filter on a backendRef. To serve it without", remove)
    if routes.translate(route, References(lambda _kind, _key: None, (), {})).closures:
        problem = "would return 500 for the fixed prefix of a regular expression that cannot be used"
        yield _affected(route, problem, command("steer edit {}", kind, route))


def ingresses_behind_traefik(cluster: Cluster) -> Iterator[Affected]:
    """Find the Ingresses that the built-in proxies serve without the middlewares on Traefik's entry points."""
    settings = system_settings(cluster)
    switch = switches.read(switches.INGRESS, settings)
    if switch.detection is None or switch.choice == switches.ENABLED:
        return
    found = evidence.find({**item, "kind": kind} for kind, plural in EVIDENCE.items() for item in cluster.all(plural))
    objects = {"IngressClass": cluster.all("ingressclasses"), "Ingress": cluster.all("ingresses")}
    closed = detection.update(settings, found, objects)[switches.INGRESS].closed
    for ingress in cluster.views("ingresses", Ingress):
        if switches.short_uid(ingress.uid) in closed:
            yield Affected(label("ingress", ingress), breaks=True)
