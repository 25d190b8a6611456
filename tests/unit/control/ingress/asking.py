"""Sends requests through the proxies' configuration as a client would: by the model's own rules, without a proxy."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec
import yaml

from steersman.types.ingress import Ingress
from steersman.types.proxy import PathMatch, Port, Route, TextMatch
from steersman_control.ingress import ingresses, joining, rules


def ingress(text: str, name: str = "site", created: int = 0, **annotations: Any) -> Ingress:
    """An Ingress with this spec; annotations are ingress-nginx's, with _ for -."""
    metadata = {
        "name": name,
        "namespace": "default",
        "uid": name,
        "creationTimestamp": f"2026-01-01T00:00:{created:02}Z",
        "annotations": {
            f"nginx.ingress.kubernetes.io/{key.replace('_', '-')}": str(value) for key, value in annotations.items()
        },
    }
    return msgspec.convert({"metadata": metadata, "spec": yaml.safe_load(text)}, Ingress)


def rule(path: str, kind: str = "Prefix", service: str = "web", host: str = "") -> str:
    """The spec of an Ingress with one path."""
    backend = {"service": {"name": service, "port": {"number": 80}}}
    found = {"http": {"paths": [{"path": path, "pathType": kind, "backend": backend}]}} | (
        {"host": host} if host else {}
    )
    return yaml.safe_dump({"rules": [found]})


class Proxies:
    """What all proxies do for these Ingresses."""

    def __init__(self, *served: Ingress) -> None:
        self.translated = ingresses.translate_all(served)
        tables, self.ports = joining.join(self.translated)
        self.tables = {name: rules.table(members) for name, members in tables.items()}

    def port(self, number: int) -> Port:
        return next(port for port in self.ports if port.number == number)

    def ask(self, url: str, *, method: str = "GET", **headers: str) -> Route | None:
        """The route of a request: "https://a.example/path"."""
        scheme, _, rest = url.partition("://")
        host, slash, path = rest.partition("/")
        headers = {name.replace("_", "-"): value for name, value in headers.items()} | {
            ":authority": host,
            ":path": slash + path,
        }
        table = self.tables[ingresses.HTTPS if scheme == "https" else ingresses.HTTP]
        return choose(table, host, slash + path, method, headers)


def choose(
    table: Mapping[str, Iterable[Route]], host: str, path: str, method: str, headers: Mapping[str, str]
) -> Route | None:
    domain = next((name for name in rules.covering(host) if name in table), None)
    if domain:
        for route in table[domain]:
            match = route.match
            path_alone = path.partition("?")[0]
            fits = matches_path(match.path, path_alone) and match.method in ("", method)
            if fits and all(matches(one, headers.get(one.name)) != one.inverted for one in match.headers):
                return route
    return None


def matches_path(match: PathMatch, path: str) -> bool:
    if match.kind == "exact":
        return path == match.value
    if match.kind == "string":
        return path.startswith(match.value)
    if match.kind == "regex":
        return re.fullmatch(match.value, path, re.IGNORECASE if match.ignore_case else 0) is not None
    return match.value == "/" or path == match.value or path.startswith(f"{match.value}/")


def matches(match: TextMatch, value: str | None) -> bool:
    if value is None or match.kind == "present":
        return value is not None
    return re.fullmatch(match.value, value) is not None if match.kind == "regex" else value == match.value


def service_of(route: Route | None) -> str:
    """The name of the one Service that a route leads to; "": it leads nowhere."""
    return route.backends[0].service.partition("/")[2] if route is not None and route.backends else ""
