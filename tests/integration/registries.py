"""Registries on the loopback interface: a real one, and one whose habits and faults a test chooses. Also a proxy."""

from __future__ import annotations

import base64
import hashlib
import json
import selectors
import socket
import ssl
import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Self
from urllib.parse import parse_qs, urlsplit

from steersman.clock import SystemClock
from steersman_control.ca.certificates import CertificateAuthority
from steersman_lab import images
from steersman_lab.images import Blob, BuiltImage
from tests.support.patience import wait_until
from tests.support.ports import free_ports

LOGIN = "Basic " + base64.b64encode(b"jo:secret").decode()
IDENTITY_TOKEN = "refresh-me"


def noisy_image(seed: str, size: int = 300_000, **options: object) -> BuiltImage:
    """An image whose one layer cannot be compressed, and that no other test has."""
    return images.build(
        [[images.File("/noise", hashlib.shake_128(seed.encode()).digest(size))]], command=("x",), **options
    )


def index_of(*entries: tuple[Blob, str]) -> Blob:
    """An index of manifests or indexes, each for a platform such as "linux/arm/v7", or for none."""
    fields = ("os", "architecture", "variant")
    manifests = [
        {**blob.descriptor, **({"platform": dict(zip(fields, platform.split("/"), strict=False))} if platform else {})}
        for blob, platform in entries
    ]
    document = {"schemaVersion": 2, "mediaType": images.INDEX_TYPE, "manifests": manifests}
    return Blob(images.INDEX_TYPE, json.dumps(document).encode())


@contextmanager
def docker_registry(directory: Path) -> Iterator[str]:
    """Run Debian's docker-registry, and yield its URL."""
    (port,) = free_ports(1)
    config = directory / "config.yml"
    config.write_text(
        f"version: 0.1\nlog: {{level: error}}\nstorage: {{filesystem: {{rootdirectory: {directory}/data}}}}\n"
        f"http: {{addr: '127.0.0.1:{port}'}}\n"
    )

    def answers() -> bool:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
            return True
        return False

    with subprocess.Popen(
        ["docker-registry", "serve", config], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as process:
        try:
            wait_until(answers)
            yield f"http://127.0.0.1:{port}"
        finally:
            process.terminate()


class Certificates:
    """A CA, with a certificate for 127.0.0.1 and the members' names that serves for servers and clients."""

    def __init__(self, directory: Path) -> None:
        authority, _ = CertificateAuthority.create(SystemClock(), "Registry CA")
        pair = authority.issue_member("registry", ["registry.test"])
        self.ca, self.pair = directory / "ca.crt", directory / "pair.pem"
        self.ca.write_bytes(authority.certificate_pem)
        self.pair.write_bytes(pair.certificate + pair.key)

    def server(self, *, client_certificate: bool = False) -> ssl.SSLContext:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=self.ca)
        context.load_cert_chain(self.pair)
        context.verify_mode = ssl.CERT_REQUIRED if client_certificate else ssl.CERT_NONE
        return context

    def client(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=self.ca)


class Exchange(BaseHTTPRequestHandler):
    """One request, with the means to answer it."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def log_message(self, *_arguments: object) -> None:
        pass

    def _serve(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.url = urlsplit(self.path)
        self.kind, self.target = ["", "", *self.url.path.split("/")][-2:]
        self.server.requests.append(Request(self))
        self.server.serve(self)

    do_GET = do_HEAD = do_POST = do_CONNECT = _serve  # noqa: N815

    def reply(self, status: int, body: bytes = b"", headers: Mapping[str, object] = {}, cut: int | None = None) -> bool:
        """Answer. With `cut`, close the connection after so many bytes of the body."""
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body[:cut])
        self.close_connection = cut is not None
        return True

    def refuse(self, status: int, code: str, headers: Mapping[str, object] = {}) -> bool:
        errors = [{"code": code, "message": code.lower().replace("_", " ")}]
        return self.reply(status, json.dumps({"errors": errors}).encode(), headers)


class Request:
    """What a server remembers of an exchange."""

    def __init__(self, exchange: Exchange) -> None:
        self.method, self.path, self.headers = exchange.command, exchange.path, exchange.headers
        self.kind, self.target = exchange.kind, exchange.target
        self.offset = int(self.headers.get("Range", "bytes=0-").removeprefix("bytes=").removesuffix("-"))


class Server(ThreadingHTTPServer):
    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Exchange)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"{'https' if tls else 'http'}://{self.address}"
        self.requests: list[Request] = []
        self.stopping = threading.Event()

    def serve(self, exchange: Exchange) -> None:
        raise NotImplementedError

    def handle_error(self, *_arguments: object) -> None:
        """Clients hang up on purpose."""

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.stopping.set()
        self.shutdown()
        self.server_close()


class MockRegistry(Server):
    """Serves its tags in every repository.

    Attributes:
        habit: sees each request first, and returns True if it has answered it.
        scheme: "basic" or "bearer" if it requires authentication.
        private: its token service requires LOGIN or IDENTITY_TOKEN.
        cut_after: bytes after which every response with a blob breaks off.
    """

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(tls)
        self.content: dict[str, Blob] = {}  # by digest and by tag
        self.habit: Callable[[Exchange], object] = lambda _exchange: False
        self.scheme, self.private, self.token = "", False, "t0ken"
        self.cut_after: int | None = None

    def add(self, tag: str, top: BuiltImage | Blob, *members: BuiltImage | Blob) -> str:
        """Publish an image, or an index and its members. Returns the full name."""
        for member in (*members, top):
            blobs = (member.config, *member.layers, member.manifest) if isinstance(member, BuiltImage) else (member,)
            self.content |= {blob.digest: blob for blob in blobs} | {tag: blobs[-1]}
        return f"{self.address}/team/app:{tag}"

    def asked(self, method: str, kind: str) -> list[Request]:
        return [request for request in self.requests if (request.method, request.kind) == (method, kind)]

    def serve(self, exchange: Exchange) -> None:
        if self.habit(exchange):
            return
        authorization = exchange.headers.get("Authorization")
        if exchange.target == "token":
            refresh_token = parse_qs(exchange.body.decode()).get("refresh_token")
            if self.private and authorization != LOGIN and refresh_token != [IDENTITY_TOKEN]:
                exchange.refuse(401, "WRONG_LOGIN")
            else:
                exchange.reply(200, json.dumps({"access_token" if refresh_token else "token": self.token}).encode())
        elif self.scheme == "basic" and authorization != LOGIN:
            exchange.refuse(401, "UNAUTHORIZED", {"WWW-Authenticate": 'Basic realm="r"'})
        elif self.scheme == "bearer" and authorization != f"Bearer {self.token}":
            exchange.refuse(401, "UNAUTHORIZED", {"WWW-Authenticate": f'Bearer realm="{self.url}/token",service=s'})
        elif (blob := self.content.get(exchange.target)) is None:
            exchange.refuse(404, f"{exchange.kind[:-1].upper()}_UNKNOWN")
        elif exchange.kind == "manifests":
            exchange.reply(200, blob.data, {"Content-Type": blob.media_type, "Docker-Content-Digest": blob.digest})
        elif offset := Request(exchange).offset:
            position = {"Content-Range": f"bytes {offset}-{len(blob.data) - 1}/{len(blob.data)}"}
            exchange.reply(206, blob.data[offset:], position, self.cut_after)
        else:
            exchange.reply(200, blob.data, cut=self.cut_after)


class MockProxy(Server):
    """Tunnels every CONNECT to one local server, and answers other requests as that server would."""

    def __init__(self, upstream: MockRegistry, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(tls)
        self.upstream = upstream

    def serve(self, exchange: Exchange) -> None:
        if exchange.headers.get("Proxy-Authorization") != LOGIN:
            exchange.reply(407)
        elif exchange.command != "CONNECT":
            self.upstream.serve(exchange)
        else:
            exchange.reply(200, cut=0)
            far = socket.create_connection(("127.0.0.1", self.upstream.server_port))
            with far, selectors.DefaultSelector() as selector, suppress(OSError):
                selector.register(far, selectors.EVENT_READ, exchange.connection)
                selector.register(exchange.connection, selectors.EVENT_READ, far)
                while data := (key := selector.select()[0][0]).fileobj.recv(1 << 16):
                    key.data.sendall(data)
