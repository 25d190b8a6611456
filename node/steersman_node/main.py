"""`steer-node`: the node agent's process."""

from __future__ import annotations

import asyncio
import faulthandler
import gc
import logging
import math
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import click

from steersman import quantity
from steersman.clock import SystemClock, SystemEntropy
from steersman_common.cluster.relocation import Location
from steersman_common.network.ipfamilies import IPV4, IPV6, canonical, family_of
from steersman_common.pods import sysctls
from steersman_common.pods.keptlogs import KEPT_DAYS
from steersman_common.process import logs, memory
from steersman_common.process.logqueue import logging_in_thread
from steersman_common.volumes.csi import KUBELET_DIR
from steersman_net.dns.resolvconf import DEFAULT_PATH, ResolvConf
from steersman_net.firewall.privateports import has_private_ports
from steersman_net.network import PodNetwork
from steersman_net.services.modes import MODES, usable
from steersman_net.view import HostNetwork
from steersman_node.agent.agent import Agent
from steersman_node.checks.monitor import HostMonitor
from steersman_node.controlplane import credentials
from steersman_node.controlplane.credentials import IdentityFile, JoinError
from steersman_node.controlplane.enrolment import Enrolment
from steersman_node.flags import pressure as pressure_flags
from steersman_node.flags import pulls as pull_flags
from steersman_node.flags import registration as registration_flags
from steersman_node.flags.listening import listener_options
from steersman_node.host.isolation import keep_running
from steersman_node.kubeletapi.listeners import Listeners
from steersman_node.network import hostipv6
from steersman_node.network.apipath import member_at
from steersman_node.pods import podlogs
from steersman_node.pods.checkpoint import NetworkRecord
from steersman_node.pods.credentialproviders import CredentialProvider
from steersman_node.runtime.images.clusterimages import member_addresses
from steersman_node.runtime.images.sources import PullSettings
from steersman_node.runtime.oci.handlers import find_program
from steersman_node.runtime.runtime import ContainerdRuntime
from steersman_node.runtime.stdio import standby
from steersman_node.settings.agent import KEPT_LOGS_BYTES, MAX_PODS, METRICS_INTERVAL_S, AgentConfig
from steersman_node.volumes.csi import manager as csi

log = logging.getLogger("node")

SHORTEST_INTERVAL_S, LONGEST_INTERVAL_S = 0.1, 600.0  # the limits of --metrics-interval
LEAST_KEPT_LOGS, MOST_KEPT_LOGS = "1Mi", "4Gi"  # the limits of --kept-logs-size; the index of the logs is in memory


def _token(token: str, token_file: Path | None) -> str:
    """The join token, from the file if one is named. The file may be gone: a node with a certificate needs no token."""
    if token and token_file is not None:
        raise click.UsageError("use either --token or --token-file, not both")
    if token_file is None:
        return token
    try:
        return token_file.read_text(encoding="utf-8-sig").strip()
    except FileNotFoundError:
        return ""
    except (OSError, UnicodeDecodeError) as error:
        raise click.BadParameter(str(error), param_hint="--token-file") from error


def parse_interval(text: str) -> float:
    """Convert "15s", "500ms" or "15" to seconds, and check the limits."""
    number, factor = (text[:-2], 1e-3) if text.endswith("ms") else (text.removesuffix("s"), 1.0)
    try:
        seconds = float(number) * factor
    except ValueError:
        seconds = math.nan
    if not SHORTEST_INTERVAL_S <= seconds <= LONGEST_INTERVAL_S:
        raise click.BadParameter(
            f"{text!r} is not a duration between {SHORTEST_INTERVAL_S:g}s and {LONGEST_INTERVAL_S:g}s",
            param_hint="--metrics-interval",
        )
    return seconds


def _addresses(servers: Sequence[str]) -> list[str]:
    for server in servers:
        try:
            credentials.split_address(server)
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint="--server") from error
    return list(servers)


def _runtime_program(_context: click.Context, _parameter: click.Parameter, handler: str | None) -> str | None:
    program = handler and find_program(handler)
    if handler and not program:
        raise click.BadParameter(f"the runtime {handler} is not installed, or is not on the PATH")
    return program


def _kept_logs_bytes(_context: click.Context, _parameter: click.Parameter, text: str) -> int:
    with suppress(ValueError):
        size = quantity.units(text)
        if size == 0 or quantity.units(LEAST_KEPT_LOGS) <= size <= quantity.units(MOST_KEPT_LOGS):
            return size
    raise click.BadParameter(f"{text!r} is neither 0 nor a size between {LEAST_KEPT_LOGS} and {MOST_KEPT_LOGS}")


@click.group(context_settings={"help_option_names": ["-h", "--help"]})
def main() -> None:
    """Run Steersman's node agent.

    \b
    Examples:
      steer-node run --help
    """
    faulthandler.enable()  # log the Python stack if a C extension such as gRPC crashes


@main.command()
@click.option("--name", required=True, help="Name of the Node object. Must be unique in the cluster.")
@click.option(
    "--server",
    "servers",
    multiple=True,
    required=True,
    help="gRPC address of a control plane member, as HOST:PORT. Repeat the flag for each member.",
)
@click.option(
    "--token-file",
    type=click.Path(path_type=Path),
    help="File that contains the join token. Required until the node has a certificate.",
)
@click.option(
    "--token", default="", help="Join token. Prefer --token-file: every user of this host can read the command line."
)
@click.option(
    "--ca-hash",
    default="",
    help="Hash of the cluster's CA certificate, as sha256:HEX. Required to join. `steer token create` prints it.",
)
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path),
    default=Path("/var/lib/steersman"),
    show_default=True,
    help="Directory for the node's certificate, pod state, volumes and logs.",
)
@click.option("--address", required=True, help="IP address at which other hosts reach this node.")
@click.option(
    "--containerd", default="/run/containerd/containerd.sock", show_default=True, help="Path of containerd's socket."
)
@listener_options
@registration_flags.registration_options
@pull_flags.pull_options
@pressure_flags.pressure_options
@click.option("--cgroup-parent", default="steersman", show_default=True, help="Parent cgroup of all pods.")
@click.option(
    "--node-cgroup",
    default="/",
    show_default=True,
    help="Cgroup whose resource usage is reported as the node's. Use / for the whole machine.",
)
@click.option(
    "--metrics-interval",
    default=f"{METRICS_INTERVAL_S:g}s",
    show_default=True,
    help="Interval between measurements of containers' resource usage, such as 15s or 500ms.",
)
@click.option(
    "--kubelet-dir",
    type=click.Path(path_type=Path),
    default=Path(KUBELET_DIR),
    show_default=True,
    help="Directory in which CSI drivers and device plug-ins expect the kubelet's sockets and pod volumes.",
)
@click.option(
    "--default-runtime",
    metavar="HANDLER",
    callback=_runtime_program,
    help="Replacement for runc in pods without a RuntimeClass, such as nvidia or crun.",
)
@click.option(
    "--envoy-path",
    type=click.Path(path_type=Path),
    help="Envoy binary to run instead of the bundled one. Its checksum is not verified.",
)
@click.option(
    "--proxy-mode",
    type=click.Choice(MODES),
    default=MODES[0],
    show_default=True,
    help="How the Service proxy routes traffic from Services to pods.",
)
@click.option(
    "--manage-firewall/--no-manage-firewall",
    default=True,
    show_default=True,
    help="Add rules for the cluster's traffic to the host's firewall (Docker, ufw, firewalld, nftables).",
)
@click.option(
    "--resolv-conf",
    default=DEFAULT_PATH,
    show_default=True,
    help='Resolver configuration for cluster DNS and for pods with dnsPolicy Default; "" for none.',
)
@click.option(
    "--max-pods",
    type=click.IntRange(1),
    default=MAX_PODS,
    show_default=True,
    help="Maximum number of pods on this node. The node's pod CIDR has addresses for 253.",
)
@click.option(
    "--kept-logs-size",
    metavar="SIZE",
    default=f"{KEPT_LOGS_BYTES >> 20}Mi",
    show_default=True,
    callback=_kept_logs_bytes,
    help=f"Disk space for the logs of deleted pods, which are kept for {KEPT_DAYS} days. 0 keeps none, and erases "
    "those that exist.",
)
@click.option(
    "--allowed-unsafe-sysctls",
    multiple=True,
    metavar="NAMES",
    help="Unsafe sysctls that pods may set, separated by commas. A name may end in *, as in net.ipv4.conf.*.",
)
@click.option(
    "--loopback-balancer-cidr", envvar="STEERSMAN_LOOPBACK_BALANCER_CIDR", default="", hidden=True
)  # for labs
@click.option("--lab-shared-paths", envvar="STEERSMAN_LAB_SHARED_PATHS", type=click.Path(path_type=Path), hidden=True)
@click.option("--log-level", default="INFO", show_default=True, help="Log level: DEBUG, INFO, WARNING or ERROR.")
def run(
    *,
    name: str,
    servers: tuple[str, ...],
    token_file: Path | None,
    token: str,
    ca_hash: str,
    data_dir: Path,
    address: str,
    containerd: str,
    cgroup_parent: str,
    node_cgroup: str,
    metrics_interval: str,
    proxy_mode: str,
    kubelet_dir: Path,
    default_runtime: str | None,
    envoy_path: Path | None,
    manage_firewall: bool,
    resolv_conf: str,
    max_pods: int,
    kept_logs_size: int,
    allowed_unsafe_sysctls: tuple[str, ...],
    loopback_balancer_cidr: str,
    lab_shared_paths: Path | None,
    log_level: str,
    **options: Any,
) -> None:
    """Join the cluster and run the pods assigned to this node.

    The agent runs until it receives SIGTERM or SIGINT. Pods keep running when the agent exits.

    \b
    Examples:
      steer-node run --name node-1 --address 10.0.0.21 --server 10.0.0.11:7443 \\
        --token-file /etc/steersman/token --ca-hash sha256:HEX
    """
    logs.setup(log_level.upper())
    members, token = _addresses(servers), _token(token, token_file)
    pressure = pressure_flags.pop_settings(options)
    registered_as = registration_flags.pop_settings(options)
    if family_of(address) is IPV6:
        address = canonical(address) or address
        if registered_as.ipv6:
            raise click.UsageError("--node-ipv6 adds a second address to a node whose --address is IPv4: remove it")
        if obstacle := hostipv6.obstacle(proxy_mode):
            raise click.UsageError(f"--address {address}: {obstacle}")
        if options["kubelet_listen"] and options["kubelet_listen"][0] == IPV4.unspecified:
            options["kubelet_listen"] = IPV6.unspecified, options["kubelet_listen"][1]
    location = Location(data_dir, address)
    for listen in filter(options.get, ("kubelet_listen", "metrics_listen")):
        options[listen] = location.relocated(options[listen][0]), options[listen][1]
    listeners = Listeners(options)
    pulls, providers = pull_flags.read(**options)
    interval_s = parse_interval(metrics_interval)
    resolv_conf = resolv_conf and str(Path(resolv_conf).absolute())
    ResolvConf(resolv_conf).read()  # warns if the file cannot be read
    try:
        allowed_unsafe_sysctls = sysctls.parse_allowed(allowed_unsafe_sysctls)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--allowed-unsafe-sysctls") from None
    config = AgentConfig(
        name,
        location.address,
        data_dir,
        resolv_conf,
        cgroup_parent,
        node_cgroup,
        interval_s,
        kubelet_dir,
        max_pods,
        pressure,
        registered_as,
        default_runtime=default_runtime,
        envoy_path=envoy_path and envoy_path.absolute(),
        allowed_unsafe_sysctls=allowed_unsafe_sysctls,
        loopback_balancer_cidr=loopback_balancer_cidr,
        proxy_mode=usable(proxy_mode),
        kept_logs_bytes=kept_logs_size,
        lab_shared_paths=lab_shared_paths,
    )
    # Containers run as any user, and must be able to read the files created for them. Private files get an explicit
    # mode.
    os.umask(0o022)
    memory.configure_malloc(memory.M_ARENA_MAX, memory.ARENAS)
    try:
        began = SystemClock().monotonic()
        data_dir.mkdir(parents=True, exist_ok=True, mode=0o711)
        try:
            standby.lock(data_dir)
        except BlockingIOError:  # two agents would fight over the same pods
            raise click.ClickException(f"another agent is already running with --data-dir {data_dir}") from None
        lock_wait_s = SystemClock().monotonic() - began  # on a stalled disk, the start waits here
        standby.start(data_dir)
        _prepare_csi(kubelet_dir)
        podlogs.bind_mount(config.logs_dir)
        listeners.open()
        config = replace(config, kubelet_port=listeners.kubelet_port)
        from steersman_common.process.eventloop import EventLoop  # noqa: PLC0415

        with logging_in_thread(), asyncio.Runner(loop_factory=EventLoop) as runner:
            exit_code = runner.run(
                _run(
                    config,
                    members,
                    token,
                    ca_hash,
                    containerd,
                    listeners,
                    pulls,
                    credential_providers=providers,
                    location=location,
                    lock_wait_s=lock_wait_s,
                    manage_firewall=manage_firewall,
                )
            )
        sys.exit(exit_code)
    except JoinError as error:
        log.error("%s", error)  # noqa: TRY400 - the message says it all
        sys.exit(1)
    except OSError as error:
        log.error("the agent cannot run: %s", error)  # noqa: TRY400
        sys.exit(1)
    finally:
        listeners.close()


def _prepare_csi(kubelet_dir: Path) -> None:
    """Prepare the directories of CSI drivers. A failure affects only pods with CSI volumes."""
    try:
        csi.prepare(kubelet_dir)
    except OSError as error:
        log.warning("CSI drivers will not work on this node: cannot prepare --kubelet-dir: %s", error)


async def _run(
    config: AgentConfig,
    members: list[str],
    token: str,
    ca_hash: str,
    containerd: str,
    listeners: Listeners,
    pulls: PullSettings,
    *,
    credential_providers: tuple[CredentialProvider, ...],
    location: Location,
    lock_wait_s: float,
    manage_firewall: bool,
) -> int:
    clock, entropy = SystemClock(), SystemEntropy()
    name, address, data_dir = config.name, config.address, config.data_dir
    runtime = ContainerdRuntime(
        containerd,
        data_dir / "runtime",
        cgroup_parent=config.cgroup_parent,
        pod_max_pids=config.pressure.pod_max_pids,
        pulls=pulls,
        binary=config.default_runtime or "",
        clock=clock,
        entropy=entropy,
    )
    enrolment = Enrolment(IdentityFile(data_dir), clock, entropy)
    stored = IdentityFile(data_dir).load()
    members = [*members, *location.alternatives([*(stored.members if stored else ()), *members])]
    identity = await enrolment.enrol(name, members, token, ca_hash)

    def make_network(facts: NetworkRecord) -> PodNetwork:
        return PodNetwork(
            HostNetwork(
                node_name=name,
                host_ip=address,
                cluster_cidr=facts.cluster_cidr,
                service_cidr=facts.service_cidr,
                dns_ip=facts.dns_ip,
                cluster_domain=facts.cluster_domain,
                resolv_conf=config.resolv_conf,
                state_dir=str(data_dir.absolute()),
                proxy_mode=config.proxy_mode,
                manage_firewall=manage_firewall,
                private_ports=has_private_ports(data_dir, address),
                kubelet_port=config.kubelet_port,
                loopback_balancer_cidr=config.loopback_balancer_cidr,
            ),
            clock,
        )

    agent = Agent(
        config,
        runtime,
        make_network,
        list(dict.fromkeys([*identity.members, *members])),
        enrolment.connect,
        clock,
        entropy,
        save_members=enrolment.save_members,
        credential_providers=credential_providers,
        lock_wait_s=lock_wait_s,
    )
    parts = agent.parts
    api_path = parts.data_plane.api_path
    runtime.use_cluster_images(lambda: member_addresses(api_path.slices().values()), enrolment.tls)
    parts.failover_receiver.tls = enrolment.tls
    runtime.limit_pulls(parts.image_room.within_free_space, parts.room.keep_free)
    warn = partial(parts.events.node, "ImageSharingFailed", warning=True)
    sharing = runtime.share_images(parts.image_tracker, enrolment.tls, warn) if pulls.share else None
    serving = asyncio.ensure_future(listeners.run(parts, enrolment.cluster_ca, sharing))
    gc.freeze()  # these objects live until exit, so exclude them from garbage collection
    loop = asyncio.get_running_loop()
    work = asyncio.ensure_future(agent.run())
    renewal = asyncio.ensure_future(
        keep_running("certificate renewal", lambda: enrolment.keep(parts.control, parts.metrics))
    )
    monitor = HostMonitor(data_dir, lambda: parts.data_plane.network.facts, parts.events, clock)
    checks = asyncio.ensure_future(keep_running("host checks", monitor.run))
    follow_api = partial(api_path.run, members, lambda: parts.control.is_direct, partial(member_at, enrolment.tls))
    following = asyncio.ensure_future(keep_running("path to the API", follow_api))
    trimming = asyncio.ensure_future(memory.trim_after_bursts())
    moved = asyncio.ensure_future(location.wait_for_change(lambda: not parts.control.is_searching))
    moved.add_done_callback(lambda _: work.cancel())
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, work.cancel)
    try:
        with suppress(asyncio.CancelledError):
            await work
    finally:
        renewal.cancel()
        checks.cancel()
        following.cancel()
        trimming.cancel()
        serving.cancel()
    return moved.result() if moved.done() else 0


if __name__ == "__main__":
    main(prog_name="steer-node")
