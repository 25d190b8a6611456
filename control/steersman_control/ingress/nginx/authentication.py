"""The annotations for external and basic authentication. If one is invalid, all requests are rejected."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from steersman.types.proxy import Backend, BackendTLS, BasicAuth, ExternalAuth
from steersman_control.ingress.nginx import variables
from steersman_control.ingress.nginx.values import HOST, TOKEN, Annotations, Syntax, split_url

PARAMETER: Final = Syntax(re.compile(r"[-.\w]+", re.ASCII), "the name of a query parameter")
# Matches a URL on the request's own host and the default port, such as https://${host}/auth.
OWN_HOST: Final = re.compile(
    r"(?:(http)|https)://(\$\{(?:host|http_host|best_http_host)\})(?(1)(:80)?|(:443)?)($|[/?])"
)
ORIGIN: Final = re.compile(r"\w+://.*?(?=[/?]|\$\{(request_)?uri\}|$)")
SERVICE_HOST: Final = re.compile(r"([a-z0-9-]+)\.([a-z0-9-]+)\.svc(?:\.cluster\.local)?\.?")


def external(reader: Annotations, constants: Mapping[str, str]) -> ExternalAuth | None:
    """Return the server of `auth-url`, or else that of the global setting `global-auth-url`."""
    uses_global = reader.flag("enable-global-auth", default=True) and not reader.has("auth-url")
    prefix = "global-auth" if uses_global and reader.raw("global-auth-url") else "auth"
    url = variables.template(reader, f"{prefix}-url", constants, refuse=True)
    method = reader.text(f"{prefix}-method", "GET", TOKEN)
    signin = variables.template(reader, f"{prefix}-signin", constants)
    parameter = reader.text(f"{prefix}-signin-redirect-param", "rd", PARAMETER)
    # An invalid list rejects requests, because clients could otherwise forge these headers.
    forward = reader.words(f"{prefix}-response-headers", TOKEN, refuse=True)
    request_redirect = variables.template(reader, f"{prefix}-request-redirect", constants)
    always_set_cookie = reader.flag(f"{prefix}-always-set-cookie")
    if not url:
        return None
    own_host = OWN_HOST.match(url)  # the URL uses the request's host, so the proxy calls itself
    url = url.replace(own_host[2], "127.0.0.1", 1) if own_host else url
    origin_match = ORIGIN.match(url)
    origin, path = (url[: origin_match.end()], url[origin_match.end() :]) if origin_match else ("", "")
    parts = split_url(origin)
    if parts is None or parts.scheme not in ("http", "https") or not parts.hostname or "$" in origin:
        reader.invalid(f"{prefix}-url", "not an http or https URL with a fixed host or $host", refuse=True)
        return None
    if not HOST.pattern.fullmatch(parts.hostname):
        reader.invalid(f"{prefix}-url", f"not a URL with {HOST.description}", refuse=True)
        return None
    port = parts.port or (443 if parts.scheme == "https" else 80)
    tls = BackendTLS(hostname="" if own_host else parts.hostname) if parts.scheme == "https" else None
    service = SERVICE_HOST.fullmatch(parts.hostname)
    if service is not None:
        backend = Backend(service=f"{service[2]}/{service[1]}", port=str(port), tls=tls)
    else:
        backend = Backend(address=f"{parts.hostname}:{port}", tls=tls)
    return ExternalAuth(
        backend=backend,
        host="" if own_host else f"[{parts.hostname}]" if ":" in parts.hostname else parts.hostname,
        path=path if path.startswith(("/", "$")) else f"/{path}",
        method=method,
        signin=signin,
        signin_parameter=parameter,
        forward=forward,
        request_redirect=request_redirect,
        always_set_cookie=always_set_cookie,
    )


def basic(reader: Annotations, namespace: str) -> BasicAuth | None:
    kind, secret, realm = reader.raw("auth-type"), reader.secret("auth-secret", namespace), reader.text("auth-realm")
    layout = reader.raw("auth-secret-type")
    if layout not in ("", "auth-file", "auth-map"):
        reader.invalid("auth-secret-type", "neither auth-file nor auth-map")
    if not kind:
        if secret:
            reader.invalid("auth-secret", "unused without the annotation auth-type: basic", refuse=True)
        return None
    if kind != "basic":
        reader.invalid("auth-type", "not supported: use basic", refuse=True)
        return None
    if not secret:
        reader.invalid("auth-type", "missing its Secret: set the annotation auth-secret", refuse=True)
        return None
    return BasicAuth(secret=secret, realm=realm, by_user=layout == "auth-map")
