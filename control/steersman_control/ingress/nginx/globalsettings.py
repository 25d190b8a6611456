"""The settings for all Ingresses. Their ConfigMap uses ingress-nginx's keys, so an existing one can be copied."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from steersman.types.ingress import Ingress
from steersman.types.proxy import ClientSettings, HeaderChanges
from steersman_common.components.ingressclass import class_of
from steersman_control.ingress.nginx.values import (
    CONTROL_CHARACTER,
    MAX_LENGTH,
    SETTINGS_KEY,
    SOUNDS_RESTRICTIVE,
    TOKEN,
    Annotations,
    Syntax,
)
from steersman_control.ingress.restrictions import REJECTED

CHALLENGES: Final = "/.well-known/acme-challenge"  # an ACME CA requests this path before the certificate exists
HSTS_MAX_AGE_S: Final = 31_536_000
ANYWHERE: Final = ("0.0.0.0/0", "::/0")
LIMIT_STATUSES: Final = (403, 429, 503)
OBJECT_KEY: Final = Syntax(re.compile(r"[-a-z0-9]{1,63}/[a-z0-9][-.a-z0-9]{0,252}"), "of the form NAMESPACE/NAME")
# Keys that set the default of an annotation.
ANNOTATION_DEFAULTS: Final = frozenset(
    (
        "ssl-redirect",
        "force-ssl-redirect",
        "whitelist-source-range",
        "denylist-source-range",
        "proxy-body-size",
        "proxy-connect-timeout",
        "proxy-read-timeout",
        "proxy-send-timeout",
        "proxy-next-upstream",
        "proxy-next-upstream-tries",
        "global-auth-url",
        "global-auth-method",
        "global-auth-signin",
        "global-auth-signin-redirect-param",
        "global-auth-response-headers",
        "global-auth-request-redirect",
        "global-auth-always-set-cookie",
    )
)
# Keys that tune nginx's processes and buffers, or that only its controller reads.
NO_EFFECT: Final = re.compile(
    r"(max-)?worker-.*|.*-hash-(max|bucket)-size|.*buffer(s|ing|-size|s-size|s-number)|(upstream-keepalive|keep-alive).*"
    r"|ssl-session-.*|allow-snippet-annotations|annotations-risk-level|strict-validate-path-type|reuse-port"
    r"|enable-multi-accept|server-tokens|proxy-max-temp-file-size|error-log-level"
)
ACCESS_CONTROLS: Final = re.compile(r".*-snippet|enable-modsecurity|enable-owasp-modsecurity-crs")  # all unsupported

Headers = tuple[tuple[str, str], ...]
ConfigMapData = Callable[[str], Mapping[str, str] | None]  # by "namespace/name"; None: there is no such ConfigMap


@dataclass(frozen=True, slots=True)
class GlobalSettings:
    """The parsed ConfigMap.

    Attributes:
        defaults: the unparsed default values for annotations.
        hsts: whether to send Strict-Transport-Security. None: for Ingresses of the class nginx.
        blocked: CIDRs that are denied on every route.
        refused: whether a setting that restricts access is invalid, so that requests must be rejected.
        behind_traefik: `Switch.closed`. It comes from the namespace kube-system, not from the ConfigMap.
    """

    defaults: Mapping[str, str] = field(default_factory=dict)
    clients: ClientSettings = field(default_factory=ClientSettings)
    hsts: bool | None = None
    hsts_value: str = f"max-age={HSTS_MAX_AGE_S}; includeSubDomains"
    redirect_code: int = 308
    limit_status: int = 503
    no_auth_paths: tuple[str, ...] = (CHALLENGES,)
    no_tls_redirect_paths: tuple[str, ...] = (CHALLENGES,)
    blocked: tuple[str, ...] = ()
    request_headers: Headers = ()
    response_headers: HeaderChanges | None = None
    default_certificate: str = ""
    refused: bool = False
    problems: tuple[str, ...] = ()
    behind_traefik: frozenset[str] = frozenset()

    def hsts_for(self, ingress: Ingress) -> str:
        """Return the HSTS header's value, or "".

        Browsers cache the header for a year, so by default only the class nginx gets it.
        """
        return self.hsts_value if (class_of(ingress) == "nginx" if self.hsts is None else self.hsts) else ""


DEFAULT_SETTINGS: Final = GlobalSettings()


class _Keys(Annotations):
    """Reads the ConfigMap's values with the parsers for annotations."""

    def __init__(self, data: Mapping[str, str]) -> None:
        super().__init__({})
        self._values = {name: value.strip() for name, value in data.items()}

    def label(self, name: str) -> str:
        return f"ConfigMap {SETTINGS_KEY}, key {name}"

    def choice(self, name: str, default: int, choices: tuple[int, ...]) -> int:
        number = self.number(name, default)
        if number not in choices:
            self.invalid(name, f"not one of {', '.join(map(str, choices))}")
        return number if number in choices else default

    def headers(self, name: str, config_maps: ConfigMapData) -> Headers:
        """Return the headers in the ConfigMap that a key names."""
        key = self.text(name, syntax=OBJECT_KEY)
        data = config_maps(key) if key else {}
        if data is None:
            self.invalid(name, "the name of a ConfigMap that does not exist")
            return ()
        headers = []
        for header, value in sorted((header, value.strip()) for header, value in data.items()):
            if "$" in value or CONTROL_CHARACTER.search(value) or len(value) > MAX_LENGTH or header.lower() == "host":
                self.problems.append(
                    f"{self.label(name)}: the header {header} is ignored: only fixed values of one line are supported, "
                    "and Host cannot be set"
                )
            else:
                headers.append((header, value))
        return tuple(headers)


def parse(data: Mapping[str, str], config_maps: ConfigMapData) -> GlobalSettings:
    """Parse a ConfigMap's data. Invalid and unsupported keys are reported in `problems`."""
    if not data:
        return DEFAULT_SETTINGS
    reader = _Keys(data)
    defaults = {name: reader.raw(name) for name in data.keys() & ANNOTATION_DEFAULTS}
    added, hidden = reader.headers("add-headers", config_maps), reader.words("hide-headers", TOKEN)
    hidden = tuple(name for name in hidden if name.lower() != "host")
    settings = GlobalSettings(
        defaults=defaults,
        clients=_clients(reader),
        hsts=reader.flag("hsts", default=True) if reader.has("hsts") else None,
        hsts_value=_hsts(reader),
        redirect_code=reader.choice("http-redirect-code", 308, (301, 302, 307, 308)),
        limit_status=reader.choice("limit-req-status-code", 503, LIMIT_STATUSES),
        no_auth_paths=reader.words("no-auth-locations") if "no-auth-locations" in data else (CHALLENGES,),
        no_tls_redirect_paths=reader.words("no-tls-redirect-locations") or (CHALLENGES,),
        blocked=reader.cidrs("block-cidrs"),
        request_headers=reader.headers("proxy-set-headers", config_maps),
        response_headers=HeaderChanges(set=added, remove=hidden) if added or hidden else None,
        default_certificate=reader.text("default-ssl-certificate", syntax=OBJECT_KEY),
    )
    for name in sorted(reader.unread()):
        if _may_restrict(name, reader.raw(name)):
            reader.problems.append(f"{reader.label(name)} is not supported and may restrict access, so {REJECTED}")
            reader.refused = True
        elif not NO_EFFECT.fullmatch(name):
            reader.problems.append(f"{reader.label(name)} is not supported")
    return replace(settings, refused=reader.refused, problems=tuple(reader.problems))


def _may_restrict(name: str, value: str) -> bool:
    """Whether a key that `parse` does not read may keep clients out."""
    is_set = value.lower() not in ("", "false")
    return is_set and bool(SOUNDS_RESTRICTIVE.fullmatch(name) or ACCESS_CONTROLS.fullmatch(name))


def _clients(reader: _Keys) -> ClientSettings:
    forwarded, proxy_protocol = reader.flag("use-forwarded-headers"), reader.flag("use-proxy-protocol")
    real_ip, full = reader.flag("enable-real-ip") and not proxy_protocol, reader.flag("compute-full-forwarded-for")
    header, trusted = reader.text("forwarded-for-header", "X-Forwarded-For", TOKEN), reader.cidrs("proxy-real-ip-cidr")
    return ClientSettings(
        proxy_protocol=proxy_protocol,
        trusted=(trusted or ANYWHERE) if forwarded or proxy_protocol or real_ip else (),
        address_header=header.lower() if forwarded or real_ip else "",
        forwarded_headers=forwarded,
        full_forwarded_for=forwarded and full,
        drop_underscores=not reader.flag("enable-underscores-in-headers", default=True),
    )


def _hsts(reader: _Keys) -> str:
    parts = [f"max-age={reader.number('hsts-max-age', HSTS_MAX_AGE_S)}"]
    if reader.flag("hsts-include-subdomains", default=True):
        parts.append("includeSubDomains")
    if reader.flag("hsts-preload"):
        parts.append("preload")
    return "; ".join(parts)
