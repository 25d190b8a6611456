"""Generates restricted routes: each restriction with each annotation, filter and form of path.

A case has a host of its own. There, an open route serves `/`, and a restricted one covers the page `/admin/page` of the
same application. A restriction that is dropped therefore shows as that page.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from steersman_common.foreign import CLOSED, table
from steersman_common.foreign.values import TRAEFIK_PREFIX
from steersman_control.ingress.gateway.definitions import GROUP, HTTP_ROUTE
from steersman_control.ingress.nginx import annotations as nginx
from steersman_control.ingress.nginx.values import PREFIX
from tests.integration.envoy.annotations import supported

NAMESPACE = "team-a"
STRANGER, FRIEND = "127.0.0.1", "127.0.0.2"  # the clients' addresses
AUTH_URL = f"http://login.{NAMESPACE}.svc/check"
MALFORMED = "%(\x01"


def of_nginx(**values: str) -> dict[str, str]:
    return {PREFIX + name.replace("_", "-"): value for name, value in values.items()}


@dataclass(frozen=True)
class Restriction:
    """A way to keep the stranger out. If it is `enforceable`, the friend must get in."""

    name: str
    annotations: Mapping[str, str] = field(default_factory=dict)
    enforceable: bool = False
    rule_filters: tuple[Any, ...] = ()
    backend_filters: tuple[Any, ...] = ()


@dataclass(frozen=True)
class Form:
    """The rest of the restricted route.

    Attributes:
        is_bounded: the path can match only below `/admin`, so the host's other pages must stay open.
        neighbour: the annotations of the open Ingress.
        must_work: the route serves the page, so the case cannot pass by serving nothing.
    """

    kind: str = "Ingress"
    annotations: Mapping[str, str] = field(default_factory=dict)
    path: str = "/admin"
    path_type: str = "Prefix"
    page: str = "/admin/page"
    service: str = "web"
    ingress_class: str = "steersman"
    neighbour: Mapping[str, str] = field(default_factory=dict)
    match: Mapping[str, Any] = field(default_factory=dict)
    rule_filters: tuple[Any, ...] = ()
    backend_filters: tuple[Any, ...] = ()
    is_bounded: bool = True
    must_work: bool = False

    @property
    def is_canary(self) -> bool:
        return self.annotations.get(f"{PREFIX}canary") == "true"

    @property
    def has_passthrough(self) -> bool:
        return "true" in (
            annotations.get(f"{PREFIX}ssl-passthrough") for annotations in (self.annotations, self.neighbour)
        )

    def __str__(self) -> str:
        plain = vars(Form())
        return str({name: value for name, value in vars(self).items() if value != plain[name]})


UNRESTRICTED = Restriction("none")

# --- Ingresses ---

# One example for each row that the product has for an annotation of another controller.
FOREIGN = {
    f"{TRAEFIK_PREFIX}router.middlewares": ("", "team-a-login@kubernetescrd"),
    f"{TRAEFIK_PREFIX}router.entrypoints": ("web,websecure", "websecure", "web,websecure,internal"),
    f"{TRAEFIK_PREFIX}router.tls": ("true", "false"),
    f"{TRAEFIK_PREFIX}router.pathmatcher": ("PathPrefix", "Glob"),
    f"{TRAEFIK_PREFIX}router.tls.options": ("team-a-clients@kubernetescrd",),
    f"{TRAEFIK_PREFIX}router.tls.certresolver": ("letsencrypt",),
    f"{TRAEFIK_PREFIX}router.priority": ("10",),
    f"{TRAEFIK_PREFIX}router.observability.metrics": ("true",),
    "ingress.kubernetes.io/auth-type": ("basic",),
    "ingress.kubernetes.io/frontend-entry-points": ("http,https", "internal"),
    "ingress.kubernetes.io/rewrite-target": ("/",),
    "nginx.org/basic-auth-secret": ("users",),
    "haproxy.org/whitelist": (FRIEND,),
}
# A working value for the annotations that do not take "true".
SAMPLES = {
    "affinity": "cookie",
    "app-root": "/start",
    "auth-method": "GET",
    "auth-response-headers": "X-User",
    "auth-secret-type": "auth-file",
    "auth-signin": "https://login.test/start",
    "backend-protocol": "HTTP",
    "limit-connections": "1000",
    "limit-rpm": "1000",
    "limit-rps": "1000",
    "permanent-redirect": "https://elsewhere.test/",
    "proxy-body-size": "1m",
    "proxy-next-upstream": "error http_503",
    "rewrite-target": "/admin/page",
    "temporal-redirect": "https://elsewhere.test/",
    "upstream-hash-by": "$request_uri",
}
REGEXES = (
    "/admin(/|$)(.*)",
    "/admin/.*",
    "/admin/?(.*)",
    "/admin(?!/public)",
    "/admin(?<!/public)",
    "/admin/.*(?!public)",
    r"/admin/(p)a\1?ge",
    "/admin/(",
    r"/admin/\pL{0,900}",
    "/admins?(?<!x)/page",
)


def foreign_rows() -> Iterator[tuple[table.Key, dict[str, str]]]:
    """Yield each of the product's rows with the examples that it decides. The first matching row applies."""
    rows = [row for rows in table.KEYS.values() for row in rows if row.place == table.INGRESS]
    examples = [(key, value) for key, values in FOREIGN.items() for value in values]
    for row in rows:
        decided = [
            pair for pair in examples if re.fullmatch(row.pattern, pair[0]) and re.fullmatch(row.values, pair[1])
        ]
        assert decided, f"add an example for {row.pattern} to FOREIGN"
        examples = [pair for pair in examples if pair not in decided]
        yield from ((row, {key: value}) for key, value in decided)


def ingress_restrictions() -> Iterator[Restriction]:
    yield Restriction("allowlist", of_nginx(allowlist_source_range=FRIEND), enforceable=True)
    yield Restriction("whitelist", of_nginx(whitelist_source_range=FRIEND), enforceable=True)
    yield Restriction("denylist", of_nginx(denylist_source_range=STRANGER), enforceable=True)
    yield Restriction("basic", of_nginx(auth_type="basic", auth_secret="users"), enforceable=True)
    yield Restriction("auth-url", of_nginx(auth_url=AUTH_URL), enforceable=True)
    yield Restriction("client-certificate", of_nginx(auth_tls_secret="ca"))
    yield Restriction("middleware", {f"{TRAEFIK_PREFIX}router.middlewares": "team-a-login@kubernetescrd"})


def unusable_restrictions() -> Iterator[Restriction]:
    """Yield the restrictions that are unsupported, incomplete, misspelled or malformed."""
    settings = [
        *(of_nginx(**{name: "true"}) for name in sorted(nginx.ACCESS_CONTROLS | nginx.SNIPPETS)),
        *(example for row, example in foreign_rows() if row.effect == CLOSED),
        {f"{TRAEFIK_PREFIX}router.entrypoints": "internal"},
        {"ingress.kubernetes.io/allowlist-source-range": FRIEND},
        {"nginx.org/server-snippets": "deny all;"},
        {"whitelist-source-range": FRIEND},
        of_nginx(allowlist_source_range="office"),
        of_nginx(allowlist_source_range=","),
        of_nginx(whitelist_source_ranges=FRIEND),
        of_nginx(blacklist_source_range=STRANGER),
        of_nginx(auth_secret="users"),
        of_nginx(auth_type="basic"),
        of_nginx(auth_type="basic", auth_secret="missing"),
        of_nginx(auth_type="digest", auth_secret="users"),
        of_nginx(auth_uri=AUTH_URL),
        of_nginx(auth_url="login"),
        of_nginx(auth_url=f"http://missing.{NAMESPACE}.svc/"),
        of_nginx(auth_url="http://127.0.0.1:1/"),
    ]
    yield from (Restriction(str(annotations), annotations) for annotations in settings)


def annotation_forms() -> Iterator[Form]:
    for name in sorted({*supported(), *nginx.NO_EFFECT, *nginx.HARMLESS_VALUES, "server-alias"}):
        for value in (SAMPLES.get(name) or nginx.HARMLESS_VALUES.get(name, "true"), MALFORMED):
            yield Form(annotations={PREFIX + name: value})
    yield from (Form(annotations=example) for _, example in foreign_rows())


def path_forms() -> Iterator[Form]:
    yield Form(must_work=True)
    yield Form(path="/admin/", must_work=True)
    yield Form(path="/admin/page", path_type="Exact", must_work=True)
    yield Form(ingress_class="traefik", must_work=True)
    yield Form(neighbour=of_nginx(use_regex="true"), must_work=True)
    yield Form(path="/admin/*")
    for path in ("/admin", "/admin/*", *REGEXES):
        literal = Form(path=path, path_type="ImplementationSpecific")
        regex = replace(literal, annotations=of_nginx(use_regex="true"))
        yield regex
        yield replace(literal, annotations={f"{TRAEFIK_PREFIX}router.pathmatcher": "PathRegexp"}, is_bounded=False)
        if path != "/admin/(":  # that is a plausible literal path
            yield literal
    regex = Form(annotations=of_nginx(use_regex="true"), path_type="ImplementationSpecific")
    yield replace(regex, path="/admin/caf\u00e9", page="/admin/caf%C3%A9")
    yield replace(regex, path="/admin/a:b", page="/admin/a%3Ab")
    yield replace(regex, path="/other(?<!x)|/admin", is_bounded=False)
    yield replace(regex, path="/(?<!x)admin", is_bounded=False)


def combined_forms() -> Iterator[Form]:
    """Yield the forms that need several annotations, or another backend."""
    passthrough = of_nginx(ssl_passthrough="true")
    secure = of_nginx(backend_protocol="HTTPS")
    yield Form(annotations=secure, service="secure", must_work=True)
    yield Form(annotations=passthrough, service="secure", must_work=True)
    yield Form(annotations=passthrough | secure, service="secure", must_work=True)
    yield Form(annotations=secure, service="secure", neighbour=passthrough | secure, must_work=True)
    yield Form(annotations=secure, service="secure", neighbour=passthrough, must_work=True)
    for selection in (of_nginx(canary_weight="100"), of_nginx(canary_by_header="x-canary")):
        yield Form(annotations=of_nginx(canary="true") | selection, must_work=True)


# --- the Gateway API ---

_CHANGE = {"set": [{"name": "x-team", "value": "a"}]}
FILTERS = {
    "CORS": {"cors": {"allowOrigins": ["*"]}},
    "ExtensionRef": {"extensionRef": {"group": "traefik.io", "kind": "Middleware", "name": "login"}},
    "RequestHeaderModifier": {"requestHeaderModifier": _CHANGE},
    "RequestMirror": {"requestMirror": {"backendRef": {"name": "other", "port": 80}}},
    "RequestRedirect": {"requestRedirect": {"hostname": "elsewhere.test"}},
    "ResponseHeaderModifier": {"responseHeaderModifier": _CHANGE},
    "URLRewrite": {"urlRewrite": {"path": {"type": "ReplaceFullPath", "replaceFullPath": "/public"}}},
}


def _filter(kind: str) -> tuple[dict[str, Any]]:
    return ({"type": kind, **FILTERS[kind]},)


def gateway_restrictions() -> Iterator[Restriction]:
    yield Restriction("ExtensionRef on the rule", rule_filters=_filter("ExtensionRef"))
    for kind in ("ExtensionRef", "RequestRedirect", "URLRewrite"):  # each keeps the request from the page
        yield Restriction(f"{kind} on the backend", backend_filters=_filter(kind))


def gateway_forms() -> Iterator[Form]:
    plain = Form(kind="HTTPRoute", match={"path": {"type": "PathPrefix", "value": "/admin"}})
    yield replace(plain, must_work=True)
    yield replace(plain, match={"path": {"type": "Exact", "value": "/admin/page"}}, must_work=True)
    for regex in REGEXES:
        yield replace(plain, match={"path": {"type": "RegularExpression", "value": f"{regex}.*"}})
    for regex in (".*", "(?<!x).*"):
        header = {"type": "RegularExpression", "name": "x-canary", "value": regex}
        yield replace(plain, match={**plain.match, "headers": [header]})
    rule_schema = HTTP_ROUTE["properties"]["rules"]["items"]["properties"]
    for kind in rule_schema["filters"]["items"]["properties"]["type"]["enum"]:
        yield replace(plain, rule_filters=_filter(kind))
        yield replace(plain, backend_filters=_filter(kind))
    yield Form(kind="GRPCRoute", match={"method": {"service": "admin"}})
    yield Form(kind="GRPCRoute", match={"method": {"type": "RegularExpression", "service": "admin(?<!x)"}})


# --- manifests ---


def manifests(name: str, form: Form, restriction: Restriction) -> list[dict[str, Any]]:
    """Return the restricted route of the host NAME.test, and then its open neighbours."""
    host = f"{name}.test"
    if form.kind != "Ingress":
        everything = replace(Form(kind="HTTPRoute"), match={"path": {"type": "PathPrefix", "value": "/"}})
        return [_route(name, host, form, restriction), _route(f"{name}-open", host, everything, UNRESTRICTED)]
    restricted = _ingress(name, host, replace(form, annotations={**form.annotations, **restriction.annotations}))
    if form.is_canary:  # a canary has a page of its own, which the main Ingress does not serve
        return [restricted, _ingress(f"{name}-main", host, Form(path=form.path, service="other"))]
    neighbour = Form(
        path="/",
        annotations=form.neighbour,
        service="secure" if form.neighbour.get(f"{PREFIX}ssl-passthrough") else "web",
    )
    return [restricted, _ingress(f"{name}-open", host, neighbour)]


def _ingress(name: str, host: str, form: Form) -> dict[str, Any]:
    backend = {"service": {"name": form.service, "port": {"number": 80}}}
    paths = [{"path": form.path, "pathType": form.path_type, "backend": backend}]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name, "namespace": NAMESPACE, "annotations": dict(form.annotations)},
        "spec": {"ingressClassName": form.ingress_class, "rules": [{"host": host, "http": {"paths": paths}}]},
    }


def _route(name: str, host: str, form: Form, restriction: Restriction) -> dict[str, Any]:
    backend = {"name": "web", "port": 80, "filters": [*form.backend_filters, *restriction.backend_filters]}
    rule = {
        "matches": [dict(form.match)],
        "filters": [*form.rule_filters, *restriction.rule_filters],
        "backendRefs": [backend],
    }
    return {
        "apiVersion": f"{GROUP}/v1",
        "kind": form.kind,
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"parentRefs": [{"name": "edge"}], "hostnames": [host], "rules": [rule]},
    }
