"""The sources of bearer tokens that a kubeconfig can name: a fixed token, a file, an OIDC ID token and an exec plug-in."""

from __future__ import annotations

import base64
import datetime as dt
import json
import os
import subprocess
import sys
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from steersman.clock import SystemClock, parse_time

EXEC_VERSIONS: Final = ("client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1")
FILE_REREAD: Final = dt.timedelta(minutes=1)  # as in client-go


class LoginError(ValueError):
    """A kubeconfig or its credentials cannot be used. The message says why."""


class Credential(NamedTuple):
    """A token, or a client certificate with its key (PEM), or both."""

    token: str = ""
    expires: dt.datetime | None = None
    certificate: str = ""
    key: str = ""


class TokenSource:
    """Caches a credential until it expires or is refused. This base class has a fixed token."""

    def __init__(self, token: str = "") -> None:
        self._fixed = token
        self._cached: Credential | None = None
        self._lock = threading.Lock()  # concurrent calls must not start several logins

    @property
    def is_cached(self) -> bool:
        """Whether `current` returns without blocking."""
        cached = self._cached
        return cached is not None and (cached.expires is None or SystemClock().now() < cached.expires)

    def current(self) -> Credential:
        """The credential to send. Raises LoginError."""
        with self._lock:
            if self._cached is None or not self.is_cached:
                credential = self._fetch()
                if not (credential.token.isascii() and credential.token.isprintable()):
                    raise LoginError("the token contains a line break or another invalid character")
                self._cached = credential
            return self._cached

    def refused(self, token: str) -> None:
        """Fetch a new credential next time, unless that has happened since `token` was sent."""
        cached = self._cached
        if cached is not None and cached.token == token:
            self._cached = cached._replace(expires=SystemClock().now())

    def _fetch(self) -> Credential:
        return Credential(self._fixed)


class TokenFile(TokenSource):
    """A file that another program keeps current. `fallback` is used while the file cannot be read."""

    def __init__(self, path: Path, fallback: str = "") -> None:
        super().__init__(fallback)
        self._path = path

    def _fetch(self) -> Credential:
        try:
            self._fixed = self._path.read_text(errors="replace").strip() or self._fixed
        except OSError as error:
            if not self._fixed:
                raise LoginError(f"cannot read the token file {self._path}: {error.strerror}") from None
        if not self._fixed:
            raise LoginError(f"the token file {self._path} is empty")
        return Credential(self._fixed, SystemClock().now() + FILE_REREAD)


class IdToken(TokenSource):
    """The ID token of the `oidc` auth provider. Refreshing it rewrites the kubeconfig, which is left to kubectl."""

    def _fetch(self) -> Credential:
        try:
            claims = json.loads(base64.urlsafe_b64decode(self._fixed.split(".")[1] + "=="))
            expires = dt.datetime.fromtimestamp(claims["exp"], dt.UTC)
        except (IndexError, KeyError, OverflowError, TypeError, ValueError):
            expires = None
        if expires is None or expires <= SystemClock().now():
            raise LoginError(
                "the kubeconfig's OIDC id-token is missing or has expired: run `kubectl auth whoami` to refresh it, "
                "or use an exec plug-in such as kubelogin"
            )
        return Credential(self._fixed, expires)


class ExecPlugin(TokenSource):
    """A credential plug-in, which follows the ExecCredential protocol of client-go.

    Args:
        spec: the user's `exec` section.
        cluster: what the plug-in is told about the cluster, if it sets `provideClusterInfo`.
    """

    def __init__(self, spec: Mapping[str, Any], cluster: Mapping[str, Any]) -> None:
        super().__init__()
        self._spec = spec
        self._cluster = cluster
        self._command = str(spec.get("command") or "")
        self._version = spec.get("apiVersion")
        self._mode = spec.get("interactiveMode") or ("IfAvailable" if self._version == EXEC_VERSIONS[1] else "")
        if not self._command:
            raise LoginError("exec.command must be set")
        if self._version not in EXEC_VERSIONS:
            raise LoginError(f"exec.apiVersion must be {' or '.join(EXEC_VERSIONS)}, not {self._version!r}")
        if self._mode not in ("Never", "IfAvailable", "Always"):
            raise LoginError("exec.interactiveMode must be Never, IfAvailable or Always")

    def _fetch(self) -> Credential:
        interactive = self._mode != "Never" and sys.stdin is not None and sys.stdin.isatty()
        if self._mode == "Always" and not interactive:
            raise LoginError(f"the exec plug-in {self._command} is interactive, but standard input is not a terminal")
        spec: dict[str, Any] = {"interactive": interactive}
        if self._spec.get("provideClusterInfo"):
            spec["cluster"] = self._cluster
        info = json.dumps({"kind": "ExecCredential", "apiVersion": self._version, "spec": spec})
        variables = {str(entry.get("name")): str(entry.get("value") or "") for entry in self._spec.get("env") or ()}
        try:
            result = subprocess.run(
                [self._command, *map(str, self._spec.get("args") or ())],
                env={**os.environ, **variables, "KUBERNETES_EXEC_INFO": info},
                stdin=None if interactive else subprocess.DEVNULL,  # the plug-in must not consume `apply -f -`
                stdout=subprocess.PIPE,
                check=False,
            )
        except OSError as error:
            hint = f"\n{self._spec['installHint']}" if self._spec.get("installHint") else ""
            raise LoginError(f"cannot run the exec plug-in {self._command}: {error.strerror}{hint}") from None
        if result.returncode:
            raise LoginError(f"the exec plug-in {self._command} failed with exit code {result.returncode}")
        return self._credential_in(result.stdout)

    def _credential_in(self, output: bytes) -> Credential:
        """Parse the plug-in's output. Errors never quote it, because it may contain a secret."""
        plugin = f"the exec plug-in {self._command}"
        try:
            document = json.loads(output)
            version, status = document["apiVersion"], document["status"]
            expires = status.get("expirationTimestamp")
            credential = Credential(
                str(status.get("token") or ""),
                parse_time(expires).astimezone(dt.UTC) if expires else None,
                str(status.get("clientCertificateData") or ""),
                str(status.get("clientKeyData") or ""),
            )
        except (AttributeError, KeyError, TypeError, ValueError):
            raise LoginError(f"{plugin} did not print a valid ExecCredential in JSON") from None
        if version != self._version:
            raise LoginError(f"{plugin} is configured for {self._version}, but returned {version}")
        if bool(credential.certificate) != bool(credential.key) or not (credential.token or credential.key):
            raise LoginError(f"{plugin} returned neither a token nor a certificate with its key")
        return credential
