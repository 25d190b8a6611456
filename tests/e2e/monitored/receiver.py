"""A webhook receiver on a lab's switch, which every host and pod reaches, and which outlives all hosts."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from steersman_lab.balancer import enter_network
from steersman_lab.registry_images import in_thread
from steersman_lab.topology import SWITCH_ADDRESS, Topology

CREDENTIAL = "s3cr3t-t0ken"  # part of both URLs, as in Slack's
HEARTBEAT_PATH = f"/heartbeat/{CREDENTIAL}"


@dataclass(frozen=True, slots=True)
class Message:
    """One notification in Alertmanager's webhook format."""

    received: float
    path: str
    body: dict[str, Any] = field(repr=False)

    @property
    def status(self) -> str:
        return self.body["status"]

    @property
    def names(self) -> list[str]:
        return [alert["labels"]["alertname"] for alert in self.body["alerts"]]

    @property
    def summary(self) -> str:
        return "; ".join(alert["annotations"].get("summary", "") for alert in self.body["alerts"])

    @property
    def commands(self) -> list[str]:
        return [alert["labels"].get("command", "") for alert in self.body["alerts"]]

    def __repr__(self) -> str:
        return f"<{time.strftime('%X', time.localtime(self.received))} {self.status} {self.names}: {self.summary}>"


@dataclass(slots=True)
class Receiver:
    """`messages` has everything that was posted, except the heartbeats. While `is_refusing`, it accepts only those."""

    port: int = 0
    is_refusing: bool = False
    messages: list[Message] = field(default_factory=list)
    heartbeats: list[Message] = field(default_factory=list)

    @property
    def url(self) -> str:
        return f"http://{SWITCH_ADDRESS}:{self.port}/messages/{CREDENTIAL}"

    @property
    def heartbeat_url(self) -> str:
        return f"http://{SWITCH_ADDRESS}:{self.port}{HEARTBEAT_PATH}"

    def messages_since(self, start: float) -> list[Message]:
        return [message for message in self.messages if message.received >= start]

    def heartbeats_since(self, start: float) -> list[Message]:
        return [message for message in self.heartbeats if message.received >= start]


@contextmanager
def receiving(topology: Topology) -> Iterator[Receiver]:
    receiver = Receiver()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            inbox = receiver.heartbeats if self.path == HEARTBEAT_PATH else receiver.messages
            is_refused = receiver.is_refusing and inbox is receiver.messages
            if not is_refused:
                inbox.append(Message(time.time(), self.path, body))
            self.send_response(404 if is_refused else 200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    listening: Future[ThreadingHTTPServer] = Future()

    def listen() -> None:
        enter_network(topology.switch)
        listening.set_result(ThreadingHTTPServer((SWITCH_ADDRESS, 0), Handler))

    in_thread(listen).result()
    with listening.result() as server:
        receiver.port = server.server_port
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield receiver
        finally:
            server.shutdown()
