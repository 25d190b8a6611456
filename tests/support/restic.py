"""Creates restic repositories that are cheap to open, and serves them.

`restic init` tunes its key derivation to half a second of CPU time, which every later restic command spends again. This
module writes the same two files with the smallest scrypt parameters. restic's design document describes their format.
"""

from __future__ import annotations

import base64
import hashlib
import json
import os
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305


def _encrypt(key: bytes, document: object) -> bytes:
    nonce = os.urandom(16)
    ciphertext = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(json.dumps(document).encode())
    mask = Cipher(algorithms.AES(key[32:48]), modes.ECB()).encryptor().update(nonce)
    return nonce + ciphertext + Poly1305.generate_tag(key[48:] + mask, ciphertext)


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def create_repository(path: Path, password: str) -> None:
    """Create an empty repository in the directory `path`."""
    for name in ("data", "index", "keys", "locks", "snapshots"):
        (path / name).mkdir(parents=True)
    master = os.urandom(64)
    _write_key(path, password, master)
    config = {"version": 2, "id": os.urandom(32).hex(), "chunker_polynomial": "25b468838dcb75"}
    (path / "config").write_bytes(_encrypt(master, config))


def make_cheap(path: Path, password: str) -> None:
    """Replace the key file of a repository that restic has created."""
    (expensive,) = (path / "keys").iterdir()
    _write_key(path, password, _master_key(path, password))
    expensive.unlink()


def _write_key(path: Path, password: str, master: bytes) -> None:
    salt = os.urandom(64)
    keys = {"encrypt": _base64(master[:32]), "mac": {"k": _base64(master[32:48]), "r": _base64(master[48:])}}
    encrypted = _encrypt(hashlib.scrypt(password.encode(), salt=salt, n=2, r=1, p=1), keys)
    key_file = json.dumps({"kdf": "scrypt", "N": 2, "r": 1, "p": 1, "salt": _base64(salt), "data": _base64(encrypted)})
    (path / "keys" / hashlib.sha256(key_file.encode()).hexdigest()).write_text(key_file)


def _master_key(path: Path, password: str) -> bytes:
    key_file = json.loads(next((path / "keys").iterdir()).read_text())
    costs = {"n": key_file["N"], "r": key_file["r"], "p": key_file["p"], "maxmem": 2**30}
    key = hashlib.scrypt(password.encode(), salt=base64.b64decode(key_file["salt"]), **costs)
    data = base64.b64decode(key_file["data"])
    keys = json.loads(Cipher(algorithms.AES(key[:32]), modes.CTR(data[:16])).decryptor().update(data[16:-16]))
    return b"".join(map(base64.b64decode, (keys["encrypt"], keys["mac"]["k"], keys["mac"]["r"])))


def write_lock(path: Path, password: str, lock: dict[str, object]) -> None:
    """Add a lock to a repository of `create_repository`, as a process on any host could have left it."""
    write_file(path, password, "locks", lock)


def write_file(path: Path, password: str, directory: str, document: dict[str, object]) -> None:
    """Add a lock or a snapshot to a repository of `create_repository`."""
    content = _encrypt(_master_key(path, password), document)
    (path / directory / hashlib.sha256(content).hexdigest()).write_bytes(content)


@contextmanager
def served(repository: Path, downloads: Counter[str] | None = None) -> Iterator[str]:
    """Serve a repository with restic's REST protocol, and yield its name for restic.

    `downloads` gets the number of bytes that are sent of each file.
    """
    lock = threading.Lock()

    class Handler(BaseHTTPRequestHandler):
        def log_message(self, *_arguments: object) -> None:
            pass

        def answer(self, status: int, body: bytes = b"") -> None:
            self.send_response(status)
            self.send_header("Content-Type", "application/vnd.x.restic.rest.v2")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)

        def do_GET(self) -> None:
            path = repository / self.path.strip("/")
            if path.is_dir():
                files = [{"name": file.name, "size": file.stat().st_size} for file in path.iterdir()]
                self.answer(200, json.dumps(files).encode())
            elif path.exists():
                first, _, last = self.headers.get("Range", "bytes=0-").removeprefix("bytes=").partition("-")
                content = path.read_bytes()[int(first) : int(last) + 1 if last else None]
                if downloads is not None and self.command == "GET":
                    with lock:
                        downloads[path.name] += len(content)
                self.answer(206 if "Range" in self.headers else 200, content)
            else:
                self.answer(404)

        def do_HEAD(self) -> None:
            self.do_GET()

        def do_POST(self) -> None:
            unfinished = repository / os.urandom(8).hex()
            unfinished.write_bytes(self.rfile.read(int(self.headers["Content-Length"])))
            unfinished.rename(repository / self.path.strip("/"))
            self.answer(200)

        def do_DELETE(self) -> None:
            (repository / self.path.strip("/")).unlink(missing_ok=True)
            self.answer(200)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"rest:http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()
