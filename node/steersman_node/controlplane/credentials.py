"""Joining a cluster: the node exchanges a join token for its own certificate.

Before the node has a certificate it knows two things: the token and the SHA-256 of the cluster's CA certificate. It
connects without verifying the server, looks for the certificate with that hash in the chain that the server presents,
and from then on trusts only that CA. The token is sent only over a connection verified against it. The private key is
generated on the node and never leaves it. `enrolment` decides when to renew the certificate.
"""

from __future__ import annotations

import hashlib
import re
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import grpc
import grpc.aio
import msgspec

from steersman import _trust
from steersman._files import write_atomically
from steersman._validity import Validity, validity_of_pem
from steersman.errors import ApiError
from steersman.v1 import node_pb2, node_pb2_grpc
from steersman_common.network.ipfamilies import canonical, host_of, host_port
from steersman_common.transport import networkerrors
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_node.host.isolation import in_thread

BOOTSTRAP_PORT_OFFSET = 2  # a member's bootstrap port is its gRPC port plus this offset (node.proto)
MEMBER_NAME = "kubernetes.default.svc"
CONNECT_TIMEOUT_S = 5.0
JOIN_TIMEOUT_S = 15.0
REFUSALS = ("Unauthorized", "Forbidden", "Invalid", "BadRequest", "Conflict", "AlreadyExists")


class JoinError(Exception):
    """The node cannot join. The message gives the cause and the fix. `final` means that a retry cannot help."""

    def __init__(self, message: str, *, final: bool = False) -> None:
        super().__init__(message)
        self.final = final


@dataclass(frozen=True, slots=True)
class Identity:
    """A node's certificate and key, the CA it trusts, and the members it knows.

    `next_key` is saved before a renewal is requested, because the cluster switches to that key even if the response is
    lost. `former_cas` has the hashes of CAs that were rotated out, which --ca-hash may still name.
    """

    certificate: bytes
    key: bytes
    ca: bytes
    members: tuple[str, ...]
    next_key: bytes = b""
    former_cas: tuple[str, ...] = ()

    def channel_credentials(self) -> grpc.ChannelCredentials:
        return grpc.ssl_channel_credentials(self.ca, self.key, self.certificate)


class IdentityFile:
    """The file that stores the identity. Only root can read it, and it is replaced atomically."""

    def __init__(self, data_dir: Path) -> None:
        self.data_dir = data_dir
        self._path = data_dir / "identity.json"

    def load(self) -> Identity | None:
        """Return the identity, or None when the node has not joined yet (or the file is torn)."""
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=Identity)
        except (FileNotFoundError, msgspec.MsgspecError):
            return None

    def save(self, identity: Identity) -> None:
        # Durable, because a power cut must not bring back a key that the cluster has replaced.
        write_atomically(self._path, msgspec.json.encode(identity), 0o600, durable=True)


def member_channel(
    address: str, tls: grpc.ChannelCredentials, options: Sequence[tuple[str, object]] = ()
) -> grpc.aio.Channel:
    """Open a channel that only a member can serve."""
    return grpc.aio.secure_channel(address, tls, options=(*options, *member_options(address)))


def member_options(address: str) -> tuple[tuple[str, str], ...]:
    """Return the gRPC options that verify a member by a name that only members have, instead of by its IP address.

    A node that gets a member's former address has a certificate for it, and a member behind NAT may have none for its
    public address.
    """
    return (("grpc.ssl_target_name_override", MEMBER_NAME),) if canonical(host_of(address)) else ()


def member_addresses(identity: Identity, servers: Sequence[str]) -> list[str]:
    """Return the members' own addresses and the agent's `--server` addresses, the likeliest to answer first.

    A node that cannot reach the members' own addresses was installed with none of them.
    """
    is_elsewhere = set(servers).isdisjoint(identity.members)
    return list(dict.fromkeys((*servers, *identity.members) if is_elsewhere else (*identity.members, *servers)))


def split_address(address: str) -> tuple[str, int]:
    """Split "host:port" into its parts. Raises ValueError."""
    host, _, port = address.rpartition(":")
    if not host or not port.isdigit():
        raise ValueError(f"{address!r} is not HOST:PORT")
    return host.strip("[]"), int(port)


def server_chain(host: str, port: int, handshake_timeout_s: float = CONNECT_TIMEOUT_S) -> list[bytes]:
    """Return the DER certificates that a TLS server presents, without verifying them."""
    import socket  # noqa: PLC0415 - needed once in a node's life

    context = _trust.unverified_context()
    context.set_alpn_protocols(["h2"])
    with socket.create_connection((host, port), timeout=CONNECT_TIMEOUT_S) as raw:  # a slow server's kernel is not slow
        raw.settimeout(handshake_timeout_s)
        with context.wrap_socket(raw, server_hostname=host) as tls_socket:
            return _trust.unverified_chain(tls_socket)


def pinned(chain: list[bytes], ca_hash: str) -> bytes:
    """Return the certificate (PEM) in a chain that has the pinned hash.

    Raises:
        JoinError: no certificate matches, so the server does not belong to the token's cluster.
    """
    expected = ca_hash.removeprefix("sha256:").lower()
    for der in chain:
        if hashlib.sha256(der).hexdigest() == expected:
            return ssl.DER_cert_to_PEM_cert(der).encode()
    raise JoinError(
        f"no certificate in the server's chain has the SHA-256 hash {expected}: either --ca-hash is wrong (`steer "
        "token create` prints the correct value) or a different server is listening at this address",
        final=True,
    )


def new_key(node_name: str) -> tuple[bytes, bytes]:
    """Return a fresh private key and a certificate request for it, PEM."""
    from cryptography.hazmat.primitives import serialization  # noqa: PLC0415
    from cryptography.hazmat.primitives.asymmetric import ec  # noqa: PLC0415

    key = ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return key, certificate_request(key, node_name)


def certificate_request(key: bytes, node_name: str) -> bytes:
    """Return a PKCS#10 request for a key that `new_key` made, PEM."""
    from cryptography import x509  # noqa: PLC0415 - a large import that only joining and renewing need
    from cryptography.hazmat.primitives import hashes, serialization  # noqa: PLC0415
    from cryptography.hazmat.primitives.asymmetric import ec  # noqa: PLC0415
    from cryptography.x509.oid import NameOID  # noqa: PLC0415

    private_key = serialization.load_pem_private_key(key, password=None)
    assert isinstance(private_key, ec.EllipticCurvePrivateKey)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, NODE_USER_PREFIX + node_name)])
    request = x509.CertificateSigningRequestBuilder().subject_name(name).sign(private_key, hashes.SHA256())
    return request.public_bytes(serialization.Encoding.PEM)


def life(certificate: bytes) -> Validity:
    """Return a PEM certificate's validity period."""
    return validity_of_pem(certificate.decode())


async def join(server: str, *, node_name: str, token: str, ca_hash: str) -> Identity:
    """Join through one member.

    Raises:
        JoinError: the member refused, or is unavailable.
    """
    host, port = split_address(server)
    port += BOOTSTRAP_PORT_OFFSET
    try:
        chain = await in_thread(server_chain, host, port)
    except (OSError, ssl.SSLError) as error:
        raise JoinError(f"cannot connect to {host}:{port}: {networkerrors.describe(error)}") from error
    ca = pinned(chain, ca_hash)
    key, request = await in_thread(new_key, node_name)
    async with member_channel(host_port(host, port), grpc.ssl_channel_credentials(ca)) as channel:
        try:
            response = await node_pb2_grpc.NodeBootstrapStub(channel).Join(
                node_pb2.JoinRequest(token=token, node_name=node_name, csr_pem=request), timeout=JOIN_TIMEOUT_S
            )
        except grpc.aio.AioRpcError as error:
            problem = ApiError.from_rpc(error)
            raise JoinError(
                f"{server} rejected the node: {problem.message}", final=problem.reason in REFUSALS
            ) from error
    return Identity(response.certificate_pem, key, response.ca_pem or ca, tuple(response.members) or (server,))


async def renew(identity: Identity, channel: grpc.aio.Channel, node_name: str) -> Identity:
    """Request a certificate for the next key, authenticating with the old certificate.

    Raises:
        JoinError: it was refused.
    """
    key = identity.next_key or new_key(node_name)[0]
    request = node_pb2.RenewRequest(csr_pem=certificate_request(key, node_name))
    try:
        response = await node_pb2_grpc.NodeGatewayStub(channel).Renew(request, timeout=JOIN_TIMEOUT_S)
    except grpc.aio.AioRpcError as error:
        raise JoinError(f"certificate renewal failed: {ApiError.from_rpc(error).message}") from error
    return _renewed_identity(identity, key, response)


async def renew_expired(identity: Identity, server: str, node_name: str) -> Identity:
    """Renew an expired certificate through one member. The node authenticates by proving that it has its last key.

    Raises:
        JoinError: the member refused, or is unavailable.
    """
    host, port = split_address(server)
    address = host_port(host, port + BOOTSTRAP_PORT_OFFSET)
    refusal = ""
    async with member_channel(address, grpc.ssl_channel_credentials(identity.ca)) as channel:
        for key in filter(None, (identity.next_key, identity.key)):
            request = node_pb2.RenewExpiredRequest(
                certificate_pem=identity.certificate, csr_pem=certificate_request(key, node_name)
            )
            try:
                response = await node_pb2_grpc.NodeBootstrapStub(channel).RenewExpired(request, timeout=JOIN_TIMEOUT_S)
            except grpc.aio.AioRpcError as error:
                problem = ApiError.from_rpc(error)
                if problem.reason not in REFUSALS:
                    raise JoinError(
                        f"the node's certificate has expired, or is not valid yet: {problem.message}"
                    ) from error
                refusal = problem.message
            else:
                return _renewed_identity(identity, key, response)
    raise JoinError(refusal, final=True)


def _renewed_identity(identity: Identity, key: bytes, response: node_pb2.JoinResponse) -> Identity:
    members = tuple(response.members) or identity.members
    ca = response.ca_pem or identity.ca
    former = tuple(known for known in known_hashes(identity) if known not in _hashes(ca))
    return Identity(response.certificate_pem, key, ca, members, former_cas=former)


def _hashes(cas: bytes) -> list[str]:
    certificates = re.findall(f"{ssl.PEM_HEADER}[^-]*{ssl.PEM_FOOTER}", cas.decode(), re.DOTALL)
    return [hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest() for pem in certificates]


def known_hashes(identity: Identity) -> list[str]:
    """Return the hashes of every CA that the node's cluster has had, beginning with the one that signs."""
    return [*_hashes(identity.ca), *identity.former_cas]


def is_of_cluster(identity: Identity, ca_hash: str) -> bool:
    """Return whether an identity trusts, or once trusted, the CA with this hash. An empty hash always matches."""
    return not ca_hash or ca_hash.removeprefix("sha256:").lower() in known_hashes(identity)
