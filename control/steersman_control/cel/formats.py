"""The named formats of CEL's `format` library (k8s.io/apiserver/pkg/cel/library/format.go).

An expression can read and compare the messages, so they are exactly Kubernetes'.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from steersman_common.text.names import DNS_LABEL, LABEL_MAX, SUBDOMAIN_MAX
from steersman_control.cel.times import is_date, is_date_time
from steersman_control.cel.urls import request_uri_problem

Check = Callable[[str], list[str]]

_SUBDOMAIN: Final = rf"{DNS_LABEL}(\.{DNS_LABEL})*"
_LABEL_1035: Final = "[a-z]([-a-z0-9]*[a-z0-9])?"
_NAME: Final = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
_UUID: Final = re.compile(r"[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/]+={0,2}")
_ALPHANUMERIC_ENDS: Final = "and must start and end with an alphanumeric character"
_NAME_RULE: Final = f"consist of alphanumeric characters, '-', '_' or '.', {_ALPHANUMERIC_ENDS}"


@dataclass(frozen=True, slots=True)
class Format:
    """A named format. `problems` returns why a string does not match it."""

    name: str
    problems: Check
    CEL = "format"


def _explanation(rule: str, pattern: str, *examples: str) -> str:
    listed = " or ".join(f"'{example}', " for example in examples)
    return f"{rule} (e.g. {listed}regex used for validation is '{pattern}')"


def _syntax(pattern: str, limit: int, unit: str, rule: str, *examples: str) -> Check:
    compiled = re.compile(pattern)

    def problems(text: str) -> list[str]:
        messages = []
        if len(text.encode()) > limit:
            messages.append(f"must be no more than {limit} {unit}")
        if not compiled.fullmatch(text):
            messages.append(_explanation(rule, pattern, *examples))
        return messages

    return problems


_name = _syntax(_NAME, LABEL_MAX, "bytes", f"must {_NAME_RULE}", "MyName", "my.name", "123-abc")
_label_value = _syntax(
    f"({_NAME})?",
    LABEL_MAX,
    "bytes",
    f"a valid label must be an empty string or {_NAME_RULE}",
    "MyValue",
    "my_value",
    "12345",
)
_label_syntax = _syntax(
    DNS_LABEL,
    LABEL_MAX,
    "characters",
    f"a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', {_ALPHANUMERIC_ENDS}",
    "my-name",
    "123-abc",
)
_label_1035 = _syntax(
    _LABEL_1035,
    LABEL_MAX,
    "characters",
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, "
    "and end with an alphanumeric character",
    "my-name",
    "abc-123",
)
_subdomain = _syntax(
    _SUBDOMAIN,
    SUBDOMAIN_MAX,
    "characters",
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', "
    + _ALPHANUMERIC_ENDS,
    "example.com",
)


def _label(text: str) -> list[str]:
    messages = _label_syntax(text)
    if "." in text and re.fullmatch(_SUBDOMAIN, text):
        messages[-1] = "must not contain dots"
    return messages


def _prefix(check: Check) -> Check:
    """Adapt a name check to name prefixes, which may end in a dash. Kubernetes also skips the character before it."""
    return lambda text: check(text[:-2] + "a" if len(text) > 1 and text.endswith("-") else text)


def _qualified(text: str) -> list[str]:
    prefix, slash, name = text.rpartition("/")
    if "/" in prefix:
        rule = _explanation(f"a valid label key must {_NAME_RULE}", _NAME, "MyName", "my.name", "123-abc")
        return [f"{rule} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"]
    messages = []
    if slash:
        messages += [f"prefix part {problem}" for problem in (_subdomain(prefix) if prefix else ["must be non-empty"])]
    if not name:
        messages.append("name part must be non-empty")
    return messages + [f"name part {problem}" for problem in _name(name)]


def _uri(text: str) -> list[str]:
    problem = request_uri_problem(text)
    return [problem] if problem else []


def _is_base64(text: str) -> bool:
    return len(text) % 4 == 0 and _BASE64.fullmatch(text) is not None


def _requires(is_valid: Callable[[str], object], message: str) -> Check:
    return lambda text: [] if is_valid(text) else [message]


NAMED: Final = {
    named_format.name: named_format
    for named_format in (
        Format("dns1123Label", _label),
        Format("dns1123Subdomain", _subdomain),
        Format("dns1035Label", _label_1035),
        Format("qualifiedName", _qualified),
        Format("dns1123LabelPrefix", _prefix(_label)),
        Format("dns1123SubdomainPrefix", _prefix(_subdomain)),
        Format("dns1035LabelPrefix", _prefix(_label_1035)),
        Format("labelValue", _label_value),
        Format("uri", _uri),
        Format("uuid", _requires(_UUID.fullmatch, "does not match the UUID format")),
        Format("byte", _requires(_is_base64, "invalid base64")),
        Format("date", _requires(is_date, "invalid date")),
        Format("datetime", _requires(is_date_time, "invalid datetime")),
    )
}
