"""Issues node certificates in exchange for join tokens, and renews them.

The service has a port of its own, because a Python gRPC server cannot make client certificates optional. Dropping that
requirement on the main port would move authentication from TLS into our own code. So unauthenticated clients reach only
this small service. A host sends its token only after it has verified the CA by its hash. A node whose certificate has
expired renews it here too.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from steersman.client import AsyncClient
from steersman.clock import Clock, rfc3339
from steersman.errors import ApiError, bad_request, unavailable
from steersman.types import Namespace, Node
from steersman.v1 import node_pb2
from steersman_common.annotations import allows_clear_text
from steersman_common.network.ipfamilies import host_of
from steersman_common.network.nat import Addresses
from steersman_common.notfound import or_none
from steersman_common.wellknown import CONTROL_PLANE_LABEL, NODE_USER_PREFIX
from steersman_control.ca.certificates import (
    NODE_LIFE,
    CertificateAuthority,
    CertificateError,
    load_certificate,
    requested_key,
    server_names,
)
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.identity import MEMBER_PREFIX, Caller, holder_of
from steersman_control.ca.node_keys import NodeKeys, fingerprint, refusal
from steersman_control.ca.tokens import JoinTokens, TokenError
from steersman_control.ca.users import UserRecord, UserRecords
from steersman_control.sessions import joinaddresses
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.lease import NodeLease
from steersman_control.sessions.servingcertificates import serving_names
from steersman_control.store.interface import NoLeaderError, StoreError
from steersman_control.transport.rpc import Service

log = logging.getLogger(__name__)

_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?")
MAX_NAME = 64 - len(NODE_USER_PREFIX)  # an X.509 common name holds 64 characters


class Bootstrap:
    """Serves `NodeBootstrap` on its own port, without client certificates.

    Token uses are counted in the Raft log, so a follower returns Unavailable, and the agent tries the next member. The
    name of a live node is refused, so that a token's holder cannot take over that node.
    """

    def __init__(
        self,
        authority: CertificateAuthority,
        tokens: JoinTokens,
        keys: NodeKeys,
        users: UserRecords,
        client: AsyncClient,
        heartbeats: Heartbeats,
        members: Callable[[], Sequence[str]],
        clock: Clock,
        lease: NodeLease,
        serving: Callable[[], object],
        *,
        pki: PkiFolder,
        member_names: Callable[[], Iterable[str]],
        protection: node_pb2.PodNetworkProtection,
    ) -> None:
        self._protection = protection
        self._authority = authority
        self._tokens = tokens
        self._keys = keys
        self._users = users
        self._client = client
        self._heartbeats = heartbeats
        self._members = members
        self._clock = clock
        self._started_at = clock.monotonic()
        self._lease = lease
        self._serving = serving  # raises ApiError while this member serves no sessions
        self._pki = pki  # this member's PKI directory, with the keys and settings for joining hosts
        self._member_names = member_names
        self.service = Service(node_pb2.DESCRIPTOR.services_by_name["NodeBootstrap"], self)

    async def Join(self, request: node_pb2.JoinRequest, _context: Any, _caller: Caller) -> node_pb2.JoinResponse:  # noqa: N802
        """Trade a token for a certificate."""
        self._serving()  # a follower, or a leader that is still initializing, may not know a valid token yet
        name = request.node_name
        _check_name(name)
        try:
            # Check the token first, so that an unauthenticated caller learns nothing and gets nothing signed.
            await self._tokens.check(request.token)
            if self._is_connected(name):
                raise unavailable(
                    f'node "{name}" is already connected: choose another name, or stop its agent and try again'
                )
            certificate = self._authority.sign_node(request.csr_pem, name)
            await self._tokens.use(request.token, f"{NODE_USER_PREFIX}{name}")
            await self._revoke_earlier(name, certificate)
        except CertificateError as error:
            raise bad_request(str(error)) from None
        except TokenError as error:
            raise ApiError("Unauthorized", str(error)) from None
        except NoLeaderError as error:
            raise unavailable(f"this member is not the leader: try another member ({error})") from None
        except StoreError as error:
            raise unavailable(f"cannot record the use of the join token: {error}") from None
        await self._keys.issued(
            name, load_certificate(certificate, "the new certificate"), joined=True, ca=self._authority.digest
        )
        log.info("node %s joined", name)
        return self._response(certificate)

    def _is_connected(self, node: str) -> bool:
        last_heartbeat = self._heartbeats.last(node)
        return last_heartbeat is not None and self._clock.monotonic() - last_heartbeat < self._lease.assumed_s

    async def PrepareJoin(  # noqa: N802
        self, request: node_pb2.PrepareJoinRequest, context: Any, _caller: Caller
    ) -> node_pb2.PrepareJoinResponse:
        """Check that a host may join, and give it the cluster's settings. A new member also gets the shared keys."""
        _check_name(request.name)
        try:
            await self._tokens.check(request.token, control=request.control)
            control_nodes = map(Addresses.of, await self._client.list(Node, labels=CONTROL_PLANE_LABEL))
            members = list(self._members())
            response = node_pb2.PrepareJoinResponse(
                members=members, external_members=joinaddresses.external_members(members, control_nodes)
            )
            try:
                self._serving()
            except ApiError:
                return response
            response.from_leader, response.ca_pem = True, self._authority.certificate_pem
            response.time = rfc3339(self._authority.clock.now())
            response.source_address = peer_address(context)
            response.protection.CopyFrom(self._protection)
            if not request.take_keys:
                systems = await self._client.list(Namespace, fields="metadata.name=kube-system")
                response.allows_clear_text = any(map(allows_clear_text, systems))
                others = (Addresses.of(node) for node in await self._client.list(Node) if node.name != request.name)
                response.nodes.extend(node_pb2.NodeAddresses(**node._asdict()) for node in joinaddresses.sample(others))
            if not request.has_joined and self._is_connected(request.name):
                raise ApiError("AlreadyExists", f'node "{request.name}" is already connected')
            with suppress(FileNotFoundError):
                response.settings = await asyncio.to_thread(self._pki.join_settings(control=request.control).read_bytes)
            if request.control and request.take_keys:
                response.keys.update(await asyncio.to_thread(self._pki.shared_files))
                await self._tokens.use(request.token, f"{MEMBER_PREFIX}{request.name}")
                log.warning(
                    "gave the cluster's keys to %s, which joins with token %s",
                    request.name,
                    request.token.partition(".")[0],
                )
        except TokenError as error:
            raise ApiError("Unauthorized", str(error)) from None
        except StoreError as error:
            raise unavailable(f"cannot check the join token: {error}") from None
        return response

    async def _revoke_earlier(self, node: str, certificate: bytes) -> None:
        """Make the certificate of a node that joins again its only valid one. Raises StoreError."""
        holder, now = holder_of(certificate), self._keys.revocation_time(node, self._authority.clock.now())
        if self._keys.peek(node) is not None or self._users.peek(holder.user) is not None:
            await self._users.change(holder.user, lambda _: UserRecord().keeping_only(holder, now), holder.user)

    async def RenewExpired(  # noqa: N802
        self, request: node_pb2.RenewExpiredRequest, _context: Any, _caller: Caller
    ) -> node_pb2.JoinResponse:
        """Renew the certificate of a node that is still in the cluster and holds its last key."""
        self._serving()
        try:
            expired = self._authority.verified(request.certificate_pem, "the node's certificate")
            key = fingerprint(requested_key(request.csr_pem))
        except CertificateError as error:
            raise bad_request(str(error)) from None
        holder = holder_of(expired.public_bytes(Encoding.DER))
        name = holder.node
        if not name:
            raise ApiError("Forbidden", "the certificate is not a node certificate")
        try:
            record, node = await self._keys.get(name), await self._client.get(Node, name)
            problem = refusal(record, node, expired, key, self._authority.clock.now())
        except StoreError as error:
            raise unavailable(f"cannot look up the node's key: {error}") from None
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            problem = "the node has been deleted from the cluster"
        if not problem and self._users.is_revoked(holder):
            problem = "its certificate was revoked when the node was deleted or joined again"
        if problem:
            raise ApiError("Forbidden", f'node "{name}" cannot renew its certificate: {problem}')
        return await self._issue(name, node.uid, request.csr_pem)

    async def renew(self, node: str, request: node_pb2.RenewRequest, certificate_pem: bytes) -> node_pb2.JoinResponse:
        """Renew the certificate of a connected node. Raises ApiError."""
        record, certificate = self._keys.peek(node), _client_certificate(certificate_pem)
        if record and record.joined and certificate and certificate.not_valid_before_utc < record.joined:
            raise ApiError("Forbidden", f'node "{node}" has joined again since this certificate was issued')
        # A linearizable read: this member may not have applied a deletion yet.
        current = await or_none(self._client.get(Node, node))
        if current is None:
            raise ApiError("Forbidden", f'node "{node}" has been deleted from the cluster')
        return await self._issue(node, current.uid, request.csr_pem)

    async def _issue(self, node: str, uid: str, csr_pem: bytes) -> node_pb2.JoinResponse:
        try:
            certificate = self._authority.sign_node(csr_pem, node)
        except CertificateError as error:
            raise bad_request(str(error)) from None
        await self._exempt(certificate)
        await self._keys.issued(
            node, load_certificate(certificate, "the new certificate"), ca=self._authority.digest, node_uid=uid
        )
        log.info("renewed the certificate of node %s", node)
        return self._response(certificate)

    async def _exempt(self, certificate: bytes) -> None:
        """Exempt a renewed certificate from the node's last revocation.

        This is needed if this member's clock dates the certificate before that revocation.
        """
        holder = holder_of(certificate)
        if self._users.is_revoked(holder):
            try:
                await self._users.change(holder.user, lambda record: record.with_certificate(holder), holder.user)
            except StoreError as error:
                raise unavailable(f"cannot record the new certificate: {error}") from None

    async def connected(self, node: str, certificate_pem: bytes) -> None:
        """Record the key that a node connects with, because an earlier release may have issued its certificate."""
        if certificate := _client_certificate(certificate_pem):
            await self._keys.seen(node, certificate)

    async def forget_deleted(self) -> None:
        """Remove the records of deleted nodes. Raises ApiError and StoreError."""
        await self._keys.forget_deleted({node.name for node in await self._client.list(Node)}, self._clock.now())
        # A clock that is ahead must not lift a revocation, so also wait for a certificate's lifetime in running time.
        if self._clock.monotonic() - self._started_at > NODE_LIFE.total_seconds():
            await self._users.forget_old_nodes(self._clock.now())

    def mesh(self, identity: str, csr_pem: bytes) -> node_pb2.JoinResponse:
        """Issue a certificate for a service mesh identity. Raises ApiError."""
        try:
            return self._response(self._authority.sign_mesh(csr_pem, identity))
        except CertificateError as error:
            raise bad_request(str(error)) from None

    async def serving(self, node: str, csr_pem: bytes, context: Any) -> node_pb2.JoinResponse:
        """Issue the serving certificate for a node's kubelet API. Raises ApiError."""
        try:
            api_names = {*map(host_of, self._members()), *self._member_names()}
            api_names.update(server_names(await asyncio.to_thread(self._pki.read, self._pki.certificate)))
            names = serving_names(await self._client.get(Node, node), peer_address(context), api_names)
            return self._response(self._authority.sign_serving(csr_pem, names))
        except CertificateError as error:
            raise bad_request(str(error)) from None

    def _response(self, certificate: bytes) -> node_pb2.JoinResponse:
        return node_pb2.JoinResponse(
            certificate_pem=certificate, ca_pem=self._authority.certificate_pem, members=list(self._members())
        )


def _check_name(name: str) -> None:
    if len(name) > MAX_NAME or _NAME.fullmatch(name) is None:
        raise bad_request(
            f"invalid node name {name!r}: use at most {MAX_NAME} lower-case letters, digits, '-' and '.', and "
            "begin and end with a letter or digit"
        )


def peer_address(context: Any) -> str:
    """The IP address from which a call has arrived."""
    return host_of(unquote(context.peer()).partition(":")[2]).removeprefix("::ffff:")


def peer_certificate(context: Any) -> bytes:
    """The client certificate of a call as PEM, which TLS has verified."""
    return bytes(next(iter(context.auth_context().get("x509_pem_cert") or ()), b""))


def _client_certificate(pem: bytes) -> x509.Certificate | None:
    return load_certificate(pem, "the client certificate") if pem else None
