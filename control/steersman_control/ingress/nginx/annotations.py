"""Translates ingress-nginx annotations into settings for the routes of an Ingress.

Their meanings, defaults and units are those of ingress-nginx. An unsupported annotation is reported as a problem. If an
annotation that restricts access is unsupported (`ACCESS_CONTROLS`) or invalid, requests are rejected, so that a protected
backend is never exposed. Snippets are raw nginx configuration, so admission rejects an Ingress that has one
(`steersman_control.admission.ingressannotations`).
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from steersman.types.ingress import Ingress
from steersman.types.proxy import (
    Backend,
    BackendTLS,
    CrossOrigin,
    HashBy,
    HeaderChanges,
    RateLimit,
    Redirect,
    Retries,
    Route,
)
from steersman_control.ingress.nginx import authentication, canaries, rewrites, variables
from steersman_control.ingress.nginx.canaries import Canary
from steersman_control.ingress.nginx.globalsettings import DEFAULT_SETTINGS, GlobalSettings
from steersman_control.ingress.nginx.values import (
    HOST,
    MAX_NUMBER,
    PREFIX,
    SOUNDS_RESTRICTIVE,
    TOKEN,
    Annotations,
    Syntax,
)

SNIPPETS: Final = frozenset(
    ("auth-snippet", "configuration-snippet", "modsecurity-snippet", "server-snippet", "stream-snippet")
)
ACCESS_CONTROLS: Final = frozenset(
    (
        "auth-tls-error-page",
        "auth-tls-match-cn",
        "auth-tls-pass-certificate-to-upstream",
        "auth-tls-secret",
        "auth-tls-verify-client",
        "auth-tls-verify-depth",
        "enable-modsecurity",
        "enable-owasp-core-rules",
        "satisfy",
    )
)
# These annotations tune nginx's internals, or request the default behaviour.
NO_EFFECT: Final = frozenset(
    (
        "auth-keepalive",
        "auth-keepalive-requests",
        "auth-keepalive-share-vars",
        "auth-keepalive-timeout",
        "client-body-buffer-size",
        "enable-rewrite-log",
        "http2-push-preload",
        "preserve-trailing-slash",
        "proxy-buffer-size",
        "proxy-buffering",
        "proxy-buffers-number",
        "proxy-busy-buffers-size",
        "proxy-max-temp-file-size",
        "proxy-request-buffering",
        "ssl-prefer-server-ciphers",
    )
)
# These annotations are unsupported, except with the value that matches the default behaviour.
HARMLESS_VALUES: Final = {
    "connection-proxy-header": "keep-alive",
    "enable-access-log": "true",
    "enable-modsecurity": "false",
    "enable-opentelemetry": "false",
    "enable-owasp-core-rules": "false",
    "load-balance": "round_robin",
    "proxy-http-version": "1.1",
    "proxy-next-upstream-timeout": "0",
    "proxy-ssl-server-name": "on",
    "satisfy": "all",
    "service-upstream": "false",
    "session-cookie-change-on-failure": "true",
    "session-cookie-conditional-samesite-none": "false",
}
CORS_METHODS: Final = ("GET", "PUT", "POST", "DELETE", "PATCH", "OPTIONS")
CORS_HEADERS: Final = (
    "DNT",
    "Keep-Alive",
    "User-Agent",
    "X-Requested-With",
    "If-Modified-Since",
    "Cache-Control",
    "Content-Type",
    "Range",
    "Authorization",
)
CORS_MAX_AGE_S: Final = 1_728_000
CORS_ORIGIN: Final = re.compile(r"[a-z]+://(\*\.)?[-.A-Za-z0-9]+(:[0-9]+)?|\*|null")
BURST: Final = 5  # the burst size, as a multiple of the rate limit
IDLE_S: Final = 300.0  # the default idle timeout. nginx's default is 60 s, which also closes idle WebSockets
SIZE_SHIFTS: Final = {"": 0, "k": 10, "m": 20, "g": 30}
MAX_SIZE: Final = 1 << 62  # bytes; Envoy compares a Content-Length as a signed 64-bit number
COOKIE_ATTRIBUTE: Final = Syntax(re.compile(r"[^;]+"), "a cookie attribute without semicolons")
HASH_VARIABLES: Final = {
    "$binary_remote_addr": HashBy(kind="address"),
    "$remote_addr": HashBy(kind="address"),
    "$request_uri": HashBy(kind="header", name=":path"),
    "$uri": HashBy(kind="header", name=":path"),
    "$host": HashBy(kind="header", name=":authority"),
    "$http_host": HashBy(kind="header", name=":authority"),
}


@dataclass(frozen=True, slots=True)
class Settings:
    """The annotation settings for all routes of an Ingress. `route` and `backend` are the templates for its routes."""

    route: Route
    backend: Backend = field(default_factory=Backend)
    regex: bool = False
    rewrite_target: str = ""
    upstream_vhost: str = ""
    app_root: Redirect | None = None
    ssl_redirect: bool = True  # for hosts with a certificate
    force_ssl_redirect: bool = False  # for all hosts
    ssl_passthrough: bool = False
    from_to_www_redirect: bool = False
    canary: Canary | None = None
    problems: tuple[str, ...] = ()


def _report_unsupported(reader: Annotations) -> None:
    for name in sorted(reader.unread() - NO_EFFECT):
        if reader.raw(name).lower() == HARMLESS_VALUES.get(name):
            continue
        if name in SNIPPETS:
            reader.problems.append(snippet_problem(name))
            reader.refused = True
        elif name in ACCESS_CONTROLS or (SOUNDS_RESTRICTIVE.fullmatch(name) and reader.raw(name)):
            reader.problems.append(
                f"annotation {PREFIX}{name} is not supported; requests are rejected, because the annotation "
                "restricts access"
            )
            reader.refused = True
        else:
            reader.problems.append(f"annotation {PREFIX}{name} is not supported")


def snippet_problem(name: str) -> str:
    """Return the message for a rejected snippet annotation."""
    return (
        f"annotation {PREFIX}{name} is not allowed: snippets are raw nginx configuration, and would run with the "
        "proxy's privileges"
    )


def settings_of(ingress: Ingress, cluster: GlobalSettings = DEFAULT_SETTINGS) -> Settings:
    """Return an Ingress's settings, from its annotations and the cluster's global settings."""
    name = f"ingress/{ingress.key}"
    annotations = ingress.metadata.annotations
    if cluster == DEFAULT_SETTINGS and not any(key.startswith(PREFIX) for key in annotations):
        return Settings(Route(name=name, idle_timeout=IDLE_S, merge_slashes=True))
    reader = Annotations(annotations, cluster.defaults)
    constants = {"namespace": ingress.namespace, "ingress_name": ingress.name}
    hash_by = _hash_by(reader)
    route = Route(
        name=name,
        redirect=rewrites.redirect(reader, constants),
        request_headers=_request_headers(reader, cluster),
        response_headers=cluster.response_headers,
        idle_timeout=_idle_timeout(reader),
        retries=_retries(reader),
        hash_by=hash_by,
        cors=_cors(reader),
        allowed=_allowed(reader),
        denied=reader.cidrs("denylist-source-range") + cluster.blocked,
        limits=_limits(reader, cluster.limit_status),
        external_auth=authentication.external(reader, constants),
        basic_auth=authentication.basic(reader, ingress.namespace),
        max_body=_size(reader, "proxy-body-size"),
        max_connections=reader.number("limit-connections"),
        merge_slashes=True,
    )
    backend = replace(
        _backend(reader, ingress.namespace),
        connect_timeout=reader.seconds("proxy-connect-timeout") or Backend().connect_timeout,
        sticky=bool(hash_by),
    )
    settings = Settings(
        route,
        backend,
        regex=reader.flag("use-regex"),
        rewrite_target=rewrites.target(reader, constants),
        upstream_vhost=_upstream_vhost(reader, constants),
        app_root=rewrites.app_root(reader),
        ssl_redirect=reader.flag("ssl-redirect", default=True),
        force_ssl_redirect=reader.flag("force-ssl-redirect"),
        ssl_passthrough=reader.flag("ssl-passthrough"),
        from_to_www_redirect=reader.flag("from-to-www-redirect"),
        canary=canaries.canary_of(reader),
    )
    _report_unsupported(reader)
    if reader.refused or cluster.refused:
        route = route.closed()
    return dataclasses.replace(settings, route=route, problems=tuple(reader.problems))


# --- by topic -------------------------------------------------------------------------------------------------------


def _request_headers(reader: Annotations, cluster: GlobalSettings) -> HeaderChanges | None:
    prefix = reader.text("x-forwarded-prefix")
    if "$" in prefix:
        reader.invalid("x-forwarded-prefix", "using a variable, which is not supported here")
        prefix = ""
    headers = (*cluster.request_headers, *([("X-Forwarded-Prefix", prefix)] if prefix else []))
    return HeaderChanges(set=headers) if headers else None


def _upstream_vhost(reader: Annotations, constants: Mapping[str, str]) -> str:
    """Return the Host header for the backend. $service_name and $service_port are expanded later, for each path."""
    host = variables.expand(reader.text("upstream-vhost", syntax=HOST), constants)
    if host in variables.HOSTS:
        return ""
    if unknown := variables.names(host) - {"service_name", "service_port"}:
        reader.invalid("upstream-vhost", f"using the unsupported variable ${min(unknown)}")
        return ""
    return host


def _idle_timeout(reader: Annotations) -> float:
    """Combine the read and send timeouts, because Envoy has one timeout for both directions."""
    reading, sending = reader.seconds("proxy-read-timeout"), reader.seconds("proxy-send-timeout")
    return max(sending or 0, IDLE_S) if reading is None else reading


def _allowed(reader: Annotations) -> tuple[str, ...]:
    allowlist, whitelist = reader.cidrs("allowlist-source-range"), reader.cidrs("whitelist-source-range")
    return allowlist or whitelist


def _retries(reader: Annotations) -> Retries | None:
    """Return the retry policy from `proxy-next-upstream` (the conditions) and `-tries` (the total number of attempts)."""
    conditions, tries = reader.raw("proxy-next-upstream").split(), reader.number("proxy-next-upstream-tries", 3) or 3
    if "off" in conditions:
        return Retries(attempts=0)
    codes = tuple(int(word.removeprefix("http_")) for word in conditions if re.fullmatch(r"http_[1-5][0-9]{2}", word))
    if len(codes) < len(
        [word for word in conditions if word not in ("error", "timeout", "invalid_header", "non_idempotent")]
    ):
        reader.invalid("proxy-next-upstream", "not a list of conditions such as: error timeout http_503")
        codes = ()
    if not codes and tries == 3:
        return None
    return Retries(attempts=tries - 1, codes=codes, idempotent_only="non_idempotent" not in conditions)


def _backend(reader: Annotations, namespace: str) -> Backend:
    protocol = reader.text("backend-protocol", "HTTP").upper()
    if protocol not in ("HTTP", "HTTPS", "GRPC", "GRPCS"):
        reader.invalid("backend-protocol", "not supported: use HTTP, HTTPS, GRPC or GRPCS")
        protocol = "HTTP"
    secret = reader.secret("proxy-ssl-secret", namespace)
    verify = reader.raw("proxy-ssl-verify").lower()
    if verify not in ("", "on", "off"):
        reader.invalid("proxy-ssl-verify", "neither on nor off")
    verified = verify == "on"
    tls = BackendTLS(
        hostname=reader.text("proxy-ssl-name", syntax=HOST),
        verified=verified,
        authorities=(f"Secret/{secret}",) if secret and verified else (),
        certificate=secret,
    )
    return Backend(protocol="http2" if "GRPC" in protocol else "", tls=tls if protocol.endswith("S") else None)


def _hash_by(reader: Annotations) -> tuple[HashBy, ...]:
    affinity, mode = reader.raw("affinity"), reader.raw("affinity-mode")
    if affinity not in ("", "cookie"):
        reader.invalid("affinity", "not supported: use cookie")
    if mode not in ("", "balanced", "persistent"):
        reader.invalid("affinity-mode", "neither balanced nor persistent")
    attributes = [
        (name, value)
        for name in ("SameSite", "Domain")
        if (value := reader.text(f"session-cookie-{name.lower()}", syntax=COOKIE_ATTRIBUTE))
    ]
    if reader.flag("session-cookie-secure"):
        attributes.append(("Secure", ""))
    ages = reader.number("session-cookie-max-age"), reader.number("session-cookie-expires")
    cookie = HashBy(
        kind="cookie",
        name=reader.text("session-cookie-name", "INGRESSCOOKIE", TOKEN),
        ttl=float(ages[0] or ages[1]),
        path=reader.text("session-cookie-path", syntax=COOKIE_ATTRIBUTE),
        attributes=tuple(attributes),
        persistent=mode == "persistent",
    )
    hashed = _hashed(reader, reader.text("upstream-hash-by"))
    return (cookie,) if affinity == "cookie" else tuple(hashed)


def _hashed(reader: Annotations, text: str) -> list[HashBy]:
    """Translate the nginx variables in `upstream-hash-by` into hash keys."""
    keys = []
    for word in re.findall(r"\$\{?\w+\}?", text):
        variable = "$" + word.strip("${}")
        kind, _, name = variable[1:].partition("_")
        if variable in HASH_VARIABLES:
            keys.append(HASH_VARIABLES[variable])
        elif kind in ("http", "cookie", "arg") and name:
            kinds = {"http": "header", "cookie": "cookie", "arg": "query"}
            keys.append(HashBy(kind=kinds[kind], name=name.replace("_", "-") if kind == "http" else name))
        else:
            reader.invalid("upstream-hash-by", f"using the unsupported variable {variable}")
    return keys


def _limits(reader: Annotations, status: int) -> tuple[RateLimit, ...]:
    """Return the rate limits. As in nginx, the burst plus one request may pass at once."""
    multiplier = reader.number("limit-burst-multiplier") or BURST
    limits = []
    for name, seconds in (("limit-rps", 1), ("limit-rpm", 60)):
        if count := reader.number(name):
            burst = min(count * multiplier + 1 - count, MAX_NUMBER)
            limits.append(RateLimit(requests=count, seconds=seconds, burst=burst, status=status))
    return tuple(limits)


def _cors(reader: Annotations) -> CrossOrigin | None:
    written = reader.words("cors-allow-origin") if reader.raw("cors-allow-origin") else ("*",)
    origins = tuple(filter(CORS_ORIGIN.fullmatch, written))
    if origins != written:
        reader.problems.append(
            f"{reader.label('cors-allow-origin')}: {min(set(written) - set(origins))[:100]!r} is ignored: write an origin "
            "such as https://shop.example or https://*.shop.example, without a path"
        )
    cors = CrossOrigin(
        origins=("*",) if "*" in origins else origins,
        methods=reader.words("cors-allow-methods") or CORS_METHODS,
        headers=reader.words("cors-allow-headers") or CORS_HEADERS,
        exposed=reader.words("cors-expose-headers"),
        max_age=reader.number("cors-max-age", CORS_MAX_AGE_S),
        credentials=reader.flag("cors-allow-credentials", default=True),
        every_response=True,
    )
    return cors if reader.flag("enable-cors") and origins else None


def _size(reader: Annotations, name: str) -> int:
    """Parse an nginx size such as 8m or 512k into bytes. Return 0 if it is unset or invalid."""
    text = reader.raw(name)
    match = re.fullmatch(r"([0-9]{1,18})([kKmMgG]?)", text)
    if match is not None and (size := int(match[1]) << SIZE_SHIFTS[match[2].lower()]) <= MAX_SIZE:
        return size
    if text:
        reader.invalid(name, "not a size such as 8m")
    return 0
