"""The syntax of DNS names, label keys and label values. Each function returns why a value is invalid, or None."""

from __future__ import annotations

import re

LABEL_MAX = 63  # bytes of a DNS label
SUBDOMAIN_MAX = 253  # bytes of a DNS name

DNS_LABEL = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_SUBDOMAIN = rf"{DNS_LABEL}(\.{DNS_LABEL})*"
_QUALIFIED = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
_VALUE = "(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?"

_subdomain = re.compile(_SUBDOMAIN).fullmatch
_qualified = re.compile(_QUALIFIED).fullmatch
_value = re.compile(_VALUE).fullmatch


def too_long(limit: int) -> str:
    return f"must have at most {limit} characters"


def dns_subdomain(value: str) -> str | None:
    """RFC 1123 subdomain: most names."""
    if len(value) > SUBDOMAIN_MAX:
        return too_long(SUBDOMAIN_MAX)
    if not _subdomain(value):
        return (
            "must be an RFC 1123 name: lower-case letters, digits, '-' and '.', with each part starting and ending "
            "with a letter or digit (e.g. 'example.com')"
        )
    return None


def qualified_name(value: str) -> str | None:
    """A label or annotation key: a name with an optional DNS prefix."""
    prefix, slash, name = value.rpartition("/")
    if slash:
        if not prefix:
            return "the prefix before '/' must not be empty: use a DNS name (e.g. 'example.com/name')"
        if "/" in prefix:
            return "must contain at most one '/' (e.g. 'example.com/name')"
        if problem := dns_subdomain(prefix):
            return f"the prefix before '/' {problem}"
    if not name:
        return "the name is empty"
    if len(name) > LABEL_MAX:
        return f"the name {too_long(LABEL_MAX)}"
    if not _qualified(name):
        return (
            "the name must consist of letters, digits, '-', '_' and '.', and must start and end with a letter or "
            "digit (e.g. 'MyName' or 'my.name')"
        )
    return None


def label_value(value: str) -> str | None:
    if len(value) > LABEL_MAX:
        return too_long(LABEL_MAX)
    if not _value(value):
        return (
            "a label value must be empty or consist of letters, digits, '-', '_' and '.', and must start and end "
            "with a letter or digit (e.g. 'MyValue' or '12345')"
        )
    return None
