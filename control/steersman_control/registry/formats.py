"""Formats of names and other strings: each function returns why a value is invalid, or None if it is valid.

Sources: RFC 1123 and RFC 1035 labels as narrowed by k8s.io/apimachinery/pkg/util/validation.
"""

# ruff: noqa: PLC0414 - the functions that the agent shares are re-exported

from __future__ import annotations

import ipaddress
import re

from steersman_common.text.names import DNS_LABEL, too_long
from steersman_common.text.names import LABEL_MAX as LABEL_MAX
from steersman_common.text.names import SUBDOMAIN_MAX as SUBDOMAIN_MAX
from steersman_common.text.names import dns_subdomain as dns_subdomain
from steersman_common.text.names import label_value as label_value
from steersman_common.text.names import qualified_name as qualified_name

PORT_NAME_MAX = 15  # characters, by RFC 6335

_LABEL_1035 = "[a-z]([-a-z0-9]*[a-z0-9])?"
_CONFIG_KEY = "[-._a-zA-Z0-9]+"
_PORT_NAME = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"

_label = re.compile(DNS_LABEL).fullmatch
_label_1035 = re.compile(_LABEL_1035).fullmatch
_config_key = re.compile(_CONFIG_KEY).fullmatch
_port_name = re.compile(_PORT_NAME).fullmatch
_env_name = re.compile(r"[ -<>-~]+").fullmatch  # printable ASCII but "="
_percentage = re.compile(r"[0-9]+%").fullmatch


def path_segment(value: str) -> str | None:
    """Validate a name that only needs to be usable as a URL path segment, such as a role's name."""
    if value in (".", ".."):
        return f"may not be '{value}'"
    for forbidden in ("/", "%"):
        if forbidden in value:
            return f"may not contain '{forbidden}'"
    return None


def no_backsteps(value: str) -> str | None:
    return "must not contain '..'" if ".." in value.split("/") else None


def dns_label(value: str) -> str | None:
    """Validate an RFC 1123 label, such as the name of a container, volume or namespace."""
    if len(value) > LABEL_MAX:
        return too_long(LABEL_MAX)
    if not _label(value):
        return (
            "must be an RFC 1123 label: lower-case letters, digits and '-', starting and ending with a letter or "
            "digit (e.g. 'my-name' or '123-abc')"
        )
    return None


def dns_1035_label(value: str) -> str | None:
    """Validate an RFC 1035 label, such as the name of a kind or version."""
    if len(value) > LABEL_MAX:
        return too_long(LABEL_MAX)
    if not _label_1035(value):
        return (
            "must be an RFC 1035 label: lower-case letters, digits and '-', starting with a letter and ending with a "
            "letter or digit (e.g. 'my-name' or 'abc-123')"
        )
    return None


def driver_name(value: str) -> str | None:
    """Validate the name of a CSI or device driver: a DNS subdomain of at most 63 characters."""
    return too_long(LABEL_MAX) if len(value) > LABEL_MAX else dns_subdomain(value.lower())


def domain_path(value: str) -> str | None:
    """Validate the name of a controller, such as "acme.io/foo"."""
    domain, _, rest = value.partition("/")
    if not rest or dns_subdomain(domain):
        return "must be a domain-prefixed path (e.g. 'acme.io/foo')"
    return None


def config_key(value: str) -> str | None:
    """Validate a ConfigMap or Secret key, which may be used as a file name."""
    if len(value) > SUBDOMAIN_MAX:
        return too_long(SUBDOMAIN_MAX)
    if not _config_key(value):
        return "a key must consist of letters, digits, '-', '_' and '.' (e.g. 'key.name' or 'KEY_NAME')"
    if value == "." or value.startswith(".."):
        return "a key must not be '.' or start with '..', because it may be used as a file name"
    return None


def env_name(value: str) -> str | None:
    """Validate an environment variable's name, by the relaxed rules of Kubernetes 1.34."""
    if not _env_name(value):
        return "must consist of printable ASCII characters other than '='"
    return None


def port_name(value: str) -> str | None:
    """Validate a container port's name (an RFC 6335 service name)."""
    if len(value) > PORT_NAME_MAX:
        return too_long(PORT_NAME_MAX)
    if not _port_name(value) or "--" in value:
        return (
            "must consist of lower-case letters and digits, separated by single '-' characters (e.g. 'http' or "
            "'grpc-web')"
        )
    if not any(character.isalpha() for character in value):
        return "must have at least one letter"
    return None


def port_number(value: int) -> str | None:
    return None if 1 <= value <= 65535 else "must be between 1 and 65535, inclusive"


def ip_address(value: str) -> str | None:
    try:
        address = ipaddress.ip_address(value)
    except ValueError:
        address = None
    if address is None or "%" in value:  # Python accepts an IPv6 zone
        return "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
    return "must not be an IPv4-mapped IPv6 address" if _is_mapped(address) else None


def _is_mapped(address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
    return isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None


def endpoint_ip(text: str) -> str | None:
    """Validate that a well-formed IP address can be a Service endpoint."""
    address = ipaddress.ip_address(text)
    if address.is_unspecified:
        return f"may not be unspecified ({text})"
    if address.is_loopback:
        return "may not be in the loopback range (127.0.0.0/8, ::1/128)"
    if address.is_link_local:
        return "may not be in the link-local range (169.254.0.0/16, fe80::/10)"
    if address.is_multicast and (address.version == 6 or text.startswith("224.0.0.")):
        return "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"
    return None


def cidr(value: str) -> str | None:
    try:
        interface = ipaddress.ip_interface(value)
    except ValueError:
        interface = None
    if interface is None or "%" in value or not value.partition("/")[2].isdecimal():
        return "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
    if _is_mapped(interface.ip):
        return "must not have an IPv4-mapped IPv6 address"
    return (
        None if interface.ip == interface.network.network_address else "must not have bits set beyond the prefix length"
    )


def percentage(value: str) -> str | None:
    """Validate the string form of an IntOrString in a rolling update, such as "25%"."""
    return None if _percentage(value) else "must be an integer or a percentage (e.g. 3 or '25%')"
