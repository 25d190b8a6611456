"""An HTTPS server on loopback. A webhook's URL is /MAILBOX/NAME/BEHAVIOUR, and each session has its own mailbox."""

from __future__ import annotations

import base64
import json
import secrets
import ssl
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import urlsplit

from steersman.clock import SystemClock
from steersman_control.ca import files
from tests.differential.engine.documents import Json
from tests.differential.webhooks import admission, conversion, metrics


@dataclass
class Mailbox:
    """The AdmissionReviews that one cluster has sent for one sequence, each with its webhook's name."""

    url: str
    ca_bundle: str
    reviews: list[tuple[str, Json]] = field(default_factory=list)


class WebhookServer(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.mailboxes: dict[str, Mailbox] = {}
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with TemporaryDirectory() as name:
            directory = Path(name)
            files.create_ca(directory, SystemClock())
            files.create_member(directory, directory, "webhooks", ["127.0.0.1"], SystemClock())
            tls.load_cert_chain(directory / "member.crt", directory / "member.key")
            self._ca_bundle = base64.b64encode((directory / "ca.crt").read_bytes()).decode()
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

    @contextmanager
    def mailbox(self) -> Iterator[Mailbox]:
        key = secrets.token_hex(8)
        self.mailboxes[key] = Mailbox(f"https://127.0.0.1:{self.server_port}/{key}", self._ca_bundle)
        try:
            yield self.mailboxes[key]
        finally:
            del self.mailboxes[key]

    def handle_error(self, request, client_address) -> None:
        if not isinstance(sys.exception(), OSError):  # a cluster hangs up on a slow webhook
            super().handle_error(request, client_address)


@contextmanager
def serving() -> Iterator[WebhookServer]:
    with WebhookServer() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


class _Handler(BaseHTTPRequestHandler):
    server: WebhookServer
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        self._reply(*metrics.respond(urlsplit(self.path).path))

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if "//" in self.path:
            self._reply(404, {})
            return
        _, key, name, behaviour = urlsplit(self.path).path.split("/")
        mailbox = self.server.mailboxes.get(key)
        if review["kind"] == "ConversionReview":  # deleting the definition after a sequence needs a working webhook
            self._reply(200, conversion.respond(review, behaviour if mailbox else "convert"))
            return
        if mailbox:
            mailbox.reviews.append((name, review))
        self._reply(*admission.respond(review, name, behaviour))

    def _reply(self, code: int, body: Json) -> None:
        data = json.dumps(body).encode()
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_: object) -> None:
        """Requests are not logged."""
