"""A minimal REST client for setting up tests. Unlike `Client`, which uses gRPC, it works with Kubernetes too."""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from typing import Final
from urllib.parse import urlsplit

from steersman import _https
from steersman.config import ClusterConfig
from steersman.document import Document
from steersman.errors import ApiError, unavailable

TIMEOUT_S: Final = 60.0
LOOPBACK: Final = ("127.", "::1", "localhost")  # never reached through a proxy, as with kubectl


class RestClient:
    def __init__(self, config: ClusterConfig) -> None:
        self._config = config
        tls = _https.tls_context(config)
        is_local = (urlsplit(config.server).hostname or "").startswith(LOOPBACK)
        proxies = urllib.request.ProxyHandler({} if is_local else None)
        self._opener = urllib.request.build_opener(proxies, urllib.request.HTTPSHandler(context=tls))

    def request(
        self, method: str, path: str, body: Document | None = None, content_type: str = "application/json"
    ) -> Document:
        """Send a request, and return the response's document. Raises ApiError."""
        headers = {"Accept": "application/json", "Content-Type": content_type, "User-Agent": "steersman-testing"}
        if login := self._config.login:
            headers |= dict(login.impersonation)
            if login.tokens is not None:
                headers["Authorization"] = f"Bearer {login.tokens.current().token}"
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._config.server + path, data, headers, method=method)  # noqa: S310 - https
        try:
            with self._opener.open(request, timeout=TIMEOUT_S) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                raise _api_error(error.code, error.read()) from None
        except OSError as error:
            raise unavailable(f"cannot reach {self._config.server}: {getattr(error, 'reason', error)}") from None

    def find(self, path: str) -> Document | None:
        """Return the document at a path, or None if there is none. Raises ApiError."""
        try:
            return self.request("GET", path)
        except ApiError as error:
            if error.code == 404:
                return None
            raise


def _api_error(code: int, body: bytes) -> ApiError:
    try:
        status = json.loads(body)
        return ApiError(status["reason"], status["message"], code=code)
    except (ValueError, KeyError, TypeError):
        return ApiError(
            "NotFound" if code == 404 else "InternalError", body.decode(errors="replace").strip(), code=code
        )
