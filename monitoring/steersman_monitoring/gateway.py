"""Lets Grafana, the standby and the autoscaler query a monitoring host's Prometheus with a password.

Prometheus has no authentication, so its own port refuses nodes and pods. The Ansible role copies this file to the host,
whatever release runs there, so it uses only the standard library.
"""

from __future__ import annotations

import base64
import hmac
import http.client
import socket
import sys
from collections.abc import Sequence
from contextlib import closing
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any, Final

PORT: Final = 9091
USER: Final = "grafana"
LAB_FILE: Final = "/etc/steersman/prometheus/gateway-password"
EVERYONE: Final = ("0.0.0.0/0", "::/0")
PROMETHEUS_PORT: Final = 9090
CLIENT_TIMEOUT_S: Final = 10.0
QUERY_TIMEOUT_S: Final = 130.0  # longer than Prometheus allows a query


class Gateway(ThreadingHTTPServer):
    """Listens on all addresses. It reads no password from a client outside the networks `clients`."""

    request_queue_size = 128  # a dashboard sends all its queries at once

    def __init__(self, port: int, prometheus_port: int, password: str, clients: Sequence[str] = EVERYONE) -> None:
        self.clients = [ip_network(client, strict=False) for client in clients]
        self.prometheus_port = prometheus_port
        self.authorization = b"Basic " + base64.b64encode(f"{USER}:{password}".encode())
        super().__init__(("", port), Forwarder, bind_and_activate=False)
        self.socket.close()
        has_ipv6 = socket.has_dualstack_ipv6()
        family = socket.AF_INET6 if has_ipv6 else socket.AF_INET
        self.socket = socket.create_server(("", port), family=family, dualstack_ipv6=has_ipv6)
        self.server_activate()

    def verify_request(self, _request: object, client_address: Any) -> bool:
        address = ip_address(client_address[0].removeprefix("::ffff:").partition("%")[0])
        return any(address in network for network in self.clients)


class Forwarder(BaseHTTPRequestHandler):
    """Forwards one request for Prometheus' API, its own metrics or its recorded series."""

    server: Gateway
    timeout = CLIENT_TIMEOUT_S

    def do_GET(self) -> None:
        authorization = self.headers.get("Authorization", "").encode(errors="replace")
        length = self.headers.get("Content-Length", "0")
        if not hmac.compare_digest(authorization, self.server.authorization):
            self._answer(HTTPStatus.UNAUTHORIZED, b"", {"WWW-Authenticate": "Basic"})
        elif not self.path.startswith(("/api/", "/federate?")) and self.path != "/metrics":
            self._answer(HTTPStatus.NOT_FOUND, b"", {})
        elif not length.isdecimal() or "Transfer-Encoding" in self.headers:
            self._answer(HTTPStatus.LENGTH_REQUIRED, b"", {})
        else:
            self._forward(self.rfile.read(int(length)))

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, *_: object) -> None:
        """Requests are not logged."""

    def _forward(self, body: bytes) -> None:
        prometheus = http.client.HTTPConnection("127.0.0.1", self.server.prometheus_port, timeout=QUERY_TIMEOUT_S)
        try:
            with closing(prometheus):
                prometheus.request(self.command, self.path, body, {"Content-Type": self.headers.get_content_type()})
                response = prometheus.getresponse()
                content = response.read()
        except (OSError, http.client.HTTPException) as error:
            self._answer(HTTPStatus.BAD_GATEWAY, f"Prometheus does not answer: {error}".encode(), {})
        else:
            self._answer(response.status, content, {"Content-Type": response.getheader("Content-Type", "text/plain")})

    def _answer(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


def main() -> None:
    """The arguments are the file with the password, and the clients' networks. Labs pass none."""
    password_file = Path(sys.argv[1] if sys.argv[1:] else LAB_FILE)
    Gateway(PORT, PROMETHEUS_PORT, password_file.read_text().strip(), sys.argv[2:] or EVERYONE).serve_forever()


if __name__ == "__main__":
    main()
