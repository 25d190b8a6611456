"""The serving certificate of the kubelet API. The cluster's CA signs it, so clients can verify the node.

The key and the certificate are only in memory. Until the leader has signed a certificate, and if it refuses to, the
agent serves a self-signed one, as a kubelet does by default.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
import ssl
from collections.abc import Awaitable, Callable
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from steersman._wallclock import Alarm
from steersman.clock import Clock
from steersman.v1 import node_pb2
from steersman_node.controlplane import credentials
from steersman_node.controlplane.session import ControlPlane
from steersman_node.host.tls import load_key_pair
from steersman_node.state.tokens import TokenError

log = logging.getLogger(__name__)

CHECK_PERIOD_S: Final = 10.0
SESSION_POLL_S: Final = 0.25  # the polling interval while there is no session
SELF_SIGNED_LIFE: Final = dt.timedelta(days=365)
CIPHERS: Final = "ECDHE+AESGCM:ECDHE+CHACHA20"  # for TLS 1.2, as the CIS benchmark recommends

Sign = Callable[[node_pb2.RenewRequest], Awaitable[node_pb2.JoinResponse]]  # raises TokenError


class ServingCertificate:
    """Provides the TLS context. `cluster_ca` returns the CAs that sign client certificates. `warn` records an event.

    Args:
        on_issued: called whenever the cluster's CA has signed a certificate.

    Attributes:
        problem: why the last request for a certificate failed, or "".
    """

    def __init__(
        self,
        node: str,
        cluster_ca: Callable[[], bytes],
        sign: Sign,
        warn: Callable[[str], None],
        clock: Clock,
        on_issued: Callable[[], None],
    ) -> None:
        self._on_issued = on_issued
        self._node = node
        self._cluster_ca = cluster_ca
        self._sign = sign
        self._warn = warn
        self._clock = clock
        self._key = credentials.new_key(node)[0]
        self._certificate = _self_signed(self._key, node, clock.now())
        self._signed_with_ca = b""  # the cluster's CAs when the certificate was issued; empty if it is self-signed
        self._context: tuple[bytes, ssl.SSLContext] | None = None  # the trusted CAs, and the context built from them
        self.problem = ""

    def context(self) -> ssl.SSLContext:
        """The context for a new connection. It asks for a client certificate, but does not require one."""
        ca = self._cluster_ca()
        if self._context is None or self._context[0] != ca:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.minimum_version = ssl.TLSVersion.TLSv1_2
            context.set_ciphers(CIPHERS)
            context.verify_mode = ssl.CERT_OPTIONAL
            context.load_verify_locations(cadata=ca.decode())
            load_key_pair(context, self._certificate, self._key)
            self._context = ca, context
        return self._context[1]

    async def run(self, control: ControlPlane) -> None:
        """Get a certificate, and renew it at half of its lifetime and at each step of a CA rotation, until cancelled."""
        alarm = Alarm(self._clock)
        while True:
            while not control.connected:
                await asyncio.sleep(SESSION_POLL_S)
            await self.renew_if_due()
            await alarm.wait(CHECK_PERIOD_S)

    async def renew_if_due(self) -> None:
        ca = self._cluster_ca()
        if self._signed_with_ca == ca and not credentials.life(self._certificate).needs_renewal(self._clock.now()):
            return
        key, csr = credentials.new_key(self._node)
        try:
            response = await self._sign(node_pb2.RenewRequest(csr_pem=csr))
        except TokenError as error:
            # One failure is expected: the installer labels a control host's Node only after it is Ready.
            if self.problem == str(error):
                self._warn(f"Clients cannot verify the kubelet API, because its certificate was not issued: {error}")
            self.problem = str(error)
            return
        self._key, self._certificate, self._signed_with_ca = key, response.certificate_pem, ca
        self._context, self.problem = None, ""
        log.info("the kubelet API has a new serving certificate")
        self._on_issued()


def _self_signed(key_pem: bytes, node: str, now: dt.datetime) -> bytes:
    key = serialization.load_pem_private_key(key_pem, password=None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, node)])
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), x509.random_serial_number(), now.replace(tzinfo=None)
    ).not_valid_after(now + SELF_SIGNED_LIFE)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
