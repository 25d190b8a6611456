"""Installs an agent, and waits until its node is Ready. Pods keep running while the agent restarts."""

from __future__ import annotations

import http.client
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final

from steersman import Client
from steersman.client import AsyncClient
from steersman.clock import SystemClock, rfc3339
from steersman.errors import ApiError
from steersman.types import Node
from steersman_common import strictpath
from steersman_common.annotations import AGENT_RESTARTED_AT
from steersman_common.wellknown import CONTROL_PLANE_LABEL
from steersman_installer import firewall, frontends, services, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, Layout
from steersman_installer.transport import InstallerTransport
from steersman_installer.units import AGENT, MEMBER, PODS
from steersman_net.firewall import privateports
from steersman_node.controlplane import credentials
from steersman_node.controlplane.credentials import Identity, IdentityFile
from steersman_node.settings.listening import DEFAULTS, METRICS_FLAG

SESSION_IS_UP: Final = b"\nsteersman_node_session_up 1"  # in the agent's metrics
ANNOTATE_ATTEMPTS: Final = 3  # after a timeout, the client asks the next member


def has_cgroup_v2() -> bool:
    return strictpath.exists(Path("/sys/fs/cgroup/cgroup.controllers"))


def own_flags(
    layout: Layout, name: str, address: str, servers: Sequence[str], ca_hash: str, cgroup: str = units.PODS_CGROUP
) -> Flags:
    """The flags that every agent has."""
    return Flags.of(
        name=name,
        address=address,
        server=list(servers),
        token_file=layout.token,
        ca_hash=ca_hash,
        data_dir=layout.agent_data,
        cgroup_parent=cgroup if has_cgroup_v2() else "",
    )


def identity(host: Host) -> Identity | None:
    return IdentityFile(host.layout.agent_data).load()


def connect(host: Host, node_identity: Identity) -> Client:
    """A client with the node's certificate."""
    tls = node_identity.channel_credentials()
    servers = (units.installed_flags(host.layout, AGENT) or Flags()).values("--server")
    addresses = credentials.member_addresses(node_identity, servers)
    return Client(lambda: AsyncClient(InstallerTransport(host, addresses, tls)))


def needs_token(host: Host, name: str) -> bool:
    """Whether the node has no certificate, or one that has expired or that the cluster refuses."""
    node_identity = identity(host)
    if node_identity is None or credentials.life(node_identity.certificate)[1] <= SystemClock().now():
        return True
    with connect(host, node_identity) as client:
        try:
            client.get(Node, name)
        except ApiError as error:
            return error.reason in ("Unauthorized", "NotFound")
    return False


def configure(host: Host, flags: Flags, token: str = "", cgroup: str = units.PODS_CGROUP) -> None:
    """Write the agent's units, and a token with which it joins when it starts."""
    layout = host.layout
    for directory in (layout.agent_data, layout.token.parent):
        host.directory(directory, mode=0o700)
    if not strictpath.exists(layout.unit(AGENT)):
        keep_ports_private(host, flags.get("--address"))
        if "--no-manage-firewall" not in flags.names and not strictpath.exists(layout.unit(MEMBER)):
            firewall.explain_node_ports(host, flags.get("--address"))
    if token:
        host.change("join the cluster", restart=[AGENT])
        host.write(layout.token, f"{token}\n", mode=0o600)
    if has_cgroup_v2():
        host.write(layout.unit(PODS), units.pods(cgroup))
    write_unit(host, flags)


def keep_ports_private(host: Host, address: str) -> None:
    """Make the agent open the cluster's ports only on the interface of its address, while that address is private."""
    private, public = (host.layout.agent_data / name for name in (privateports.PRIVATE, privateports.PUBLIC))
    if frontends.interface_of(address):
        host.write(private, "", restart=[AGENT])  # Serves 0.9.0: the host may go back to it
        host.remove(public, restart=[AGENT])
    else:  # a routing daemon decides where packets arrive
        host.write(public, "", restart=[AGENT])
        host.remove(private, restart=[AGENT])


def write_unit(host: Host, flags: Flags) -> None:
    host.write(host.layout.unit(AGENT), units.agent(host.layout, flags, cgroup_v2=has_cgroup_v2()), restart=[AGENT])


def apply(host: Host, flags: Flags, timeout_s: float) -> None:
    """Start the agent, or restart it if its files have changed, and wait until the node is Ready. Raises InstallError."""
    name = flags.get("--name")
    if host.needs_restart(AGENT):
        announce_restart(host, name)
        services.restart(host, AGENT)
    services.start(host, AGENT)
    services.wait(lambda: readiness_problem(host, flags), timeout_s, unit=AGENT)
    host.remove(host.layout.token)  # the node has its certificate, and the token may admit other hosts
    withdraw_announcement(host, name)


def announce_restart(host: Host, name: str) -> None:
    """Delay evictions, because an agent that starts slowly looks like a lost node."""
    error = try_to_announce_restart(host, name)
    if error and not strictpath.exists(host.layout.token):  # a node that has to join again is already lost
        host.warn(f"cannot announce the agent's restart ({error}): if it is slow, the pods of {name} are evicted")


def try_to_announce_restart(host: Host, name: str) -> str:
    """Return why the restart could not be announced, or ""."""
    now = rfc3339(SystemClock().now())

    def announce(client: Client) -> None:
        host.write(host.layout.announced_restart, now)
        client.patch(Node, name, {"metadata": {"annotations": {AGENT_RESTARTED_AT: now}}})

    return _as_node(host, announce)


def withdraw_announcement(host: Host, name: str) -> None:
    """Remove the Node's announcement if it has the time that the installer wrote."""
    record = host.layout.announced_restart

    def withdraw(client: Client) -> None:
        if client.get(Node, name).metadata.annotations.get(AGENT_RESTARTED_AT) == record.read_text():
            client.patch(Node, name, {"metadata": {"annotations": {AGENT_RESTARTED_AT: None}}})
        host.remove(record)

    if strictpath.exists(record) and (error := _as_node(host, withdraw)):
        host.warn(
            f"cannot withdraw the announcement of the agent's restart ({error}): if {name} fails before the announcement "
            "expires, its pods and load balancers move later than usual"
        )


def _as_node(host: Host, action: Callable[[Client], None]) -> str:
    """Run an action with the node's certificate, if it has one. Return the last attempt's error, or ""."""
    node_identity = identity(host)
    if node_identity is None or host.dry_run:
        return ""
    with connect(host, node_identity) as client:
        for _ in range(ANNOTATE_ATTEMPTS):
            try:
                action(client)
            except ApiError as error:
                message = error.message
            else:
                return ""
    return message


def readiness_problem(host: Host, flags: Flags) -> str:
    """Return why the node is not ready, or "".

    The agent's health is checked first, because a Node stays Ready for a while after its agent has stopped.
    """
    name = flags.get("--name")
    if problem := health_problem(flags, host.request_timeout_s):
        return problem
    node_identity = identity(host)
    assert node_identity is not None
    with connect(host, node_identity) as client:
        node = client.get(Node, name)
    condition = node.condition("Ready")
    return "" if node.ready else f"node {name} is not Ready: {condition.message if condition else 'no status yet'}"


def health_problem(flags: Flags, timeout_s: float) -> str:
    """Ask the agent's loopback listener why the agent is unhealthy. Return "" if it is healthy."""
    is_configured = any(flag.name == METRICS_FLAG for flag in flags)
    address = flags.get(METRICS_FLAG).replace("0.0.0.0", "127.0.0.1") if is_configured else DEFAULTS[METRICS_FLAG]
    try:
        with closing(http.client.HTTPConnection(address, timeout=timeout_s)) as connection:
            connection.request("GET", "/metrics")
            if SESSION_IS_UP not in connection.getresponse().read():
                return "the agent has no session with the control plane"
            connection.request("GET", "/healthz")
            health = connection.getresponse().read().decode()
    except (OSError, http.client.HTTPException):
        return "the agent has not joined the cluster"
    return "" if health == "ok" else health


def label_control_host(host: Host, member: Client, name: str) -> None:
    """Give the Node the control plane's role label, which a node may not set itself."""
    labels = services.retry(lambda: member.get(Node, name), host.timeout_s).metadata.labels
    if CONTROL_PLANE_LABEL not in labels and host.change(f"label node {name}"):
        change = {"metadata": {"labels": {CONTROL_PLANE_LABEL: ""}}}
        services.retry(lambda: member.patch(Node, name, change), host.timeout_s)
