"""A real etcd on loopback, with mutual TLS, for the tests of the etcd backend."""

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.clock import SystemClock, SystemEntropy
from steersman_control.ca import files
from steersman_control.raft.node import TlsFiles
from steersman_control.store.etcd.address import EtcdAddress, EtcdTls
from steersman_control.store.etcd.store import EtcdStore
from tests.support.ports import free_ports

ETCD = shutil.which("etcd")
NAMES = ("m0", "m1", "m2")


class EtcdServers:
    """One cluster of real etcd processes."""

    def __init__(self, folder: Path, count: int, *flags: str) -> None:
        assert ETCD is not None, "the Debian package etcd-server (or etcd) is missing"
        self.folder = folder
        self.flags = flags
        self.names = [f"e{number}" for number in range(count)]
        ports = free_ports(2 * count)
        self.client_ports = dict(zip(self.names, ports[:count], strict=True))
        self.peer_ports = dict(zip(self.names, ports[count:], strict=True))
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        files.create_ca(folder / "ca", SystemClock())
        files.create_member(folder / "pki", folder / "ca", "etcd", ["127.0.0.1"], SystemClock())
        pki = files.PkiFolder(folder / "pki")
        self.tls = EtcdTls(pki.ca_certificate, pki.certificate, pki.key)

    def address(self, prefix: str = "") -> EtcdAddress:
        endpoints = tuple(f"127.0.0.1:{port}" for port in self.client_ports.values())
        return EtcdAddress(endpoints, prefix or f"/test-{SystemEntropy().token(8)}")

    def start(self, name: str) -> None:
        client, peer = self.client_ports[name], self.peer_ports[name]
        pki = (
            ("--{}cert-file", self.tls.certificate),
            ("--{}key-file", self.tls.key),
            ("--{}trusted-ca-file", self.tls.ca),
        )
        argv = [ETCD, "--name", name, "--data-dir", str(self.folder / name), "--log-level", "error", *self.flags]
        argv += ["--listen-client-urls", f"https://127.0.0.1:{client}"]
        argv += ["--advertise-client-urls", f"https://127.0.0.1:{client}"]
        argv += ["--listen-peer-urls", f"https://127.0.0.1:{peer}"]
        argv += ["--initial-advertise-peer-urls", f"https://127.0.0.1:{peer}"]
        argv += ["--initial-cluster", ",".join(f"{n}=https://127.0.0.1:{p}" for n, p in self.peer_ports.items())]
        argv += ["--client-cert-auth", "--peer-client-cert-auth"]
        for kind in ("", "peer-"):
            for flag, path in pki:
                argv += [flag.format(kind), str(path)]
        with (self.folder / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(
                argv,
                stdout=log,
                stderr=log,
                start_new_session=True,
                env={**os.environ, "ETCD_UNSUPPORTED_ARCH": "arm64"},
            )

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def pause(self, name: str, *, paused: bool) -> None:
        self.processes[name].send_signal(signal.SIGSTOP if paused else signal.SIGCONT)

    def stop(self) -> None:
        for name in list(self.processes):
            with contextlib.suppress(ProcessLookupError):
                self.kill(name)


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdServers]:
    """One etcd, shared by the tests of a module: each uses a prefix of its own."""
    servers = EtcdServers(tmp_path_factory.mktemp("etcd"), 1)
    servers.start("e0")
    yield servers
    servers.stop()


@pytest.fixture
def three_etcds(tmp_path: Path) -> Iterator[EtcdServers]:
    """Three etcds for a test that does harm."""
    servers = EtcdServers(tmp_path, 3)
    for name in servers.names:
        servers.start(name)
    yield servers
    servers.stop()


def certificates(folder) -> dict[str, TlsFiles]:
    """A CA and one certificate per member."""
    import datetime as dt
    import ipaddress

    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import NameOID

    now = dt.datetime.now(dt.UTC)
    ca_key = ec.generate_private_key(ec.SECP256R1())
    ca_name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "test CA")])

    def certify(subject: x509.Name, key, extensions) -> bytes:
        builder = x509.CertificateBuilder(ca_name, subject, key.public_key(), x509.random_serial_number())
        builder = builder.not_valid_before(now - dt.timedelta(hours=1)).not_valid_after(now + dt.timedelta(hours=1))
        for extension in extensions:
            builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
        return builder.sign(ca_key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    ca = folder / "ca.crt"
    ca.write_bytes(certify(ca_name, ca_key, [x509.BasicConstraints(ca=True, path_length=None)]))
    files = {}
    for name in NAMES:
        key = ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name(
            [
                x509.NameAttribute(NameOID.COMMON_NAME, f"system:member:{name}"),
                x509.NameAttribute(NameOID.ORGANIZATION_NAME, "system:members"),
            ]
        )
        names = [x509.DNSName("localhost"), x509.DNSName(name), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
        certificate, private = folder / f"{name}.crt", folder / f"{name}.key"
        certificate.write_bytes(certify(subject, key, [x509.SubjectAlternativeName(names)]))
        private.write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
        files[name] = TlsFiles(ca, certificate, private)
    return files


async def opened(etcd: EtcdServers, address: EtcdAddress, name: str = "m0", **more) -> EtcdStore:
    store = EtcdStore(address, etcd.tls, name, SystemClock(), SystemEntropy(), advertise=f"{name}:7443", **more)
    await store.start()
    return store
