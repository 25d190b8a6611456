"""A member in a process of its own, asked over one kept-alive HTTPS connection."""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from steersman.clock import SystemClock
from steersman_control.ca import files
from tests.integration.processes import MemberProcess
from tests.support.patience import PATIENCE_S, wait_until


class RestMember:
    """One member alone, and its administrator's connection."""

    def __init__(self, folder: Path) -> None:
        clock = SystemClock()
        files.create_ca(folder / "ca", clock)
        files.create_member(folder / "m", folder / "ca", "m", ["127.0.0.1"], clock)
        files.create_user(folder, folder / "ca", "admin", ["system:masters"], clock)
        self.tls = ssl.create_default_context(cafile=str(folder / "ca" / "ca.crt"))
        self.tls.load_cert_chain(str(folder / "admin.crt"), str(folder / "admin.key"))
        self.process = MemberProcess("m", folder)
        self.process.start("--initial-cluster", f"m={self.process.raft}")
        self._connection: http.client.HTTPSConnection | None = None

    def ready(self) -> bool:
        try:
            return self.ask("GET", "/readyz")[0] == 200
        except OSError:
            return False

    def ask(
        self, method: str, path: str, body: bytes | None = None, headers: dict[str, str] | None = None
    ) -> tuple[int, bytes]:
        """Status and body of an answer. Raises TimeoutError: none came."""
        if self._connection is None:
            self._connection = http.client.HTTPSConnection(self.process.rest, context=self.tls, timeout=PATIENCE_S)
        try:
            self._connection.request(method, path, body, headers or {})
            answer = self._connection.getresponse()
            read = answer.read()
        except (OSError, http.client.HTTPException):
            self._connection.close()
            self._connection = None
            raise
        if answer.will_close:
            self._connection.close()
            self._connection = None
        return answer.status, read

    def get(self, path: str) -> Any:
        status, body = self.ask("GET", path)
        assert status == 200, body
        return json.loads(body)

    def tracebacks(self) -> str:
        """What the log has of accidents."""
        text = self.process.text()
        at = text.find("Traceback")
        return text[max(at - 500, 0) : at + 3000] if at >= 0 else ""

    def stop(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self.process.end()


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RestMember]:
    running = RestMember(tmp_path_factory.mktemp("fuzz"))
    try:
        wait_until(running.ready, lambda: running.process.text()[-4000:])
        yield running
        assert running.tracebacks() == ""
    finally:
        running.stop()
