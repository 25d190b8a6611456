"""Parses URLs as Go's net/url does. Python's parser accepts other URLs, and splits some of them differently."""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, unquote, unquote_plus, unquote_to_bytes

_SCHEME: Final = re.compile(r"([a-zA-Z][-a-zA-Z0-9+.]*):")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")
_BAD_ESCAPE: Final = re.compile(r"%(?![0-9a-fA-F]{2})")
_USER: Final = re.compile(r"[-\w.:~!$&'()*+,;=%@]*", re.ASCII)
_PORT: Final = re.compile(r"(:[0-9]*)?")
# A host name may escape only the percent sign and non-ASCII bytes.
_HOST: Final = re.compile(r"""(?:[-\w.~!$&'()*+,;=:\[\]<>"]|[^\x00-\x7f]|%25|%[89a-fA-F][0-9a-fA-F])*""", re.ASCII)
_ESCAPED_PATH: Final = re.compile(r"[-\w.~!$&'()*+,;=:@\[\]%/]*", re.ASCII)


@dataclass(frozen=True, slots=True)
class Url:
    """A parsed URL. `opaque` is what follows the scheme in a URL without a path, such as mailto:a@example.com."""

    scheme: str = ""
    opaque: str = ""
    user: str = ""
    host: str = ""
    escaped_path: str = ""
    query: str = ""
    fragment: str = ""
    CEL = "url"

    def host_and_port(self) -> tuple[str, str]:
        name, colon, port = self.host.rpartition(":")
        if not colon or not _PORT.fullmatch(colon + port):
            name, port = self.host, ""
        if name.startswith("[") and name.endswith("]"):
            name = name[1:-1]
        return name, port

    def parameters(self) -> dict[str, list[str]]:
        """Return the query's values by key, without the malformed ones."""
        values: dict[str, list[str]] = {}
        for pair in self.query.split("&"):
            if pair and ";" not in pair and not _BAD_ESCAPE.search(pair):
                key, _, value = pair.partition("=")
                values.setdefault(unquote_plus(key), []).append(unquote_plus(value))
        return values


def request_uri_problem(text: str) -> str | None:
    """Return why a string is neither an absolute URL nor an absolute path, or None."""
    try:
        _parse(text, is_request=True)
    except ValueError as error:
        return f'parse "{text[:100]}": {error}'
    return None


def parse_url(text: str) -> Url:
    """Parse an absolute URL or an absolute path. Raises ValueError."""
    if problem := request_uri_problem(text):
        raise ValueError(problem)
    return _parse(text, is_request=False)


def _parse(text: str, *, is_request: bool) -> Url:
    """Parse a URL. The target of an HTTP request has no fragment, and has a host only after a scheme."""
    if not text:
        raise ValueError("empty url")
    if _CONTROL.search(text):
        raise ValueError("net/url: invalid control character in URL")
    if text == "*":
        return Url(escaped_path="*")
    scheme = fragment = ""
    if not is_request:
        text, _, fragment = text.partition("#")
        _check_escapes(fragment)
    if match := _SCHEME.match(text):
        scheme, text = match[1].lower(), text[match.end() :]
    path, _, query = text.partition("?")
    if not path.startswith("/"):
        if not scheme:
            raise ValueError("invalid URI for request")
        return Url(scheme, opaque=path, query=query, fragment=fragment)
    user = host = ""
    if path.startswith("//") and (scheme or not (is_request or path.startswith("///"))):
        authority, slash, path = path[2:].partition("/")
        path = slash + path
        user, _, host = authority.rpartition("@")
        _check_host(host)
        if not _USER.fullmatch(user):
            raise ValueError("net/url: invalid userinfo")
        _check_escapes(user)
    _check_escapes(path)
    if not _ESCAPED_PATH.fullmatch(path):
        path = quote(unquote_to_bytes(path), safe="$&+,/:;=@")
    return Url(scheme, user=user, host=unquote(host), escaped_path=path, query=query, fragment=fragment)


def _check_escapes(text: str) -> None:
    if match := _BAD_ESCAPE.search(text):
        raise ValueError(f'invalid URL escape "{text[match.start() : match.start() + 3]}"')


def _check_host(host: str) -> None:
    port = host[host.rfind(":") :] if ":" in host else ""
    if host.startswith("["):
        address, bracket, port = host[1:].rpartition("]")
        if not bracket:
            raise ValueError("missing ']' in host")
        try:
            ipaddress.IPv6Address(unquote(address))
        except ValueError:
            raise ValueError("invalid IP-literal") from None
    if not _PORT.fullmatch(port):
        raise ValueError(f'invalid port "{port[:60]}" after host')
    if not _HOST.fullmatch(host):
        raise ValueError("invalid character in host name")
