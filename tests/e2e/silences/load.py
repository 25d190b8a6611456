"""The client's load: requests to every Service from a healthy node, and writes through a healthy member."""

from __future__ import annotations

import json
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from http.client import HTTPException, HTTPSConnection
from typing import Final

from steersman.types import Service
from steersman_lab.balancer import enter_network
from steersman_lab.registry_images import in_thread
from steersman_lab.topology import REST_PORT, Topology
from tests.e2e.monitored.traffic import fetch
from tests.e2e.raised import Lab, eventually
from tests.e2e.silences.applications import HTTP_PORT, SERVERS
from tests.e2e.silences.ledger import Ledger
from tests.e2e.silences.plan import CLIENT_NODE
from tests.e2e.silences.verdict import FailedRequest, Record

REQUEST_PAUSE_S: Final = 0.25
WRITE_PAUSE_S: Final = 1.0
TIMEOUT_S: Final = 2.0
DIRECT_TIMEOUT_S: Final = 0.5


@contextmanager
def under_load(lab: Lab, member: str, ledger: Ledger, record: Record) -> Iterator[None]:
    """Send requests and writes, and add their outcomes to the record."""
    stop = threading.Event()
    clients = [partial(_write, lab.topology, member, record, stop)]
    clients += [partial(_visit, lab.topology, service, ledger, record, stop) for service in _services(lab)]
    threads = [in_thread(client) for client in clients]
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.result()


def wait_for_services(lab: Lab) -> None:
    """Wait until every Service answers the client."""
    addresses = [service.spec.cluster_ip for service in _services(lab)]

    def wait() -> None:
        enter_network(lab.topology.namespace(lab.topology.host(CLIENT_NODE)))
        eventually(lambda: not any(_request(address, TIMEOUT_S) for address in addresses), "the Services answer")

    in_thread(wait).result()


def _services(lab: Lab) -> list[Service]:
    return [service for service in lab.client.list(Service, "") if service.namespace in SERVERS]


def _visit(topology: Topology, service: Service, ledger: Ledger, record: Record, stop: threading.Event) -> None:
    enter_network(topology.namespace(topology.host(CLIENT_NODE)))
    while not stop.wait(REQUEST_PAUSE_S):
        began = time.time()
        record.requests.append(began)
        if error := _request(service.spec.cluster_ip, TIMEOUT_S):
            ended = time.time()
            serving = [run for run in ledger.runs() if run.app == service.name and run.serves_at(began)]
            reachable = tuple(run.pod for run in serving if not _request(run.address, DIRECT_TIMEOUT_S))
            record.failed_requests.append(FailedRequest(service.name, began, ended, error, reachable))


def _request(address: str, timeout_s: float) -> str:
    """Send one request on a new connection, and return the error, or ""."""
    try:
        page = fetch(address, HTTP_PORT, "/", timeout_s=timeout_s)
    except OSError as error:
        return error.strerror or str(error)
    return "" if page == "ok\n" else f"wrong response {page[:40]!r}"


def _write(topology: Topology, member: str, record: Record, stop: threading.Event) -> None:
    enter_network(topology.switch)
    pki = topology.directory / "pki"
    tls = ssl.create_default_context(cafile=pki / "ca.crt")
    tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")
    path = "/api/v1/namespaces/default/configmaps/clock?fieldManager=load"
    with closing(HTTPSConnection(topology.host(member).address, REST_PORT, timeout=TIMEOUT_S, context=tls)) as api:
        while not stop.wait(WRITE_PAUSE_S):
            body = {
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": "clock"},
                "data": {"now": time.ctime()},
            }
            try:
                api.request("PATCH", path, json.dumps(body), {"Content-Type": "application/apply-patch+yaml"})
                response = api.getresponse()
                response.read()
            except (OSError, HTTPException):
                api.close()  # the next request connects again
                continue
            if response.status in (200, 201):
                record.writes.append(time.time())
