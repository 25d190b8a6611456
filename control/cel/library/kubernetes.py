"""Kubernetes' own types: URLs, quantities, semantic versions, addresses, named formats, keys of JSON patches."""

from __future__ import annotations

import ipaddress
from typing import Any
from urllib.parse import parse_qs, urlsplit

from control.cel import formats
from control.cel.library.overloads import add, is_convertible, method
from control.cel.types import (
    BOOL,
    CIDR,
    DOUBLE,
    FORMAT,
    INT,
    IP,
    QUANTITY,
    SEMVER,
    STRING,
    URL,
    list_of,
    map_of,
    optional_of,
)
from control.cel.values import INT_MAX, INT_MIN, NONE, Cidr, EvaluationError, Ip, Optional, Quantity, Url, parse_semver
from steersman import quantity as quantities

# --- URLs ---


def _url(text: str) -> Url:
    try:
        parts = urlsplit(text)
        _ = parts.port
    except ValueError as error:
        raise EvaluationError(f"URL parse error during conversion from string: {error}") from None
    if not (parts.scheme or text.startswith("/")) or any(c.isspace() for c in text):
        raise EvaluationError(
            f'URL parse error during conversion from string: parse "{text[:100]}": invalid URI for request'
        )
    return Url(parts)


def _host(url: Url) -> str:
    return url.parts.netloc.rpartition("@")[2]


add("url", (STRING,), URL, _url)
add("isURL", (STRING,), BOOL, is_convertible(_url))
method("getScheme", (URL,), STRING, lambda u: u.parts.scheme)
method("getHost", (URL,), STRING, _host)
method("getHostname", (URL,), STRING, lambda u: u.parts.hostname or "")
method("getPort", (URL,), STRING, lambda u: str(u.parts.port) if u.parts.port is not None else "")
method("getEscapedPath", (URL,), STRING, lambda u: u.parts.path)
method("getQuery", (URL,), map_of(STRING, list_of(STRING)), lambda u: parse_qs(u.parts.query, keep_blank_values=True))


# --- quantities ---


def _quantity(text: str) -> Quantity:
    try:
        return Quantity(quantities.parse(text))
    except (ValueError, ArithmeticError):
        raise EvaluationError(
            "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
        ) from None


def _as_integer(value: Quantity) -> int:
    if not INT_MIN <= value.value <= INT_MAX or value.value != int(value.value):
        raise EvaluationError("cannot convert value to integer")
    return int(value.value)


def _sign(value: Any) -> int:
    return int(value > 0) - int(value < 0)


add("quantity", (STRING,), QUANTITY, _quantity)
add("isQuantity", (STRING,), BOOL, is_convertible(_quantity))
method("sign", (QUANTITY,), INT, lambda q: _sign(q.value))
method("isInteger", (QUANTITY,), BOOL, is_convertible(_as_integer))
method("asInteger", (QUANTITY,), INT, _as_integer)
method("asApproximateFloat", (QUANTITY,), DOUBLE, lambda q: float(q.value))
method("add", (QUANTITY, QUANTITY), QUANTITY, lambda a, b: Quantity(a.value + b.value))
method("add", (QUANTITY, INT), QUANTITY, lambda a, b: Quantity(a.value + b))
method("sub", (QUANTITY, QUANTITY), QUANTITY, lambda a, b: Quantity(a.value - b.value))
method("sub", (QUANTITY, INT), QUANTITY, lambda a, b: Quantity(a.value - b))
method("isLessThan", (QUANTITY, QUANTITY), BOOL, lambda a, b: a.value < b.value)
method("isGreaterThan", (QUANTITY, QUANTITY), BOOL, lambda a, b: a.value > b.value)
method("compareTo", (QUANTITY, QUANTITY), INT, lambda a, b: _sign(a.value - b.value))


# --- versions ---


add("semver", (STRING,), SEMVER, parse_semver)
add("semver", (STRING, BOOL), SEMVER, lambda text, normalize: parse_semver(text, normalize=normalize))
add("isSemver", (STRING,), BOOL, is_convertible(parse_semver))
add("isSemver", (STRING, BOOL), BOOL, is_convertible(lambda text, normalize: parse_semver(text, normalize=normalize)))
for _index, _name in enumerate(("major", "minor", "patch")):
    method(_name, (SEMVER,), INT, lambda version, index=_index: version.numbers[index])
method("isLessThan", (SEMVER, SEMVER), BOOL, lambda a, b: a < b)
method("isGreaterThan", (SEMVER, SEMVER), BOOL, lambda a, b: b < a)
method("compareTo", (SEMVER, SEMVER), INT, lambda a, b: int(b < a) - int(a < b))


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
    try:
        if "/" not in text:
            raise ValueError
        interface = ipaddress.ip_interface(text)
    except ValueError:
        raise EvaluationError(f'network address parse error during conversion from string: "{text[:60]}"') from None
    return Cidr(interface.network, interface.ip)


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
method(
    "isLinkLocalMulticast",
    (IP,),
    BOOL,
    lambda ip: ip.address in ipaddress.ip_network("224.0.0.0/24" if ip.address.version == 4 else "ff02::/16"),
)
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
    problem = named_format.problem(text)
    return NONE if problem is None else Optional(True, [problem])


add("format.named", (STRING,), optional_of(FORMAT), _named_format)
for _format in formats.NAMED.values():
    add(f"format.{_format.name}", (), FORMAT, lambda named_format=_format: named_format)
method("validate", (FORMAT, STRING), optional_of(list_of(STRING)), _format_problems)


# --- patches ---


add("jsonpatch.escapeKey", (STRING,), STRING, lambda key: key.replace("~", "~0").replace("/", "~1"))
