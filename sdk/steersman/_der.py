"""Reads certificates in DER, because the client is installed without `cryptography`."""

from __future__ import annotations

import base64
import ipaddress
import re
from typing import Final

_VERSION_TAG: Final = 0xA0
_EXTENSIONS_TAG: Final = 0xA3
_DNS_TAG: Final = 0x82
_IP_ADDRESS_TAG: Final = 0x87
_ALTERNATIVE_NAMES_OID: Final = bytes((0x55, 0x1D, 0x11))  # 2.5.29.17


def certificates(pem: bytes) -> list[bytes]:
    """The certificates in a PEM file. Raises ValueError."""
    return [base64.b64decode(text) for text in re.findall(rb"-----BEGIN CERTIFICATE-----([^-]*)-", pem)]


def subject(der: bytes) -> bytes:
    """A certificate's subject, still encoded. Raises ValueError."""
    try:
        fields = [content for tag, content in elements(elements(elements(der)[0][1])[0][1]) if tag != _VERSION_TAG]
        _serial, _algorithm, _issuer, _validity, name, *_ = fields
    except (IndexError, ValueError):
        raise ValueError("the certificate is corrupt") from None
    return name


def alternative_names(der: bytes) -> list[str]:
    """The DNS names and IP addresses that a certificate is valid for. Raises ValueError."""
    try:
        fields = dict(elements(elements(elements(der)[0][1])[0][1]))
        if _EXTENSIONS_TAG not in fields:
            return []
        for _, extension in elements(elements(fields[_EXTENSIONS_TAG])[0][1]):
            (_, identifier), *_, (_, value) = elements(extension)
            if identifier == _ALTERNATIVE_NAMES_OID:
                names = elements(elements(value)[0][1])
                return [_name(tag, name) for tag, name in names if tag in (_DNS_TAG, _IP_ADDRESS_TAG)]
    except (IndexError, ValueError):
        raise ValueError("the certificate is corrupt") from None
    return []


def elements(der: bytes) -> list[tuple[int, bytes]]:
    """The tag and the content of each DER element."""
    parts = []
    while der:
        tag, length, start = der[0], der[1], 2
        if length & 0x80:
            start += length & 0x7F
            length = int.from_bytes(der[2:start])
        if start + length > len(der):
            raise ValueError("truncated")
        parts.append((tag, der[start : start + length]))
        der = der[start + length :]
    return parts


def _name(tag: int, value: bytes) -> str:
    return str(ipaddress.ip_address(value)) if tag == _IP_ADDRESS_TAG else value.decode("ascii")
