"""The named formats of CEL's `format` library (k8s.io/apiserver/pkg/cel/library/format.go)."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from control.cel.values import EvaluationError, parse_timestamp

_LABEL = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_LABEL_1035 = "[a-z]([-a-z0-9]*[a-z0-9])?"
_NAME = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"


@dataclass(frozen=True, slots=True)
class Format:
    """A named format. `problem` returns why a string does not match it, or None."""

    name: str
    problem: Callable[[str], str | None]
    CEL = "format"


def _matcher(pattern: str, limit: int, message: str) -> Callable[[str], str | None]:
    compiled = re.compile(pattern)

    def problem(text: str) -> str | None:
        if len(text) > limit:
            return f"must be no more than {limit} characters"
        return None if compiled.fullmatch(text) else f"{message} (regex used for validation is '{pattern}')"

    return problem


def _prefix(problem: Callable[[str], str | None]) -> Callable[[str], str | None]:
    """Adapt a name check to name prefixes, which may end in a dash."""
    return lambda text: problem(text[:-1] + "a" if text.endswith("-") else text)


_name = _matcher(_NAME, 63, "must consist of alphanumeric characters, '-', '_' or '.'")
_label = _matcher(
    _LABEL, 63, "must consist of lower case alphanumeric characters or '-', and start and end alphanumeric"
)
_label_1035 = _matcher(
    _LABEL_1035, 63, "must consist of lower case alphanumeric characters or '-', and start with a letter"
)
_subdomain = _matcher(
    rf"{_LABEL}(\.{_LABEL})*",
    253,
    "must consist of lower case alphanumeric characters, '-' or '.', and start and end alphanumeric",
)


def _qualified(text: str) -> str | None:
    prefix, slash, name = text.rpartition("/")
    if slash and (not prefix or _subdomain(prefix)):
        return "the prefix part must be a DNS subdomain"
    return _name(name)


def _label_value(text: str) -> str | None:
    return None if not text else _name(text)


def _uri(text: str) -> str | None:
    try:
        parts = urlsplit(text)
    except ValueError as error:
        return str(error)
    return None if parts.scheme or text.startswith("/") else "invalid URI for request"


def _uuid(text: str) -> str | None:
    match = re.fullmatch(r"[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}", text)
    return None if match else "does not match the UUID format"


def _byte(text: str) -> str | None:
    try:
        base64.b64decode(text, validate=True)
    except ValueError:
        return "invalid base64"
    return None


def _date(text: str) -> str | None:
    if not re.fullmatch(r"\d{4}-\d{2}-\d{2}", text):
        return "invalid date"
    return _time(text)


def _time(text: str) -> str | None:
    try:
        parse_timestamp(text)
    except EvaluationError as error:
        return str(error)
    return None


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
        Format("uuid", _uuid),
        Format("byte", _byte),
        Format("date", _date),
        Format("datetime", _time),
    )
}
