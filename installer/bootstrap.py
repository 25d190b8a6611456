"""Makes a joining host's first requests to the cluster, at the bootstrap port, which needs no client certificate."""

from __future__ import annotations

import ipaddress
import socket
import ssl
from collections.abc import Sequence
from typing import Final

import grpc

from installer import hostfacts
from installer.host import InstallError
from node.controlplane import credentials
from steersman.errors import ApiError
from steersman.v1 import node_pb2, node_pb2_grpc
from steersman_cli.machine.jointokens import GRPC_PORT, JoinToken
from steersman_common.network.ipfamilies import canonical, host_of, host_port
from steersman_common.transport import networkerrors

CONNECT_TIMEOUT_S: Final = 5.0
CALL_TIMEOUT_S: Final = 15.0


class UnreachableError(InstallError):
    def __init__(self, address: str, error: OSError) -> None:
        super().__init__(f"cannot connect to {address} ({networkerrors.describe(error)}). {_advice(host_of(address))}")


def _advice(address: str) -> str:
    if _is_own(address):
        advice = f"{address} is this machine's own address: give one at which other machines reach the control host"
    else:
        advice = (
            "Check that it is a running control host, and that firewalls and security groups allow the TCP ports 6443, "
            "7443 and 7445 to it, and 7444 between control hosts"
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


def prepare_join(
    server: str, token: JoinToken, name: str, *, control: bool, has_joined: bool, take_keys: bool = False
) -> node_pb2.PrepareJoinResponse:
    """Ask the leader whether this host may join. The token is sent only to servers with the CA that it names.

    Raises:
        InstallError: the member is unreachable, belongs to another cluster, or refuses.
    """
    request = node_pb2.PrepareJoinRequest(
        token=token.secret, name=name, control=control, take_keys=take_keys, has_joined=has_joined
    )
    offer = _ask(server, token.ca_hash, request)
    others, unreachable = [other for other in offer.members if other != server], ""
    while not offer.from_leader:
        if not others:
            raise InstallError(
                unreachable or "the control plane has no leader: check `steer cluster status`, and try again"
            )
        try:
            offer = _ask(others.pop(0), token.ca_hash, request)
        except UnreachableError as error:
            unreachable = str(error)
    return offer


def _ask(server: str, ca_hash: str, request: node_pb2.PrepareJoinRequest) -> node_pb2.PrepareJoinResponse:
    address, port = credentials.split_address(server)
    port += credentials.BOOTSTRAP_PORT_OFFSET
    try:
        ca = credentials.pinned(credentials.server_chain(address, port), ca_hash)
    except (OSError, ssl.SSLError) as error:
        raise UnreachableError(host_port(address, port), error) from None
    except credentials.JoinError:
        raise InstallError(
            f"the server at {address} does not have the CA that the token names, so the token was not sent: check the "
            "address, or create a new token there with `steer token create`"
        ) from None
    with grpc.secure_channel(host_port(address, port), grpc.ssl_channel_credentials(ca)) as channel:
        try:
            return node_pb2_grpc.NodeBootstrapStub(channel).PrepareJoin(request, timeout=CALL_TIMEOUT_S)
        except grpc.RpcError as error:
            raise InstallError(_refusal(server, request.name, error)) from None


def _refusal(server: str, name: str, error: grpc.RpcError) -> str:
    if error.code() is grpc.StatusCode.UNIMPLEMENTED:
        return f"{server} runs a release without `steer cluster join`: upgrade the control plane first"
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
