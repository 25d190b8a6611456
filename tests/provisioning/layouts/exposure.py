"""Pages with a login, and what a client on the closed internet gets of them at a host's public address."""

from __future__ import annotations

import http.client
import json
import re
import socket
import time
from collections.abc import Callable, Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import TypeVar

from steersman_lab.balancer import enter_network
from steersman_lab.images import BuiltImage
from steersman_monitoring.targets import POOLS
from steersman_monitoring.verification import HEALTH_PATH
from tests.e2e.monitored.programs import stand_in
from tests.e2e.raised import eventually
from tests.provisioning.layouts.layout import Layout
from tests.provisioning.plays import COMMAND_S, ROOT

T = TypeVar("T")
LOGIN_PAGE = "<input type=password>"
SSH_PORT = 22
TIMEOUT_S = 10.0


def with_login(port: int) -> BuiltImage:
    """A server whose one page has a login, and passes the checks of `steer monitoring install`."""
    targets = [{"scrapePool": pool, "health": "up"} for pool in POOLS]
    data = {
        "activeTargets": targets,
        "resultType": "vector",
        "result": [{"metric": {}, "value": [time.time(), "1"], "values": []}],
    }
    paths = ("/index.html", "/-/ready", "/api/v1/targets", "/api/v1/query", "/api/health", HEALTH_PATH)
    return stand_in(port, *paths, answer=json.dumps({"status": "success", "data": data, "page": LOGIN_PAGE}))


def await_page(layout: Layout, request: str, text: str) -> None:
    eventually(lambda: text in layout.attempt(None, f"curl -skm 5 {request}").stdout, request, COMMAND_S, every=1)


def listed_ports(protocol: str, roles: Collection[str]) -> set[int]:
    """Return the ports that the manual's table has for hosts with these roles."""
    ports: set[int] = set()
    table = (ROOT / "docs/start/requirements.md").read_text().partition("## Ports")[2].partition("\n## ")[0]
    for protocols, numbers, role in re.findall(r"^\| ([A-Z, ]+) ([\d, –]+) \| ([^|]+) \|", table, re.MULTILINE):
        if protocol in protocols and role in roles:
            for first, last in re.findall(r"(\d+)(?:–(\d+))?", numbers):
                ports.update(range(int(first), int(last or first) + 1))
    return ports


def _outside(layout: Layout, work: Callable[[], T]) -> T:
    def enter_and_work() -> T:
        enter_network(layout.internet.client)
        return work()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(enter_and_work).result()


def open_tcp_ports(layout: Layout, address: str) -> set[int]:
    """Connect to every port."""

    def is_open(port: int) -> bool:
        with socket.socket() as probe:
            probe.settimeout(1)
            return probe.connect_ex((address, port)) == 0

    return _outside(layout, lambda: set(filter(is_open, range(1, 65536))))


def udp_listeners(layout: Layout, address: str) -> set[int]:
    """Return the control host's UDP ports at an address. From outside, an open one can look like a closed one."""
    sockets = re.findall(r"(\S+):(\d+) ", layout.on(layout.control, "ss -Huln"))
    return {int(port) for local, port in sockets if local in (address, "*", "0.0.0.0", "[::]")}


def clear_text_logins(layout: Layout, address: str, ports: Iterable[int], hosts: Collection[str] = ()) -> list[str]:
    """Return each host name and port that asks for a password over plain HTTP."""

    def asks_for_password(host: str, port: int) -> bool:
        with closing(http.client.HTTPConnection(address, port, timeout=TIMEOUT_S)) as connection:
            try:
                connection.request("GET", "/", headers={"Host": host})
                response = connection.getresponse()
                return response.status == 401 or LOGIN_PAGE.encode() in response.read()
            except (ConnectionError, http.client.HTTPException):  # another protocol
                return False

    targets = [(host, port) for port in sorted(ports) for host in (address, *hosts)]
    return _outside(layout, lambda: [f"{host}:{port}" for host, port in targets if asks_for_password(host, port)])
