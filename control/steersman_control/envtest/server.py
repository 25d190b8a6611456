"""Starts the member that stands in for kube-apiserver, alone or with controllers and a simulated node."""

from __future__ import annotations

import asyncio
import socket
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from steersman.clock import SystemClock, SystemEntropy
from steersman_control.ca import files, service_account_keys
from steersman_control.ca.certificates import pem_blocks
from steersman_control.config.member import MemberConfig
from steersman_control.envtest.arguments import UsageError
from steersman_control.envtest.flags import Settings
from steersman_control.member.bootstrap import first_address
from steersman_control.member.member import Member
from steersman_control.testcluster import setup

POLL_S: Final = 0.002


class Server:
    """It accepts no connection before it is ready, because envtest checks only /healthz."""

    def __init__(self, settings: Settings) -> None:
        config = settings.member
        _write_keys(config, settings.token_keys)
        self._simulation = None
        if config.apiserver.has_controllers:
            from steersman_control.envtest.simulation import Simulation  # noqa: PLC0415 - loads the kubelet's logic

            self._simulation = Simulation(config)
            self._member = self._simulation.member
        else:
            self._member = Member(config, SystemClock(), SystemEntropy())

    async def start(self, listener: socket.socket) -> None:
        servers = await self._member.start_without_ports()
        tasks = self._member.parts.leader_tasks
        while not (tasks.prepared_term and await self._member.is_ready()):  # the first test is much cheaper
            await asyncio.sleep(POLL_S)
        if self._simulation is not None:
            await self._simulation.start()
        await servers.start_rest(listener)

    def close(self) -> None:
        """Prepare for the end of the process. Every acknowledged write is in the log, and no client is waited for."""
        self._member.handlers.simulations.close()
        self._member.policies.close()
        if self._member.parts.auditor is not None:
            self._member.parts.auditor.close()


def _write_keys(config: MemberConfig, token_keys: bytes) -> None:
    """Create the member's PKI directory, unless an earlier start has."""
    pki = files.PkiFolder(config.pki_dir)
    if not pki.ca_certificate.exists():
        files.create_ca(pki.path, SystemClock())
        pki.encryption_keys.unlink()  # nothing is encrypted, and the member would search its disk for the key's uses
    if not pki.certificate.exists():
        hosts = (setup.HOST, "localhost", first_address(config.service_cidr))
        files.create_member(pki.path, pki.path, config.name, hosts, SystemClock())
    files.replace(pki.path / service_account_keys.FILE, b"".join(map(_as_key, pem_blocks(token_keys))))


def _as_key(block: bytes) -> bytes:
    """Replace a certificate by its public key. envtest passes a certificate as --service-account-key-file."""
    if not block.startswith(b"-----BEGIN CERTIFICATE"):
        return block
    try:
        key = x509.load_pem_x509_certificate(block).public_key()
    except ValueError as error:
        raise UsageError(f"--service-account-key-file has an invalid certificate: {error}") from None
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
