"""Kubernetes' own types: URLs, addresses, named formats, keys of JSON patches."""

from __future__ import annotations

import ipaddress
import re
from typing import Any, Final

from steersman_control.cel import formats
from steersman_control.cel.budget import charge
from steersman_control.cel.library.overloads import add, is_convertible, method
from steersman_control.cel.types import BOOL, CIDR, FORMAT, INT, IP, STRING, URL, list_of, map_of, optional_of
from steersman_control.cel.urls import Url, parse_url, request_uri_problem
from steersman_control.cel.values import NONE, Cidr, EvaluationError, Ip, Optional

_PREFIX_LENGTH: Final = re.compile(r"0|[1-9][0-9]{0,2}")

# --- URLs ---


def _url(text: str) -> Url:
    try:
        return parse_url(text)
    except ValueError as error:
        raise EvaluationError(f"URL parse error during conversion from string: {error}") from None


add("url", (STRING,), URL, _url)
add("isURL", (STRING,), BOOL, lambda text: request_uri_problem(text) is None)
method("getScheme", (URL,), STRING, lambda url: url.scheme)
method("getHost", (URL,), STRING, lambda url: url.host)
method("getHostname", (URL,), STRING, lambda url: url.host_and_port()[0])
method("getPort", (URL,), STRING, lambda url: url.host_and_port()[1])
method("getEscapedPath", (URL,), STRING, lambda url: url.escaped_path)
add(
    "getQuery",
    (URL,),
    map_of(STRING, list_of(STRING)),
    Url.parameters,
    method=True,
    sized=lambda frame, url: charge(frame, url.query),
)


# --- addresses ---


def _ip(text: str) -> Ip:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        raise EvaluationError(f'IP Address "{text[:60]}" parse error during conversion from string') from None
    if "%" in text:
        raise EvaluationError(f'IP address "{text[:60]}" with zone value is not allowed')
    if getattr(address, "ipv4_mapped", None) is not None:
        raise EvaluationError(f'IPv4-mapped IPv6 address "{text[:60]}" is not allowed')
    return Ip(address)


def _cidr(text: str) -> Cidr:
    invalid = EvaluationError(f'network address parse error during conversion from string: "{text[:60]}"')
    address, _, length = text.partition("/")
    if not _PREFIX_LENGTH.fullmatch(length):
        raise invalid
    try:
        return Cidr(ipaddress.ip_network(text, strict=False), _ip(address).address)
    except ValueError:
        raise invalid from None


def _is_link_local_multicast(ip: Ip) -> bool:
    octets: bytes = ip.address.packed
    if ip.address.version == 4:
        return octets[:3] == bytes((224, 0, 0))
    return octets[0] == 0xFF and octets[1] & 0x0F == 2


def _covers(cidr: Cidr, other: Any) -> bool:
    return bool(cidr.network.version == other.version and other in cidr.network)


def _covers_network(cidr: Cidr, other: Cidr) -> bool:
    return bool(cidr.network.version == other.network.version and other.network.subnet_of(cidr.network))


add("ip", (STRING,), IP, _ip)
add("isIP", (STRING,), BOOL, is_convertible(_ip))
add("string", (IP,), STRING, lambda ip: str(ip.address))
add("ip.isCanonical", (STRING,), BOOL, lambda text: str(_ip(text).address) == text)
method("family", (IP,), INT, lambda ip: ip.address.version)
method("isUnspecified", (IP,), BOOL, lambda ip: ip.address.is_unspecified)
method("isLoopback", (IP,), BOOL, lambda ip: ip.address.is_loopback)
method("isLinkLocalMulticast", (IP,), BOOL, _is_link_local_multicast)
method("isLinkLocalUnicast", (IP,), BOOL, lambda ip: ip.address.is_link_local)
method(
    "isGlobalUnicast",
    (IP,),
    BOOL,
    lambda ip: (
        not (
            ip.address.is_unspecified
            or ip.address.is_loopback
            or ip.address.is_multicast
            or ip.address.is_link_local
            or str(ip.address) == "255.255.255.255"
        )
    ),
)
add("cidr", (STRING,), CIDR, _cidr)
add("isCIDR", (STRING,), BOOL, is_convertible(_cidr))
add("string", (CIDR,), STRING, lambda cidr: f"{cidr.address}/{cidr.network.prefixlen}")
method("containsIP", (CIDR, IP), BOOL, lambda cidr, ip: _covers(cidr, ip.address))
method("containsIP", (CIDR, STRING), BOOL, lambda cidr, text: _covers(cidr, _ip(text).address))
method("containsCIDR", (CIDR, CIDR), BOOL, _covers_network)
method("containsCIDR", (CIDR, STRING), BOOL, lambda cidr, text: _covers_network(cidr, _cidr(text)))
method("ip", (CIDR,), IP, lambda cidr: Ip(cidr.address))
method("masked", (CIDR,), CIDR, lambda cidr: Cidr(cidr.network, cidr.network.network_address))
method("prefixLength", (CIDR,), INT, lambda cidr: cidr.network.prefixlen)


# --- formats ---


def _named_format(name: str) -> Optional:
    named_format = formats.NAMED.get(name)
    return NONE if named_format is None else Optional(True, named_format)


def _format_problems(named_format: formats.Format, text: str) -> Optional:
    problems = named_format.problems(text)
    return Optional(True, problems) if problems else NONE


add("format.named", (STRING,), optional_of(FORMAT), _named_format)
for _format in formats.NAMED.values():
    add(f"format.{_format.name}", (), FORMAT, lambda named_format=_format: named_format)
method("validate", (FORMAT, STRING), optional_of(list_of(STRING)), _format_problems)


# --- patches ---


add("jsonpatch.escapeKey", (STRING,), STRING, lambda key: key.replace("~", "~0").replace("/", "~1"))
