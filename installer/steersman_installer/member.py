"""Installs a member, adds it to a running control plane, and restarts it without interrupting the others.

The installer calls the API with the member's own certificate, so a control host needs no other credentials.
"""

from __future__ import annotations

import http.client
import pwd
import ssl
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from steersman import Client
from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman.transport import credentials
from steersman.v1 import cluster_pb2 as pb
from steersman_common import strictpath
from steersman_common.cluster.voters import unhealthy_voters
from steersman_common.network.ipfamilies import canonical, host_of, host_port
from steersman_common.transport import networkerrors
from steersman_control.ca import files
from steersman_control.ca.certificates import server_names
from steersman_control.ca.files import PkiFolder
from steersman_control.config.member import EMBEDDED
from steersman_control.member import record
from steersman_control.member.certificate import ensure_valid
from steersman_control.member.joining import has_log
from steersman_installer import agent, firewall, founding, services, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError, Layout, run
from steersman_installer.settings import Settings
from steersman_installer.transport import InstallerTransport
from steersman_installer.units import MEMBER
from steersman_node.checks.servers import CONTROL, Server

USER: Final = "steersman"
REST_PORT, GRPC_PORT, RAFT_PORT = 6443, 7443, 7444


def own_flags(
    layout: Layout, name: str, address: str, *, rest: int = REST_PORT, grpc: int = GRPC_PORT, raft: int = RAFT_PORT
) -> Flags:
    """The flags that every member has."""
    return Flags.of(
        name=name,
        data_dir=layout.member_data,
        pki_dir=layout.pki,
        raft_listen=host_port(address, raft),
        grpc_listen=f"0.0.0.0:{grpc}",
        rest_listen=f"0.0.0.0:{rest}",
    )


def address_of(flags: Flags) -> str:
    return host_of(flags.get("--raft-listen"))


def grpc_address(flags: Flags) -> str:
    return flags.get("--advertise-grpc") or host_port(address_of(flags), flags.get("--grpc-listen").rpartition(":")[2])


def rest_address(flags: Flags) -> str:
    return host_port(address_of(flags), flags.get("--rest-listen").rpartition(":")[2])


def server_url(flags: Flags) -> str:
    """The REST API's URL for kubeconfigs."""
    address, _, port = rest_address(flags).rpartition(":")
    return f"https://{flags.get('--api-address') or address}:{port}"


def local_server_url(flags: Flags) -> str:
    """The URL for kubectl on this host, which stays valid when the host's address changes."""
    listen, _, port = flags.get("--rest-listen").rpartition(":")
    return f"https://127.0.0.1:{port}" if listen == "0.0.0.0" and not flags.get("--api-address") else server_url(flags)


def has_raft(flags: Flags) -> bool:
    return flags.get("--store", EMBEDDED) == EMBEDDED


def ports(flags: Flags) -> list[int]:
    return sorted(port.number for port in Server(CONTROL, tuple(flags.words)).ports)


def install_keys(host: Host, keys: Mapping[str, bytes | None]) -> None:
    """Create the member's user and directories, and write the files that all members share.

    A file whose content is empty or None is removed.
    """
    try:
        pwd.getpwnam(USER)
    except KeyError:
        if not host.change(f"create the user {USER}"):
            return
        options = ("--system", "--user-group", "--no-create-home", "--shell=/usr/sbin/nologin")
        run("useradd", *options, f"--home-dir={host.layout.data}", USER)
    for directory in (host.layout.etc, host.layout.data):
        host.directory(directory)
    for directory in (host.layout.member_data, host.layout.pki):
        host.directory(directory, mode=0o700, owner=USER)
    # ca.crt comes last, so a directory that has it is complete.
    for name, content in sorted(keys.items(), key=lambda item: item[0] == "ca.crt"):
        if Path(name).name != name:
            raise InstallError(f"{name!r} is not the name of a key file")
        restart = [MEMBER] if name in ("ca.crt", "ca.key") else []  # the member reloads the other files
        if not content:
            host.remove(host.layout.pki / name)
        else:
            host.write(host.layout.pki / name, content, mode=0o600, owner=USER, restart=restart)


def peers(host: Host, flags: Flags) -> list[str]:
    """The gRPC addresses of the other members, as this host last knew them."""
    membership, node = record.read(PkiFolder(host.layout.pki), flags.get("--name")), agent.identity(host)
    addresses = membership.peers if membership else [*founding.join_servers(host), *(node.members if node else ())]
    return [address for address in dict.fromkeys(addresses) if address != grpc_address(flags)]


def set_first_start(host: Host, flags: Flags, *, initial_cluster: str = "", servers: Sequence[str] = ()) -> None:
    """Set what the member does without a Raft log. `initial_cluster` is ignored on a host that has been a member.

    Call it before `install_keys`, so that an interrupted join never looks like the beginning of a new cluster.
    """
    if initial_cluster and (founding.is_allowed(host) or not has_raft(flags)):
        founding.begin(host, initial_cluster)
    elif not has_raft(flags):
        founding.join_through(host, ())
    elif servers and not has_log(host.layout.member_data):
        founding.join_through(host, servers)
    elif not (initial_cluster and founding.is_under_way(host)):
        _end_founding(host, flags)


def _end_founding(host: Host, flags: Flags) -> None:
    """Replace --initial-cluster with --join, so that a lost Raft log cannot create a second cluster."""
    if has_raft(flags) and not founding.join_servers(host):
        founding.join_through(host, peers(host, flags) or [grpc_address(flags)])


def configure(
    host: Host,
    flags: Flags,
    settings: Settings,
    external_ip: str,
    *,
    open_ports: bool = True,
    public_ports: Sequence[int] = (),
) -> None:
    """Write the member's certificate, settings and unit, after `set_first_start` and `install_keys`.

    The `public_ports` are opened to everyone, even if the member's address is private.
    """
    layout = host.layout
    if host.dry_run and not strictpath.exists(layout.pki):
        return
    issue_certificate(host, flags, [canonical(external_ip), *settings.tls_sans])
    settings.write(host, USER)
    if (audit := units.audit_directory(flags)) and not strictpath.exists(audit):
        host.directory(audit, mode=0o700, owner=USER)
    if not strictpath.exists(layout.unit(MEMBER)):
        if open_ports:
            firewall.open_ports(host, address_of(flags), ports(flags), public_ports)
        else:
            firewall.name_ports(host, address_of(flags), ports(flags))
    write_unit(host, flags)


def write_unit(host: Host, flags: Flags) -> None:
    host.write(host.layout.unit(MEMBER), units.member(host.layout, flags), restart=[MEMBER])


def issue_certificate(host: Host, flags: Flags, other_names: Sequence[str] = ()) -> None:
    """Issue a certificate for the member, unless its current certificate covers its address and the other names.

    The key is created on this host. Expiry is not checked, because the member renews even an expired certificate.
    """
    pki = PkiFolder(host.layout.pki)
    addresses = [address_of(flags), *filter(None, other_names)]
    present = server_names(pki.read(pki.certificate)) if strictpath.exists(pki.certificate) else []
    if not set(addresses) <= set(present) and host.change(pki.certificate, restart=[MEMBER]):
        issue = files.renew_member if present else files.replace_member
        issue(pki, flags.get("--name"), [*present, *addresses], SystemClock())


def connect(host: Host, addresses: Sequence[str]) -> Client:
    """A client with the member's certificate."""
    return Client(lambda: connect_async(host, addresses))


def connect_async(host: Host, addresses: Sequence[str]) -> AsyncClient:
    pki = PkiFolder(host.layout.pki)
    tls = credentials(pki.ca_certificate, pki.certificate, pki.key)
    return AsyncClient(InstallerTransport(host, addresses, tls))


def leader_first(host: Host, flags: Flags) -> list[str]:
    """Return the addresses for a client that opens streams to nodes.

    Only the leader serves those for a member's certificate, because a follower takes them for forwarded ones.
    """
    own = [grpc_address(flags)]
    with suppress(ApiError), connect(host, own) as client:  # the caller's own request reports it
        response = client.members()
        if response.leader != flags.get("--name"):
            return [other.grpc_address for other in response.members if other.name == response.leader] + own
    return own


def readiness_problem(host: Host, flags: Flags) -> str:
    return probe_readiness(PkiFolder(host.layout.pki), flags, host.request_timeout_s)


def probe_readiness(pki: PkiFolder, flags: Flags, timeout_s: float) -> str:
    try:
        tls = ssl.create_default_context(cafile=pki.ca_certificate)
        tls.load_cert_chain(pki.certificate, pki.key)
        connection = http.client.HTTPSConnection(rest_address(flags), timeout=timeout_s, context=tls)
        with closing(connection):
            connection.request("GET", "/readyz")
            response = connection.getresponse()
            failures = [line for line in response.read().decode().splitlines() if line.startswith("[-]")]
    except (OSError, http.client.HTTPException) as error:
        return f"the member does not respond at {rest_address(flags)} ({networkerrors.describe(error)})"
    return "" if response.status == 200 else f"the member is not ready: {', '.join(failures) or response.reason}"


def wait_until_ready(host: Host, flags: Flags, timeout_s: float) -> None:
    services.wait(lambda: readiness_problem(host, flags), timeout_s, unit=MEMBER)


def apply(host: Host, flags: Flags, timeout_s: float) -> None:
    """Start the member, or restart it if its files have changed, and wait until it is ready. Raises InstallError.

    A working member is restarted only while all others are healthy, and hands over leadership first.
    """
    if not founding.is_under_way(host):  # an earlier release has left --initial-cluster in place
        _end_founding(host, flags)
    running = services.is_active(MEMBER)
    if running and host.needs_restart(MEMBER):
        if not readiness_problem(host, flags):
            _step_down(host, flags, timeout_s)
        services.restart(host, MEMBER)
        host.progress("restarted the member")
    services.start(host, MEMBER)
    wait_until_ready(host, flags, timeout_s)
    _end_founding(host, flags)


def _step_down(host: Host, flags: Flags, timeout_s: float) -> None:
    """Wait until the other voters are healthy.

    If this member leads, transfer leadership to the most up-to-date follower, unless the store is etcd.
    """
    name = flags.get("--name")
    with connect(host, [grpc_address(flags)]) as client:

        def problem() -> str:
            members = client.members()
            if unhealthy := [voter for voter in unhealthy_voters(members) if voter != name]:
                return f"{name} was not restarted, because {' and '.join(unhealthy)} is unhealthy: see `steer cluster members`"
            followers = [member for member in members.members if member.role == pb.Member.FOLLOWER]
            if members.leader == name and followers and not members.etcd:
                client.transfer_leader(max(followers, key=lambda follower: follower.match_index).name)
            return ""

        services.wait(problem, timeout_s)


def join(host: Host, flags: Flags, servers: Sequence[str], timeout_s: float) -> None:
    """Add the member as a learner, start it, and promote it when it has caught up. Raises InstallError.

    A learner does not vote, so a host that fails to start or is unreachable costs the cluster nothing. A member that
    has been promoted before is only started or restarted.
    """
    name = flags.get("--name")
    ensure_valid(PkiFolder(host.layout.pki), name, SystemClock())
    if not has_raft(flags):  # every process with the same etcd is a member
        apply(host, flags, timeout_s)
        return
    with connect(host, servers) as client:
        role = next((other.role for other in read_members(host, client).members if other.name == name), None)
        if role not in (None, pb.Member.LEARNER):
            if not has_log(host.layout.member_data) and not founding.is_allowed(host):
                raise InstallError(
                    f"{name} is already a voting member, but {host.layout.member_data} has no Raft log. If its disk is "
                    f"not mounted, mount it. If the data is lost, run `steer cluster remove {name}`. Then repeat this "
                    "command"
                )
            apply(host, flags, timeout_s)
            return
        if role is None and has_log(host.layout.member_data):
            raise InstallError(
                f"{name} was removed from the cluster: run `steer cluster uninstall` before it joins again. If the "
                "cluster was recovered without this member, run `steer cluster recover --apply` here instead"
            )
        host.change(f"add the member {name}")
        services.retry(lambda: client.add_member(name, flags.get("--raft-listen")), timeout_s)
        if host.needs_restart(MEMBER):
            services.restart(host, MEMBER)
        services.start(host, MEMBER)

        def promote() -> str:
            client.promote_member(name)
            return ""

        try:
            services.wait(promote, timeout_s, unit=MEMBER)
        except InstallError as error:
            raise InstallError(
                f"{error}\nCheck that the other control hosts can reach {address_of(flags)} on the TCP ports "
                f"{', '.join(map(str, ports(flags)))}, and repeat this command. The cluster is not affected meanwhile"
            ) from None
    wait_until_ready(host, flags, timeout_s)
    host.progress(f"{name} is a voting member")


def read_members(host: Host, client: Client) -> pb.MembersResponse:
    """Return the members, as soon as the cluster has a leader. Raises InstallError."""
    return services.retry(client.members, host.timeout_s)


def warn_if_even(host: Host, voters: int) -> None:
    if voters % 2 == 0:
        host.warn(f"{voters} members tolerate no more failures than {voters - 1}: add another control host")
