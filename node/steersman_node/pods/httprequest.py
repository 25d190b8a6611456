"""The request of an httpGet probe or hook, byte for byte as Go's HTTP client sends it for the kubelet. Pure.

Sources: k8s.io/kubernetes/pkg/probe/http/request.go, and Go's net/url and net/http.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Final
from urllib.parse import quote, unquote_to_bytes, urljoin, urlsplit

from steersman.types.core import HTTPGetAction

PROBE_AGENT: Final = "kube-probe/1.37"  # servers often exempt this user agent from authentication and logging
HOOK_AGENT: Final = "kube-lifecycle/1.37"

_NOT_COPIED: Final = ("Host", "User-Agent", "Content-Length", "Transfer-Encoding", "Trailer")
_PATH_PUNCTUATION: Final = "$&+,/:;=@"  # never escaped
_ESCAPED_PATH: Final = re.compile(r"[A-Za-z0-9._~$&+,/:;=@!'()*\[\]%-]*")
_BAD_ESCAPE: Final = re.compile(r"%(?![0-9A-Fa-f]{2})")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")


@dataclass(frozen=True, slots=True)
class Request:
    """A GET request. `target` is the escaped path with the query, and `host` replaces `server` in the Host header."""

    scheme: str
    server: str
    target: str
    headers: tuple[tuple[str, str], ...]
    host: str = ""
    referer: str = ""

    @property
    def url(self) -> str:
        return f"{self.scheme}://{self.server}{self.target}"

    @property
    def hostname(self) -> str:
        return urlsplit(f"//{self.server}").hostname or ""

    def redirected(self, location: str) -> Request:
        """Return the request for a Location header. Raises ValueError."""
        url = urlsplit(urljoin(self.url, location))
        is_downgrade = (self.scheme, url.scheme) == ("https", "http")
        return replace(
            self,
            scheme=url.scheme,
            server=url.netloc.rpartition("@")[2],
            target=_escape(url.path) + (f"?{url.query}" if url.query else ""),
            host="" if urlsplit(location).scheme else self.host,
            referer="" if is_downgrade else self.url,
        )

    def without_tls(self) -> Request:
        headers = tuple(header for header in self.headers if header[0] != "Authorization")
        return replace(self, scheme="http", headers=headers)

    def encode(self) -> bytes:
        """Raises ValueError if a header's value has a control character."""
        headers = [("Host", self.host or self.server), *self.headers]
        if self.referer and "Referer" not in dict(headers):
            headers.append(("Referer", self.referer))
        for name, value in headers:
            if _CONTROL.search(value.replace("\t", " ")):
                raise ValueError(f'invalid header field value for "{name}"')
        lines = [f"GET {self.target} HTTP/1.1", *(f"{name}: {value.strip()}" for name, value in headers), "", ""]
        return "\r\n".join(lines).encode()


def build(action: HTTPGetAction, server: str, *, is_hook: bool) -> Request:
    """Return the first request of a probe or hook. `server` is a host with its port."""
    values: dict[str, list[str]] = {}
    for header in action.http_headers:
        values.setdefault("-".join(map(str.capitalize, header.name.split("-"))), []).append(header.value)
    if not values.setdefault("Accept", ["*/*"])[0]:
        del values["Accept"]
    agent = values.get("User-Agent", [HOOK_AGENT if is_hook else PROBE_AGENT])[0]
    headers = [("User-Agent", agent)] if agent else []
    headers += [(name, value) for name in sorted(values) if name not in _NOT_COPIED for value in values[name]]
    if is_hook and not values.keys() & {"Accept-Encoding", "Range"}:
        headers.append(("Accept-Encoding", "gzip"))
    connection = values.get("Connection", [""])[0].lower()
    if not is_hook and "close" not in connection and not ("upgrade" in connection and "Upgrade" in values):
        headers.append(("Connection", "close"))
    scheme = action.scheme.lower() or "http"
    return Request(scheme, server, _target(action.path), tuple(headers), host=values.get("Host", [""])[0])


def _target(text: str) -> str:
    """Return the escaped path and the query of an action's `path`. Text that is no valid URL is all path."""
    reference, _, fragment = text.partition("#")
    path, mark, query = reference.partition("?")
    if _CONTROL.search(reference) or _BAD_ESCAPE.search(path) or _BAD_ESCAPE.search(fragment):
        return "/" + quote(text.removeprefix("/"), safe=_PATH_PUNCTUATION)
    if server := re.match(r"(?:https?:)?//[^/]+", path):
        path = path[server.end() :]
    return _escape(path) + mark + query


def _escape(path: str) -> str:
    if not _ESCAPED_PATH.fullmatch(path):
        path = quote(unquote_to_bytes(path), safe=_PATH_PUNCTUATION)
    return "/" + path.removeprefix("/")
