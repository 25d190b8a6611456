"""Finds how Ingresses would behave differently after a move from ingress-nginx or Traefik to Steersman. Pure.

docs/reference/ingress-nginx.md lists all differences. This module reports those that the given objects can run into.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from steersman.types import ConfigMap, KubeObject
from steersman.types.ingress import Ingress
from steersman_common.checks.ingress import BROKEN, DIFFERENT, IGNORED, Difference, from_finding
from steersman_common.components.ingressclass import ADOPTED, class_of
from steersman_common.foreign.values import TRAEFIK_CLASS
from steersman_control.ingress import ingresses, joining
from steersman_control.ingress.nginx import globalsettings
from steersman_control.ingress.nginx.annotations import IDLE_S, SNIPPETS, Settings, settings_of
from steersman_control.ingress.nginx.globalsettings import GlobalSettings
from steersman_control.ingress.nginx.values import PREFIX, SETTINGS_KEY, Annotations
from steersman_control.ingress.ownership import Ownership
from steersman_control.ingress.restrictions import REJECTED

SUBJECT: Final = re.compile(rf"({re.escape(PREFIX)}[-\w]+)|, key ([-.\w]+)|path '([^']*)' is ignored")
# Annotations that work, with a difference.
CAVEATS: Final = {
    "affinity": "existing sessions are assigned to a pod anew, and a session moves when its pod refuses connections",
    "canary": "a canary without ready pods returns 503 for its share, instead of leaving it to the main Ingress",
    "limit-connections": "each node counts for itself, as each replica of ingress-nginx does",
    "limit-rpm": "each node counts each path for itself, and starts again when any Ingress changes",
    "limit-rps": "each node counts each path for itself, and starts again when any Ingress changes",
    "rewrite-target": "the rewritten path keeps %2F and repeated slashes, which nginx decodes and merges",
    "upstream-hash-by": "keys are assigned to pods anew",
}


def served_by_nginx(ingress: Ingress, nginx_classes: Collection[str]) -> bool:
    """Return whether an Ingress has no class, a usual class of ingress-nginx or Traefik, or one of `nginx_classes`."""
    return class_of(ingress) in {"", TRAEFIK_CLASS, *ADOPTED, *nginx_classes}


def differences(
    served: Sequence[Ingress], nginx_config: ConfigMap | None, config_maps: globalsettings.ConfigMapData
) -> list[Difference]:
    """Return all differences, assuming that `nginx_config` is copied to the global settings."""
    data = nginx_config.data if nginx_config is not None else {}
    cluster = globalsettings.parse(data, config_maps)
    global_problems = (*cluster.problems, *settings_of(Ingress(), cluster).problems)
    findings = [_from_problem(nginx_config, problem, broken=cluster.refused) for problem in global_problems]
    served = sorted(served, key=lambda ingress: (ingress.metadata.creation_timestamp, ingress.key))
    translations = ingresses.translate_all(served, cluster)
    for ingress, translation in zip(served, translations, strict=True):
        problems = (
            problem for problem in (*translation.problems, *translation.ignored) if problem not in global_problems
        )
        findings += [_from_problem(ingress, problem) for problem in problems]
        findings += [from_finding(ingress, finding) for finding in translation.foreign]
        if class_of(ingress) != TRAEFIK_CLASS:
            findings += _caveats(ingress, settings_of(ingress, cluster))
    findings += [_from_problem(obj, problem) for obj, problem in joining.overridden(translations)]
    ownership = Ownership([claim for translation in translations for claim in translation.claims], {}, {})
    for conflict in ownership.conflicts:
        findings.append(Difference(conflict.claim.source.obj, BROKEN, "", conflict.for_claimant()))
    of_nginx = [ingress for ingress in served if class_of(ingress) != TRAEFIK_CLASS]
    return [*findings, *_general(of_nginx, data, cluster)]


def _from_problem(obj: KubeObject | None, problem: str, *, broken: bool = False) -> Difference:
    subject = SUBJECT.search(problem)
    key = next(filter(None, subject.groups()), "") if subject else ""
    broken = (broken and "rejected" in problem) or key.removeprefix(PREFIX) in SNIPPETS
    broken |= REJECTED in problem or not problem.startswith(("annotation ", "ConfigMap "))
    return Difference(obj, BROKEN if broken else IGNORED, key, problem.replace(f"ConfigMap {SETTINGS_KEY}, ", ""))


def _caveats(ingress: Ingress, settings: Settings) -> Iterator[Difference]:
    reader = Annotations(ingress.metadata.annotations)
    notes = {name: text for name, text in CAVEATS.items() if reader.raw(name).lower() not in ("", "false")}
    if reader.has("x-forwarded-prefix") and not settings.rewrite_target:
        notes["x-forwarded-prefix"] = "the header is sent, although there is no rewrite-target"
    if settings.backend.tls is not None and not settings.backend.tls.hostname:
        notes["backend-protocol"] = (
            "the proxy sends SERVICE.NAMESPACE.svc as the TLS server name, where nginx sends none"
        )
    for name, text in notes.items():
        yield Difference(ingress, DIFFERENT, PREFIX + name, f"annotation {PREFIX}{name}: {text}")
    for rule in ingress.spec.rules:
        paths = rule.http.paths if rule.http is not None else ()
        if paths and not rule.host:
            yield Difference(ingress, DIFFERENT, "", "a rule without a host also serves its namespace's named hosts")
        if not settings.regex and not settings.rewrite_target:
            for path in paths:
                if path.path.endswith("/") and path.path != "/" and path.path_type != "Exact":
                    message = f"{path.path.rstrip('/')} is served instead of being redirected to {path.path}"
                    yield Difference(ingress, DIFFERENT, path.path, message)


def _general(served: Sequence[Ingress], data: Mapping[str, str], cluster: GlobalSettings) -> Iterator[Difference]:
    """Yield the defaults that differ from ingress-nginx's, each with the setting that restores it."""

    def uses_default(name: str) -> bool:
        return name not in data and any(PREFIX + name not in ingress.metadata.annotations for ingress in served)

    defaults = {
        "proxy-body-size": ("1m", "request bodies have no size limit"),
        "proxy-read-timeout": ("60", f"idle requests and WebSockets are closed after {IDLE_S:.0f} seconds"),
        "enable-underscores-in-headers": ("false", "an application's own request headers with an underscore reach it"),
    }
    if not all(map(cluster.hsts_for, served)):
        defaults["hsts"] = "true", "only Ingresses of the class nginx send Strict-Transport-Security"
    for name, (value, effect) in defaults.items():
        if uses_default(name):
            remedy = f'for the default of ingress-nginx, set {name}: "{value}" in the ConfigMap {SETTINGS_KEY}'
            yield Difference(None, DIFFERENT, name, f"{effect}: {remedy}")
