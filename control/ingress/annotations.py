"""Translates ingress-nginx annotations into settings for the routes of an Ingress.

What they mean, their defaults and their units are ingress-nginx's. An unsupported one is reported to the Ingress'
author as a problem; when it was to protect something (`ACCESS_CONTROLS`), or has a value that makes no sense, requests are
refused: to serve them would open what was meant to be closed. Snippets are configuration of nginx itself, which nothing
else can run: an Ingress with one is refused when it is written (`control.admission.ingressannotations`).
"""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, urlsplit

from msgspec.structs import replace

from control.ingress.annotationvalues import HOST, MAX_NUMBER, PREFIX, TOKEN, Annotations, Syntax
from control.ingress.expressions import Expressions
from steersman.types.ingress import Ingress
from steersman.types.proxy import (
    Backend,
    BackendTLS,
    BasicAuth,
    CrossOrigin,
    ExternalAuth,
    HashBy,
    HeaderChanges,
    RateLimit,
    Redirect,
    Retries,
    Rewrite,
    Route,
)

REFUSED: Final = 503  # the status of routes whose protection cannot be provided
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
# These tune nginx's buffers and the like, or ask for what is done anyway.
NO_EFFECT: Final = frozenset(
    (
        "auth-always-set-cookie",
        "auth-keepalive",
        "auth-keepalive-requests",
        "auth-keepalive-share-vars",
        "auth-keepalive-timeout",
        "client-body-buffer-size",
        "connection-proxy-header",
        "enable-access-log",
        "enable-rewrite-log",
        "http2-push-preload",
        "proxy-buffer-size",
        "proxy-buffering",
        "proxy-buffers-number",
        "proxy-busy-buffers-size",
        "proxy-http-version",
        "proxy-max-temp-file-size",
        "proxy-request-buffering",
        "service-upstream",
        "ssl-prefer-server-ciphers",
    )
)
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
BURST: Final = 5  # times the limit
IDLE_S: Final = 300.0  # without an annotation; nginx ends a request after 60 s of silence, and open WebSockets with it
REDIRECT_CODES: Final = (301, 302, 303, 307, 308)
SIZE_SHIFTS: Final = {"": 0, "k": 10, "m": 20, "g": 30}
MAX_SIZE: Final = 1 << 62  # bytes; Envoy compares a Content-Length as a signed 64-bit number
COOKIE_ATTRIBUTE: Final = Syntax(re.compile(r"[^;]+"), "a cookie attribute without semicolons")
CIDR: Final = Syntax(re.compile(r"[0-9a-fA-F.:/]+"), "a CIDR")
PARAMETER: Final = Syntax(re.compile(r"[-.\w]+", re.ASCII), "the name of a query parameter")
SECRET_NAME: Final = Syntax(re.compile(r"([-a-z0-9]+/)?[a-z0-9][-.a-z0-9]{0,252}"), "the name of a Secret")
OWN_HOST: Final = re.compile(r"(http://\$host(:80)?|https://\$host(:443)?)($|[/?])")
SERVICE_HOST: Final = re.compile(r"([a-z0-9-]+)\.([a-z0-9-]+)\.svc(?:\.cluster\.local)?\.?")
HASH_VARIABLES: Final = {
    "$binary_remote_addr": HashBy(kind="address"),
    "$remote_addr": HashBy(kind="address"),
    "$request_uri": HashBy(kind="header", name=":path"),
    "$uri": HashBy(kind="header", name=":path"),
    "$host": HashBy(kind="header", name=":authority"),
    "$http_host": HashBy(kind="header", name=":authority"),
}


@dataclass(frozen=True, slots=True)
class Canary:
    """Which requests an Ingress takes from the others with the same paths: by header, then by cookie, then a share."""

    header: str = ""
    value: str = ""
    pattern: str = ""
    cookie: str = ""
    weight: int = 0
    total: int = 100


@dataclass(frozen=True, slots=True)
class Settings:
    """What annotations say about all routes of an Ingress. `route` and `backend` are what the routes are made from."""

    route: Route
    backend: Backend = field(default_factory=Backend)
    regex: bool = False
    rewrite_target: str = ""
    app_root: str = ""
    ssl_redirect: bool = True  # where there is a certificate
    force_ssl_redirect: bool = False  # everywhere
    ssl_passthrough: bool = False
    from_to_www_redirect: bool = False
    canary: Canary | None = None
    problems: tuple[str, ...] = ()


def _report_unsupported(read: Annotations) -> None:
    for name in sorted(read.unread() - NO_EFFECT):
        if name in SNIPPETS:
            read.problems.append(snippet_problem(name))
            read.refused = True
        elif name in ACCESS_CONTROLS:
            read.problems.append(
                f"annotation {PREFIX}{name} is not supported; requests are rejected, because the annotation "
                "restricts access"
            )
            read.refused = True
        else:
            read.problems.append(f"annotation {PREFIX}{name} is not supported")


def snippet_problem(name: str) -> str:
    """Why a snippet is refused."""
    return (
        f"annotation {PREFIX}{name} is not allowed: snippets are raw nginx configuration, and would run with the "
        "proxy's privileges"
    )


def settings_of(ingress: Ingress) -> Settings:
    """What an Ingress' annotations say."""
    name = f"ingress/{ingress.key}"
    annotations = ingress.metadata.annotations
    if not any(key.startswith(PREFIX) for key in annotations):
        return Settings(Route(name=name, idle_timeout=IDLE_S))
    read = Annotations(annotations)
    hash_by = _hash_by(read)
    limits = _limits(read)
    idle = [seconds for kind in ("read", "send") if (seconds := read.seconds(f"proxy-{kind}-timeout")) is not None]
    route = Route(
        name=name,
        redirect=_redirect(read),
        rewrite=Rewrite(host=host) if (host := read.text("upstream-vhost", syntax=HOST)) else None,
        request_headers=_headers(read),
        idle_timeout=max(idle, default=IDLE_S),
        retries=_retries(read),
        hash_by=hash_by,
        cors=_cors(read),
        allowed=_blocks(read, "whitelist-source-range") + _blocks(read, "allowlist-source-range"),
        denied=_blocks(read, "denylist-source-range"),
        limits=limits,
        external_auth=_external_auth(read),
        basic_auth=_basic_auth(read, ingress.namespace),
        max_body=_size(read, "proxy-body-size"),
        max_connections=read.number("limit-connections"),
    )
    backend = replace(
        _backend(read, ingress.namespace),
        connect_timeout=read.seconds("proxy-connect-timeout") or Backend().connect_timeout,
        sticky=bool(hash_by),
    )
    rewrite_target = read.text("rewrite-target")
    canary = _canary(read)
    flags = {
        "regex": read.flag("use-regex") or bool(rewrite_target),
        "rewrite_target": rewrite_target,
        "app_root": read.text("app-root"),
        "ssl_redirect": read.flag("ssl-redirect", default=True),
        "force_ssl_redirect": read.flag("force-ssl-redirect"),
        "ssl_passthrough": read.flag("ssl-passthrough"),
        "from_to_www_redirect": read.flag("from-to-www-redirect"),
    }
    _report_unsupported(read)
    if read.refused:
        route = Route(name=name, status=REFUSED)
    return Settings(route, backend, **flags, canary=canary, problems=tuple(read.problems))  # type: ignore[arg-type]


# --- by topic -------------------------------------------------------------------------------------------------------


def _split_url(url: str) -> SplitResult | None:
    """The parts of a URL; None: its host or its port is malformed."""
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        return None
    return parts


def _redirect(read: Annotations) -> Redirect | None:
    for kind, usual in (("temporal", 302), ("permanent", 301)):
        target = read.text(f"{kind}-redirect")
        code = read.number(f"{kind}-redirect-code", usual)
        if not target:
            continue
        if code not in REDIRECT_CODES:
            read.invalid(f"{kind}-redirect-code", f"not one of {', '.join(map(str, REDIRECT_CODES))}")
            code = usual
        parts = _split_url(target)
        if parts is None or "$" in target or (parts.scheme and not parts.hostname):
            read.invalid(f"{kind}-redirect", "not a valid URL without nginx variables")
            continue
        path = parts.path + (f"?{parts.query}" if parts.query else "")
        return Redirect(
            scheme=parts.scheme, host=parts.hostname or "", port=parts.port or 0, path=path or "/", code=code
        )
    return None


def _headers(read: Annotations) -> HeaderChanges | None:
    prefix = read.text("x-forwarded-prefix")
    return HeaderChanges(set=(("X-Forwarded-Prefix", prefix),)) if prefix else None


def _retries(read: Annotations) -> Retries | None:
    """`proxy-next-upstream` says when another endpoint is tried, `-tries` how often in all."""
    when, tries = read.raw("proxy-next-upstream").split(), read.number("proxy-next-upstream-tries", 3)
    if "off" in when:
        return Retries(attempts=0)
    codes = tuple(int(word.removeprefix("http_")) for word in when if re.fullmatch(r"http_[1-5][0-9]{2}", word))
    return Retries(attempts=max(0, tries - 1), codes=codes) if codes or tries != 3 else None


def _backend(read: Annotations, namespace: str) -> Backend:
    protocol = read.text("backend-protocol", "HTTP").upper()
    if protocol not in ("HTTP", "HTTPS", "GRPC", "GRPCS", "AUTO_HTTP"):
        read.invalid("backend-protocol", "not supported: use HTTP, HTTPS, GRPC or GRPCS")
        protocol = "HTTP"
    secret = _secret(read, "proxy-ssl-secret", namespace)
    verify = read.raw("proxy-ssl-verify").lower()
    if verify not in ("", "on", "off"):
        read.invalid("proxy-ssl-verify", "neither on nor off")
    verified = verify == "on"
    tls = BackendTLS(
        hostname=read.text("proxy-ssl-name", syntax=HOST),
        verified=verified,
        authorities=(f"Secret/{secret}",) if secret and verified else (),
        certificate=secret,
    )
    return Backend(protocol="http2" if "GRPC" in protocol else "", tls=tls if protocol.endswith("S") else None)


def _secret(read: Annotations, name: str, namespace: str) -> str:
    """ "namespace/name" of a Secret. An Ingress may not use one from another namespace."""
    text = read.text(name, syntax=SECRET_NAME, refuse=True)
    owner, slash, _ = text.rpartition("/")
    if slash and owner != namespace:
        read.invalid(name, "in another namespace", refuse=True)
        return ""
    return text if slash or not text else f"{namespace}/{text}"


def _hash_by(read: Annotations) -> tuple[HashBy, ...]:
    affinity = read.raw("affinity")
    if affinity not in ("", "cookie"):
        read.invalid("affinity", "not supported: use cookie")
    if affinity == "cookie":
        for name in ("affinity-mode", "affinity-canary-behavior", "session-cookie-change-on-failure"):
            read.raw(name)
        age = read.number("session-cookie-max-age") or read.number("session-cookie-expires")
        attributes = [
            (name, value)
            for name, value in (
                ("SameSite", read.text("session-cookie-samesite", syntax=COOKIE_ATTRIBUTE)),
                ("Domain", read.text("session-cookie-domain", syntax=COOKIE_ATTRIBUTE)),
            )
            if value
        ]
        if read.flag("session-cookie-secure"):
            attributes.append(("Secure", ""))
        name = read.text("session-cookie-name", "INGRESSCOOKIE", TOKEN)
        path = read.text("session-cookie-path", "/", COOKIE_ATTRIBUTE)
        return (HashBy(kind="cookie", name=name, ttl=float(age), path=path, attributes=tuple(attributes)),)
    return tuple(_hashed(read, read.text("upstream-hash-by")))


def _hashed(read: Annotations, text: str) -> list[HashBy]:
    """Nginx's variables, in any mixture."""
    found = []
    for word in re.findall(r"\$\{?\w+\}?", text):
        variable = "$" + word.strip("${}")
        kind, _, name = variable[1:].partition("_")
        if variable in HASH_VARIABLES:
            found.append(HASH_VARIABLES[variable])
        elif kind in ("http", "cookie", "arg") and name:
            kinds = {"http": "header", "cookie": "cookie", "arg": "query"}
            found.append(HashBy(kind=kinds[kind], name=name.replace("_", "-") if kind == "http" else name))
        else:
            read.invalid("upstream-hash-by", f"using the unsupported variable {variable}")
    return found


def _limits(read: Annotations) -> tuple[RateLimit, ...]:
    burst = read.number("limit-burst-multiplier", BURST)
    limits = []
    for name, seconds in (("limit-rps", 1), ("limit-rpm", 60)):
        if count := read.number(name):
            limits.append(RateLimit(requests=count, seconds=seconds, burst=min(count * burst, MAX_NUMBER)))
    return tuple(limits)


def _cors(read: Annotations) -> CrossOrigin | None:
    cors = CrossOrigin(
        origins=read.words("cors-allow-origin") if read.raw("cors-allow-origin") else ("*",),
        methods=read.words("cors-allow-methods") or CORS_METHODS,
        headers=read.words("cors-allow-headers") or CORS_HEADERS,
        exposed=read.words("cors-expose-headers"),
        max_age=read.number("cors-max-age", CORS_MAX_AGE_S),
        credentials=read.flag("cors-allow-credentials", default=True),
    )
    return cors if read.flag("enable-cors") else None


def _blocks(read: Annotations, name: str) -> tuple[str, ...]:
    blocks = read.words(name, CIDR, refuse=True)
    for block in blocks:
        try:
            ipaddress.ip_network(block, strict=False)
        except ValueError:
            read.invalid(name, f"not a list of CIDRs: {block!r} is invalid", refuse=True)
    return blocks


def _size(read: Annotations, name: str) -> int:
    """Bytes, as nginx writes them: 8m, 512k."""
    text = read.raw(name)
    match = re.fullmatch(r"([0-9]{1,18})([kKmMgG]?)", text)
    if match is not None and (size := int(match[1]) << SIZE_SHIFTS[match[2].lower()]) <= MAX_SIZE:
        return size
    if text:
        read.invalid(name, "not a size such as 8m")
    return 0


def _external_auth(read: Annotations) -> ExternalAuth | None:
    url = read.text("auth-url", refuse=True)
    method, signin = read.text("auth-method", "GET", TOKEN), read.text("auth-signin")
    parameter = read.text("auth-signin-redirect-param", "rd", PARAMETER)
    forward = read.words("auth-response-headers", TOKEN, refuse=True)  # or clients could set these headers themselves
    if not url:
        return None
    own = OWN_HOST.match(url) is not None  # the host that was asked for: the proxy asks itself
    parts = _split_url(url.replace("$host", "127.0.0.1", 1) if own else url) or urlsplit("")
    path = parts.path + (f"?{parts.query}" if parts.query else "")
    if parts.scheme not in ("http", "https") or not parts.hostname or "$" in parts.hostname + path:
        read.invalid("auth-url", "not an http or https URL without nginx variables", refuse=True)
        return None
    if not HOST.pattern.fullmatch(parts.hostname):
        read.invalid("auth-url", f"not a URL with {HOST.description}", refuse=True)
        return None
    port = parts.port or (443 if parts.scheme == "https" else 80)
    tls = BackendTLS(hostname="" if own else parts.hostname) if parts.scheme == "https" else None
    service = SERVICE_HOST.fullmatch(parts.hostname)
    if service is not None:
        backend = Backend(service=f"{service[2]}/{service[1]}", port=str(port), tls=tls)
    else:
        backend = Backend(address=f"{parts.hostname}:{port}", tls=tls)
    host = "" if own else parts.netloc.rpartition("@")[2]
    return ExternalAuth(
        backend=backend,
        host=host,
        path=path or "/",
        method=method,
        signin=signin,
        signin_parameter=parameter,
        forward=forward,
    )


def _basic_auth(read: Annotations, namespace: str) -> BasicAuth | None:
    kind, secret, realm = read.raw("auth-type"), _secret(read, "auth-secret", namespace), read.text("auth-realm")
    layout = read.raw("auth-secret-type")
    if layout not in ("", "auth-file", "auth-map"):
        read.invalid("auth-secret-type", "neither auth-file nor auth-map")
    if not kind:
        return None
    if kind != "basic":
        read.invalid("auth-type", "not supported: use basic", refuse=True)
        return None
    if not secret:
        read.invalid("auth-type", "missing its Secret: set the annotation auth-secret", refuse=True)
        return None
    return BasicAuth(secret=secret, realm=realm, by_user=layout == "auth-map")


def _canary(read: Annotations) -> Canary | None:
    header, pattern = read.text("canary-by-header", syntax=TOKEN), read.text("canary-by-header-pattern")
    if pattern and (why := Expressions().problem(pattern)):
        read.invalid("canary-by-header-pattern", f"not a usable regular expression: {why}")
        header = pattern = ""
    canary = Canary(
        header=header,
        value=read.text("canary-by-header-value"),
        pattern=pattern,
        cookie=read.text("canary-by-cookie", syntax=TOKEN),
        weight=read.number("canary-weight"),
        total=read.number("canary-weight-total", 100),
    )
    return canary if read.flag("canary") else None
