"""Debian's pebble, the test CA of Let's Encrypt, with a DNS server that resolves every host to one address."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from steersman.clock import SystemClock
from steersman_control.ca.certificates import CertificateAuthority
from tests.support.patience import wait_until
from tests.support.ports import free_ports

PROGRAMS = Path(__file__).resolve().parents[2] / ".tools" / "pebble" / "usr" / "bin"  # by scripts/setup --dev
BLOCKED_HOST = "forbidden.example"  # pebble refuses to issue for it


@dataclass(frozen=True)
class Pebble:
    """`port` serves the directory at /dir, and `management_port` the root certificate at /roots/0."""

    port: int
    management_port: int
    dns_management_port: int  # on the loopback address; /add-a gives a host another address than `validate_at`
    log: Path

    def count(self, text: str) -> int:
        return self.log.read_text().count(text)


def write_server_files(folder: Path, address: str) -> tuple[Path, Path]:
    """Write a certificate with its key for pebble's own server, and the certificate of its issuer. Return both files."""
    authority, _ = CertificateAuthority.create(SystemClock(), "acme-server")
    pair = authority.issue_member("acme", [address])
    (folder / "server.pem").write_bytes(pair.certificate + pair.key)
    (folder / "ca.crt").write_bytes(authority.certificate_pem)
    return folder / "server.pem", folder / "ca.crt"


@contextmanager
def pebble(
    folder: Path,
    server_pem: tuple[Path, Path],
    *,
    listen: str,
    validate_at: tuple[str, int],
    lifetime_s: int,
    command: Callable[[Sequence[str]], list[str]] = list,
    port: int = 0,
) -> Iterator[Pebble]:
    """Run it with a certificate and key of its own. `command` is `World.command` to run it in a world."""
    free_port, management_port, dns_port, dns_management_port = free_ports(4)
    port = port or free_port
    config = {
        "listenAddress": f"{listen}:{port}",
        "managementListenAddress": f"{listen}:{management_port}",
        "certificate": str(server_pem[0]),
        "privateKey": str(server_pem[1]),
        "httpPort": validate_at[1],
        "certificateValidityPeriod": lifetime_s,
        "domainBlocklist": [BLOCKED_HOST],
    }
    (folder / "pebble.json").write_text(json.dumps({"pebble": config}))
    dns = f"127.0.0.1:{dns_port}"
    programs = (
        [
            f"{PROGRAMS}/pebble-challtestsrv",
            f"-dns01={dns}",
            f"-management=127.0.0.1:{dns_management_port}",
            f"-defaultIPv4={validate_at[0]}",
            "-defaultIPv6=",
            "-http01=",
            "-https01=",
            "-tlsalpn01=",
        ],
        [f"{PROGRAMS}/pebble", f"-config={folder}/pebble.json", f"-dnsserver={dns}", "-strict"],
    )
    server = Pebble(port, management_port, dns_management_port, folder / "pebble.log")
    environment = {**os.environ, "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "15"}
    with ExitStack() as cleanup:
        log = cleanup.enter_context(server.log.open("w"))
        for argv in programs:
            process = cleanup.enter_context(subprocess.Popen(command(argv), stdout=log, stderr=log, env=environment))
            cleanup.callback(process.kill)
        wait_until(
            lambda: server.count("ACME directory available") and server.count("management server"), server.log.read_text
        )
        yield server
