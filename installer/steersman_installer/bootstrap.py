"""Makes a joining host's first requests to the cluster, at the bootstrap port, which needs no client certificate."""

from __future__ import annotations

import ipaddress
import socket
import ssl
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import compress
from typing import Final, NamedTuple

import grpc

from steersman.errors import ApiError
from steersman.v1 import node_pb2, node_pb2_grpc
from steersman_cli.machine.jointokens import GRPC_PORT, JoinToken
from steersman_common.network.ipfamilies import canonical, host_of, host_port
from steersman_common.transport import networkerrors
from steersman_installer import hostfacts
from steersman_installer.host import InstallError
from steersman_installer.natcheck import MANUAL
from steersman_node.controlplane import credentials

CONNECT_TIMEOUT_S: Final = 5.0
CALL_TIMEOUT_S: Final = 15.0


class Offer(NamedTuple):
    """The leader's answer, and the addresses that the host should use.

    Attributes:
        gateway: if no member answers at its own address, the IP address at which one does.
    """

    response: node_pb2.PrepareJoinResponse
    servers: list[str]
    gateway: str = ""


class UnreachableError(InstallError):
    def __init__(self, address: str, error: OSError) -> None:
        super().__init__(f"cannot connect to {address} ({networkerrors.describe(error)}). {_advice(host_of(address))}")


def _advice(address: str) -> str:
    if _is_own(address):
        advice = f"{address} is this machine's own address: give one at which other machines reach the control host"
    else:
        advice = (
            "Check that it is a running control host, and that firewalls and security groups allow the TCP ports 6443, "
            "7443 and 7445 to it, and 7444 between control hosts. From outside its private network, give its "
            f"public address, and admit this host there first. {MANUAL}"
        )
    if ":" not in address and hostfacts.NAT_ADDRESS.match(address):
        advice += (
            f". Behind the NAT of VirtualBox or QEMU, every machine has {address}. If the control host was installed "
            "with that address, create the cluster again with `steer cluster init --address IP` in a private network"
        )
    return advice


def _is_own(address: str) -> bool:
    if canonical(address) and ipaddress.ip_address(address).is_loopback:
        return True
    return any(link["address"] == address for link in hostfacts.interfaces() or ())


def resolve(server: str) -> str:
    """Resolve HOST or HOST:PORT to IP:PORT, preferring IPv4. Raises InstallError."""
    if "://" in server or server.endswith(":6443"):
        raise InstallError(f"{server} is the address of the REST API: give only the control host's name or IP address")
    has_port = ":" in server and not canonical(server.strip("[]"))
    name, colon, port = server.rpartition(":") if has_port else (server, "", "")
    if not name or (colon and not (port.isdecimal() and 0 < int(port) < 65534)):
        raise InstallError(f"{server!r} is not HOST or HOST:PORT with an IP address or a host name")
    try:
        answers = socket.getaddrinfo(name.strip("[]"), None)
        *_, (address, *_) = min(answers, key=lambda answer: answer[0] != socket.AF_INET)
        return host_port(str(address), port or GRPC_PORT)
    except (OSError, UnicodeError) as error:
        raise InstallError(f"cannot resolve the control host {name!r}: {error}") from None


class Bootstrap:
    """Asks the members whether this host may join. The token is sent only to servers with the CA that it names.

    Args:
        server: the address that the user gave, which may be that of NAT or a load balancer.
        timeout_s: how long to wait for one response.
    """

    def __init__(self, server: str, token: JoinToken, name: str, timeout_s: float) -> None:
        self._server = server
        self._token = token
        self._name = name
        self._timeout_s = timeout_s

    def offer(self, *, control: bool, has_joined: bool) -> Offer:
        """Get the leader's answer, at a member's own address if possible. Raises InstallError."""
        request = node_pb2.PrepareJoinRequest(
            token=self._token.secret, name=self._name, control=control, has_joined=has_joined
        )
        first = _ask(self._server, self._token.ca_hash, request, self._timeout_s)
        members = list(first.members) or [self._server]
        if self._server in members:
            return Offer(self._from_leader(request, members, first), members)
        answering = self._answering(members)
        if answering:
            return Offer(self._from_leader(request, answering), [*members, self._server])
        servers = list(dict.fromkeys((self._server, *first.external_members)))
        return Offer(self._from_leader(request, servers, first), servers, gateway=host_of(self._server))

    def keys(self, members: Sequence[str]) -> dict[str, bytes]:
        """Get the keys that members share. This uses up the token. Raises InstallError."""
        request = node_pb2.PrepareJoinRequest(
            token=self._token.secret, name=self._name, control=True, take_keys=True, has_joined=True
        )
        return dict(self._from_leader(request, sorted(members, key=lambda member: member != self._server)).keys)

    def _from_leader(
        self,
        request: node_pb2.PrepareJoinRequest,
        servers: Sequence[str],
        first: node_pb2.PrepareJoinResponse | None = None,
    ) -> node_pb2.PrepareJoinResponse:
        """Ask each server until the leader answers. `first` is the answer that the user's address has given."""
        if first is not None and first.from_leader:
            return first
        problem = (
            f"no leader answers at {', '.join(servers)}: check `steer cluster status`, and try again. If the "
            "control hosts are behind NAT, join through the leader's public address"
        )
        for server in servers:
            try:
                response = _ask(server, self._token.ca_hash, request, self._timeout_s)
            except UnreachableError as error:
                problem = str(error)
            else:
                if response.from_leader:
                    return response
        raise InstallError(problem)

    def _answering(self, servers: Sequence[str]) -> list[str]:
        """Return the servers with the cluster's CA. This host's own network may use the members' private addresses."""

        def answers(server: str) -> bool:
            try:
                _pinned_ca(server, self._token.ca_hash, self._timeout_s)
            except InstallError:
                return False
            return True

        with ThreadPoolExecutor(len(servers)) as pool:
            return list(compress(servers, pool.map(answers, servers)))


def _bootstrap_address(server: str) -> tuple[str, int]:
    address, port = credentials.split_address(server)
    return address, port + credentials.BOOTSTRAP_PORT_OFFSET


def _pinned_ca(server: str, ca_hash: str, timeout_s: float) -> bytes:
    address, port = _bootstrap_address(server)
    try:
        return credentials.pinned(credentials.server_chain(address, port, timeout_s), ca_hash)
    except (OSError, ssl.SSLError) as error:
        raise UnreachableError(host_port(address, port), error) from None
    except credentials.JoinError:
        raise InstallError(
            f"the server at {address} does not have the CA that the token names, so the token was not sent: check the "
            "address, or create a new token there with `steer token create`"
        ) from None


def _ask(
    server: str, ca_hash: str, request: node_pb2.PrepareJoinRequest, timeout_s: float
) -> node_pb2.PrepareJoinResponse:
    tls = grpc.ssl_channel_credentials(_pinned_ca(server, ca_hash, timeout_s))
    address = host_port(*_bootstrap_address(server))
    with grpc.secure_channel(address, tls, credentials.member_options(address)) as channel:
        try:
            return node_pb2_grpc.NodeBootstrapStub(channel).PrepareJoin(request, timeout=max(timeout_s, CALL_TIMEOUT_S))
        except grpc.RpcError as error:
            raise InstallError(_refusal(server, request.name, error)) from None


def _refusal(server: str, name: str, error: grpc.RpcError) -> str:
    if "not yet valid" in error.details() or "certificate has expired" in error.details():
        return f"the certificate of {server} is not valid at this host's time: set the clock with `timedatectl`"
    problem = ApiError.from_rpc(error)
    if problem.reason == "AlreadyExists":
        return f"another host is already running as node {name}: choose a different name with --name"
    return f"cannot join through {server}: {problem.message}"


def check_ports(address: str, ports: Sequence[int]) -> None:
    """Raises InstallError unless a control host accepts connections on all these ports."""
    for port in ports:
        try:
            socket.create_connection((address, port), CONNECT_TIMEOUT_S).close()
        except OSError as error:
            raise UnreachableError(host_port(address, port), error) from None
