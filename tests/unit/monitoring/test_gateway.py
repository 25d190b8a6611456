"""The gateway of a monitoring host, in front of a stand-in for Prometheus."""

from __future__ import annotations

import base64
import http.client
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from steersman_monitoring.gateway import USER, Gateway

PASSWORD = "right"


class Echo(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{self.command} {self.path} ".encode() + body)

    def do_GET(self) -> None:
        self.do_POST()


@contextmanager
def serving(server: HTTPServer) -> Iterator[int]:
    with server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server.socket.getsockname()[1]
        server.shutdown()


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    with (
        serving(HTTPServer(("127.0.0.1", 0), Echo)) as prometheus,
        serving(Gateway(0, prometheus, PASSWORD)) as gateway,
    ):
        yield gateway


def ask(port: int, path: str, password: str = PASSWORD, body: str | None = None) -> tuple[int, str]:
    login = base64.b64encode(f"{USER}:{password}".encode()).decode()
    with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("POST" if body else "GET", path, body, {"Authorization": f"Basic {login}"})
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_a_query_is_forwarded_with_its_body(port: int) -> None:
    assert ask(port, "/api/v1/query?time=1", body="query=up") == (200, "POST /api/v1/query?time=1 query=up")


def test_the_standby_can_scrape_prometheus(port: int) -> None:
    assert ask(port, "/metrics") == (200, "GET /metrics ")


def test_a_wrong_password_is_refused(port: int) -> None:
    assert ask(port, "/metrics", "wrong") == (401, "")


@pytest.mark.parametrize("path", ["/-/quit", "/debug/pprof/heap", "/"])
def test_other_paths_are_not_forwarded(port: int, path: str) -> None:
    assert ask(port, path) == (404, "")


def test_a_stopped_prometheus_fails_the_standbys_scrape() -> None:
    with serving(HTTPServer(("127.0.0.1", 0), Echo)) as stopped:
        pass
    with serving(Gateway(0, stopped, PASSWORD)) as port:
        status, text = ask(port, "/metrics")
    assert status == 502
    assert text.startswith("Prometheus does not answer")


def test_a_client_outside_the_networks_is_not_asked_for_a_password() -> None:
    with serving(Gateway(0, 0, PASSWORD, ["10.0.0.0/8", "::1"])) as port, pytest.raises(ConnectionError):
        ask(port, "/metrics")
