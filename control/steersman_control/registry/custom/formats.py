"""The string formats that Kubernetes checks in custom objects.

Other string formats are ignored. Number formats are checked with the numeric bounds in `keywords`.

Sources: k8s.io/apiextensions-apiserver (the list of formats), k8s.io/kube-openapi/pkg/validation/strfmt (their syntax).
"""

from __future__ import annotations

import base64
import datetime as dt
import ipaddress
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from steersman_control import cel
from steersman_control.cel.times import is_date_time, parse_duration_format
from steersman_control.registry import formats as names

HOST_MAX: Final = 255  # bytes of a host name
HOST_LABEL_MAX: Final = 63
_UNCHECKED_FORMATS: Final = ("creditcard", "isbn", "isbn10", "isbn13", "password")

Check = Callable[[str], bool]


def matches_format(format_name: str, text: str) -> bool:
    """Whether a string matches a format; always true for a format that is not checked."""
    check = _FORMATS.get(format_name.replace("-", ""))
    return check is None or check(text)


def is_string_format(format_name: str) -> bool:
    """Whether Kubernetes knows a format."""
    name = format_name.replace("-", "")
    return name in _FORMATS or name in _UNCHECKED_FORMATS


def _parses(parse: Callable[[str], Any]) -> Check:
    def check(text: str) -> bool:
        try:
            parse(text)
        except (ValueError, cel.EvaluationError):
            return False
        return True

    return check


def _matches(pattern: str) -> Check:
    compiled = re.compile(pattern, re.ASCII)
    return lambda text: compiled.fullmatch(text) is not None


# --- times ---

_is_date: Final = _parses(dt.date.fromisoformat)


def _date(text: str) -> bool:
    return len(text) == len("2006-01-02") and _is_date(text)


# --- network addresses ---


def _address(separator: str) -> Check:
    """Return a check for an IP address that contains `separator`; an IPv4 address within IPv6 therefore counts as both."""
    parses = _parses(ipaddress.ip_address)
    return lambda text: separator in text and "%" not in text and parses(text)


_LEADING_ZEROS: Final = re.compile(r"\b0{1,64}(?=[0-9a-fA-F])")


def _with_leading_zeros(check: Check) -> Check:
    """Return a check that also accepts an address such as 010.0.0.1."""
    return lambda text: check(_LEADING_ZEROS.sub("", text))


def _cidr(text: str) -> bool:
    length = text.partition("/")[2]
    return length.isascii() and length.isdecimal() and _parses(ipaddress.ip_interface)(text)


# Labels consist of letters, digits and symbols, with hyphens only inside. A name with a single label may have a hyphen
# only as its second character.
_W: Final = r"a-zA-Z0-9\p{S}\p{L}"
_HOST: Final = rf"^([{_W}](-?[{_W}]{{0,62}})?|([{_W}]([-{_W}]{{0,61}}[{_W}])?\.)+[{_W}](-?[{_W}]){{1,62}})$"


def _host(text: str) -> bool:
    sizes = [len(label.encode()) for label in text.split(".")]
    return (
        sum(sizes) + len(sizes) - 1 <= HOST_MAX
        and max(sizes) <= HOST_LABEL_MAX
        and cel.regex(_HOST).search(text) is not None
    )


_is_scheme: Final = _matches(r"[a-zA-Z][-a-zA-Z0-9+.]*")
_is_authority: Final = _matches(
    r"([-\w.~!$&'()*+,;=:%]*@)?(\[[^\]]+\]|(?:[-\w.~!$&'()*+,;=<>\"]|[^\x00-\x7f]|%[0-9a-fA-F]{2})*)(:\d*)?"
)
_UNESCAPED: Final = re.compile(r"%(?![0-9a-fA-F]{2})")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")


def _uri(text: str) -> bool:
    """Whether a string is a valid HTTP request target: an absolute path, a URI with a scheme, or "*"."""
    if not text or _CONTROL.search(text):
        return False
    scheme, colon, rest = text.partition(":")
    if not (colon and _is_scheme(scheme)):
        return text == "*" or (text.startswith("/") and not _UNESCAPED.search(text.partition("?")[0]))
    if not rest.startswith("/"):
        return True
    path = rest.partition("?")[0]
    if path.startswith("//"):
        authority, _, path = path[2:].partition("/")
        if not _is_authority(authority):
            return False
    return not _UNESCAPED.search(path)


# --- checks by format name ---

_HEX: Final = "[0-9a-fA-F]"
_BYTE: Final = r"\s*(0|[1-9]\d?|1\d\d|2[0-4]\d|25[0-5])\s*"


def _uuid(version: str = _HEX, variant: str = _HEX) -> Check:
    return _matches(f"{_HEX}{{8}}-?{_HEX}{{4}}-?{version}{_HEX}{{3}}-?{variant}{_HEX}{{3}}-?{_HEX}{{12}}")


_FORMATS: Final[Mapping[str, Check]] = {
    "bsonobjectid": _matches(f"{_HEX}{{24}}"),
    "byte": lambda text: bool(text) and _parses(lambda encoded: base64.b64decode(encoded, validate=True))(text),
    "cidr": _with_leading_zeros(_cidr),
    "date": _date,
    "datetime": is_date_time,
    "duration": _parses(parse_duration_format),
    "email": _matches(r"[^@<>]*<[^@\s<>]+@[^@\s<>]+>\s*|\s*[^@\s<>]+@[^@\s<>]+\s*"),
    "hexcolor": _matches(f"#?({_HEX}{{3}}|{_HEX}{{6}})"),
    "hostname": _host,
    "ipv4": _with_leading_zeros(_address(".")),
    "ipv6": _address(":"),
    "k8slongname": lambda text: names.dns_subdomain(text) is None,
    "k8sshortname": lambda text: names.dns_label(text) is None,
    "mac": _matches(
        rf"{_HEX}{{2}}([:-])({_HEX}{{2}}\1){{4}}(({_HEX}{{2}}\1){{2}}|({_HEX}{{2}}\1){{14}})?{_HEX}{{2}}"
        rf"|{_HEX}{{4}}(\.{_HEX}{{4}}){{2,3}}|{_HEX}{{4}}(\.{_HEX}{{4}}){{9}}"
    ),
    "rgbcolor": _matches(rf"rgb\({_BYTE},{_BYTE},{_BYTE}\)"),
    "ssn": _matches(r"\d{3}[- ]?\d{2}[- ]?\d{4}"),
    "uri": _uri,
    "uuid": _uuid(),
    "uuid3": _uuid("3"),
    "uuid4": _uuid("4", "[89abAB]"),
    "uuid5": _uuid("5", "[89abAB]"),
}
