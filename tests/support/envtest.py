"""Starts the scripts of `steer envtest` as controller-runtime does, with the same files and flags."""

from __future__ import annotations

import ssl
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import httpx
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from steersman.clock import SystemClock
from steersman_control.ca import files
from steersman_control.ca.certificates import USER_LIFE
from tests.support.patience import wait_until
from tests.support.ports import free_ports

STEER = (sys.executable, "-m", "steersman_cli")


def write_assets(directory: Path) -> Path:
    subprocess.run([*STEER, "envtest", str(directory)], check=True, capture_output=True)
    return directory


class ControlPlane:
    """The files and command lines of one envtest.Environment. `flags` override envtest's, and None removes one."""

    def __init__(self, assets: Path, directory: Path, flags: Mapping[str, str | None] = {}) -> None:
        self.cert_dir = directory / "k8s_test_framework_1"
        self.data_dir = directory / "k8s_test_framework_2"
        self.log = directory / "output"
        self._clients = directory / "clients"
        self._servers = directory / "servers"
        self.data_dir.mkdir(parents=True)
        for authority in (self.cert_dir, self._clients, self._servers):  # the first signs service account tokens
            files.create_ca(authority, SystemClock())
        files.create_member(self._servers, self._servers, "apiserver", ["127.0.0.1"], SystemClock())
        (self._servers / "member.crt").rename(self.cert_dir / "apiserver.crt")
        (self._servers / "member.key").rename(self.cert_dir / "apiserver.key")
        port, etcd_port = free_ports(2)
        self.url = f"https://127.0.0.1:{port}"
        self.etcd_url = f"http://127.0.0.1:{etcd_port}"
        self.etcd = [
            str(assets / "etcd"),
            f"--advertise-client-urls={self.etcd_url}",
            f"--data-dir={self.data_dir}",
            f"--listen-client-urls={self.etcd_url}",
            "--listen-peer-urls=http://127.0.0.1:0",
        ]
        defaults = {
            "allow-privileged": "true",
            "authorization-mode": "RBAC",
            "bind-address": "127.0.0.1",
            "cert-dir": self.cert_dir,
            "client-ca-file": self._clients / "ca.crt",
            "disable-admission-plugins": "ServiceAccount",
            "etcd-servers": self.etcd_url,
            "secure-port": port,
            "service-account-issuer": f"{self.url}/",
            "service-account-key-file": self.cert_dir / "ca.crt",
            "service-account-signing-key-file": self.cert_dir / "ca.key",
            "service-cluster-ip-range": "10.0.0.0/24",
        }
        chosen = {name: value for name, value in {**defaults, **flags}.items() if value is not None}
        self.apiserver = [str(assets / "kube-apiserver"), *(f"--{name}={value}" for name, value in chosen.items())]

    def client(self, user: str = "", *groups: str) -> httpx.Client:
        """Return a client with a user's certificate, or without credentials."""
        tls = ssl.create_default_context(cafile=self._servers / "ca.crt")
        if user:
            # Like envtest's CA, this one signs any name, also those that are reserved for nodes.
            key = ec.generate_private_key(ec.SECP256R1())
            authority = files.PkiFolder(self._clients).authority(SystemClock())
            certificate = authority._sign(key.public_key(), user, groups, USER_LIFE)
            pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
            (self._clients / "user.pem").write_bytes(certificate + pem)
            tls.load_cert_chain(self._clients / "user.pem")
        return httpx.Client(base_url=self.url, verify=tls, trust_env=False, timeout=120)

    def admin(self) -> httpx.Client:
        return self.client("admin", "system:masters")

    def wait_for_etcd(self) -> None:
        with httpx.Client(base_url=self.etcd_url, trust_env=False) as client:
            wait_until(lambda: _is_healthy(client, "/health"))

    def wait_for_apiserver(self) -> None:
        with self.client() as client:
            wait_until(lambda: _is_healthy(client, "/healthz"))

    @contextmanager
    def process(self, command: list[str]) -> Iterator[subprocess.Popen[bytes]]:
        with self.log.open("ab") as log, subprocess.Popen(command, stdout=log, stderr=log, process_group=0) as process:
            try:
                yield process
            finally:
                process.terminate()

    @contextmanager
    def running(self) -> Iterator[httpx.Client]:
        """Run both programs, and yield the administrator's client."""
        with ExitStack() as stack:
            stack.enter_context(self.process(self.etcd))
            self.wait_for_etcd()
            stack.enter_context(self.process(self.apiserver))
            self.wait_for_apiserver()
            yield stack.enter_context(self.admin())


def _is_healthy(client: httpx.Client, path: str) -> bool:
    with suppress(httpx.TransportError):
        return client.get(path).status_code == 200
    return False


def create(client: httpx.Client, path: str, name: str, **fields: Any) -> dict[str, Any]:
    response = client.post(path, json={"metadata": {"name": name}, **fields})
    assert response.status_code == 201, response.text
    return response.json()


def names(client: httpx.Client, path: str) -> list[str]:
    return [item["metadata"]["name"] for item in client.get(path).raise_for_status().json()["items"]]
