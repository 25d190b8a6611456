"""Answers a registry's authentication challenges: Basic, or a bearer token from the service that the challenge names.

Each server has its own Authorization header, so a redirect never carries one server's token to another. A server that
the registry redirects to may send a challenge of its own. It is answered anonymously, unless its token service is the
registry itself or the registry's own token service. Those are the only hosts that see the credentials.
"""

from __future__ import annotations

import base64
import json
import re
import threading
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import urlencode, urljoin

from steersman_common.images.errors import RegistryError
from steersman_common.images.logins import Credentials
from steersman_common.images.refusals import drain, refusal
from steersman_common.images.transport import Origin, Response, Transport

MAX_TOKEN_BYTES: Final = 1 << 20
MAX_REDIRECTS: Final = 10
REDIRECTS: Final = (301, 302, 303, 307, 308)
ANONYMOUS: Final = Credentials()

# A scheme's parameters are words or quoted strings (RFC 9110, 11.6.1).
_PARAMETER = re.compile(r'(?<![\w-])([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]+))')
_SCHEME = re.compile(r"(?:^|,)\s{0,100}(Basic|Bearer|Digest|Negotiate)(?=\s|,|$)", re.IGNORECASE)


def parse_challenges(headers: Sequence[str]) -> list[tuple[str, dict[str, str]]]:
    """Parse WWW-Authenticate headers into lower-case schemes and their parameters. A header may have several schemes."""
    challenges = []
    for header in headers:
        starts = [*_SCHEME.finditer(header)]
        ends = [*(start.start() for start in starts[1:]), len(header)]
        for start, end in zip(starts, ends, strict=False):
            parameters = {
                name.lower(): re.sub(r"\\(.)", r"\1", quoted) if quoted else plain
                for name, quoted, plain in _PARAMETER.findall(header[start.end() : end])
            }
            challenges.append((start[1].lower(), parameters))
    return challenges


class Authorizer:
    """The Authorization headers for one registry and one set of credentials."""

    def __init__(self, transport: Transport, registry: Origin, credentials: Credentials | None) -> None:
        self._transport = transport
        self._registry = registry
        self._credentials = credentials or ANONYMOUS
        self._trusted = {registry}
        self._headers: dict[Origin, str] = {}
        self._token_services: dict[Origin, dict[str, str]] = {}  # each server's last bearer challenge, without a scope
        self._lock = threading.Lock()

    def header(self, server: Origin) -> str:
        """Return the Authorization header for a server. It is empty until the server has sent a challenge."""
        return self._headers.get(server, "")

    def answer(self, response: Response, sent: str, scope: str) -> bool:
        """Prepare the header that a 401 asks for, and return whether to retry the request.

        `sent` is the Authorization header of the rejected request. Raises RegistryError.
        """
        server = Origin.of(response.url)
        challenges = dict(parse_challenges(response.headers.get_all("WWW-Authenticate") or ()))
        with self._lock:
            if self.header(server) != sent:  # another thread has renewed the header in the meantime
                return True
            # Harbor answers an expired token with a Basic challenge.
            if (bearer := challenges.get("bearer", self._token_services.get(server))) is not None:
                self._token_services[server] = {name: value for name, value in bearer.items() if name != "scope"}
                self._headers[server] = f"Bearer {self._token(server, bearer, scope)}"
                return True
            if "basic" in challenges and server == self._registry and self._credentials.username and not sent:
                self._headers[server] = _basic(self._credentials)
                return True
        return False

    def _token(self, server: Origin, challenge: Mapping[str, str], scope: str) -> str:
        """Return a bearer token: the configured token, or a new token from the service that the challenge names."""
        if server == self._registry and self._credentials.token:
            return self._credentials.token
        realm = challenge.get("realm", "")
        service = Origin.of(realm)
        if server == self._registry:
            self._trusted.add(service)
        credentials = self._credentials if service in self._trusted else ANONYMOUS
        scopes = challenge.get("scope", scope).split()
        fields = [("service", challenge["service"])] if "service" in challenge else []
        if credentials.identity_token:
            fields += [("grant_type", "refresh_token"), ("refresh_token", credentials.identity_token)]
            fields += [("client_id", "steersman"), ("scope", " ".join(scopes))]
            form = {"Content-Type": "application/x-www-form-urlencoded"}
            response = self._transport.send("POST", realm, form, urlencode(fields).encode())
        else:
            query = urlencode([*fields, *(("scope", name) for name in scopes)])
            response = self._get(f"{realm}{'&' if '?' in realm else '?'}{query}", credentials)
        if response.status >= 300:
            raise refusal(response, "token service")
        with response:
            body = response.read(MAX_TOKEN_BYTES)
        try:
            answer = json.loads(body)
            token = answer.get("token") or answer.get("access_token")
        except (ValueError, AttributeError):
            token = None
        if not isinstance(token, str) or not token.isprintable():
            raise RegistryError(f"token service {service}: the response contains no token")
        return token

    def _get(self, url: str, credentials: Credentials) -> Response:
        """Send a GET request and follow its redirects. Only trusted hosts receive the credentials."""
        for _ in range(MAX_REDIRECTS):
            send_credentials = credentials.username and Origin.of(url) in self._trusted
            response = self._transport.send(
                "GET", url, {"Authorization": _basic(credentials)} if send_credentials else {}
            )
            if response.status not in REDIRECTS:
                break
            drain(response)
            url = urljoin(url, response.headers.get("Location", ""))
        return response


def _basic(credentials: Credentials) -> str:
    return f"Basic {base64.b64encode(f'{credentials.username}:{credentials.password}'.encode()).decode()}"
