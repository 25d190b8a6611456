"""The `steer-control` command, and `steer-control run`, which runs a control plane member."""

from __future__ import annotations

import asyncio
import contextlib
import faulthandler
import gc
import logging
import signal
import sys
from pathlib import Path
from typing import Any

import click

from steersman.clock import SystemClock, SystemEntropy
from steersman.version import KUBERNETES_VERSION, VERSION
from steersman_common.cluster import relocation
from steersman_common.components import switches
from steersman_common.network.ipfamilies import MODES
from steersman_common.pods import failover
from steersman_common.process import logs, memory
from steersman_common.process.logqueue import logging_in_thread
from steersman_control.ca.certificates import CertificateError
from steersman_control.config import networkflags, sizing
from steersman_control.config.member import (
    EMBEDDED,
    ConfigError,
    MemberConfig,
    OidcConfig,
    parse_bytes,
    parse_cluster,
    parse_ranges,
    parse_resources,
    parse_seconds,
)
from steersman_control.config.profile import DEFAULT, PROFILES
from steersman_control.ingress.acme import settings as acme_settings
from steersman_control.member import offline, process
from steersman_control.member.clock import CREDENTIALS_JUMP_AFTER_S, SteadyClock
from steersman_control.member.pki import pki
from steersman_control.store.encryption import DEFAULT_RESOURCES

log = logging.getLogger("control.main")


@click.group(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 120})
@click.version_option(f"{VERSION} (Kubernetes API {KUBERNETES_VERSION})", prog_name="steer-control")
def main() -> None:
    """Run a member of the Steersman control plane, manage its certificates, and restore its data.

    \b
    Examples:
      # Start a control plane with one member
      steer-control pki init --dir ca
      steer-control pki member --dir pki --ca-dir ca --name control-1 --address 10.0.0.11
      steer-control run --name control-1 --data-dir data --pki-dir pki --raft-listen 10.0.0.11:7444
    """
    faulthandler.enable()  # log the Python traceback if a C extension such as gRPC crashes


def _history_size(context: click.Context, _option: click.Parameter, size: str) -> str:
    if context.get_parameter_source("history_size") is click.core.ParameterSource.DEFAULT:
        return str(sizing.buffer_bytes(sizing.available_memory()))
    return size


def _only_if_given(context: click.Context, option: click.Parameter, value: int) -> int | None:
    return None if context.get_parameter_source(option.name or "") is click.core.ParameterSource.DEFAULT else value


@main.command()
@click.option("--name", required=True, help="Name of this member. It must match its entry in --initial-cluster.")
@click.option(
    "--data-dir",
    required=True,
    type=click.Path(path_type=Path),
    help="Directory for the Raft log, snapshots and images.",
)
@click.option(
    "--pki-dir",
    required=True,
    type=click.Path(path_type=Path),
    help="Directory with this member's certificates and keys, created by `steer-control pki member`.",
)
@click.option(
    "--raft-listen",
    default="",
    metavar="HOST:PORT",
    help="Address to listen on for Raft traffic from other members.  [required with the embedded store]",
)
@click.option(
    "--grpc-listen",
    default="0.0.0.0:7443",
    show_default=True,
    metavar="HOST:PORT",
    help="Address to listen on for gRPC, used by steer, the SDK and node agents.",
)
@click.option(
    "--rest-listen",
    default="0.0.0.0:6443",
    show_default=True,
    metavar="HOST:PORT",
    help="Address to listen on for the Kubernetes REST API, the image registry and the dashboard. 0.0.0.0 includes "
    "IPv6 if the cluster has the setting api-over-ipv6.",
)
@click.option(
    "--bootstrap-listen",
    default="",
    metavar="HOST:PORT",
    help="Address to listen on for joining nodes.  [default: gRPC port + 2]",
)
@click.option(
    "--initial-cluster",
    default="",
    metavar="NAME=HOST:PORT,…",
    help="Names and Raft addresses of all members of a new cluster.",
)
@click.option(
    "--join",
    default="",
    metavar="HOST:PORT,…",
    help="gRPC addresses of members of an existing cluster to join. Run `steer cluster add` first.",
)
@click.option(
    "--advertise-grpc",
    default="",
    metavar="HOST:PORT",
    help="gRPC address advertised to members, nodes and clients.  [default: the host of --raft-listen, with the gRPC "
    "port]",
)
@click.option(
    "--profile",
    "profile_name",
    type=click.Choice(list(PROFILES)),
    default=DEFAULT,
    show_default=True,
    help="Security defaults. hardened turns on the audit log, Pod Security baseline, the default seccomp and AppArmor "
    "profiles and host ownership, and refuses externalIPs. Use the same profile on all members.",
)
@click.option(
    "--ip-family",
    type=click.Choice(MODES),
    help="IP families of pods and Services. IPv6 ranges default to fd00:10:244::/48 and fd00:10:96::/112.  "
    "[default: those of --cluster-cidr]",
)
@click.option(
    "--cluster-cidr",
    default="10.244.0.0/16",
    show_default=True,
    help="CIDR range for pod IPs. For dual stack: IPV4,IPV6.",
)
@click.option(
    "--service-cidr",
    default="10.96.0.0/16",
    show_default=True,
    help="CIDR range for Service cluster IPs. For dual stack: IPV4,IPV6.",
)
@click.option(
    "--dns-ip",
    default="10.96.0.10",
    show_default=True,
    help="Cluster IP of the DNS service. It must be in --service-cidr.",
)
@click.option("--cluster-domain", default="cluster.local", show_default=True, help="DNS domain of the cluster.")
@click.option("--node-cidr-mask", default=24, show_default=True, help="Prefix length of each node's pod CIDR.")
@click.option(
    "--load-balancer-addresses",
    default="",
    metavar="FIRST-LAST,…",
    help="Address pool for LoadBalancer Services: ranges or CIDRs in the nodes' network. Without a pool, a new "
    "cluster serves them at the nodes' own addresses.",
)
@click.option(
    "--disable",
    multiple=True,
    metavar="traefik,servicelb",
    help="Built-in components that serve only objects of their own class, in a new cluster. Can be repeated. "
    "`steer cluster components` changes this later.",
)
@click.option(
    "--api-address",
    default="",
    metavar="IP",
    help="Stable address for the API: an unused address in the members' network, which a node announces with ARP. "
    "Give every member the same address.",
)
@click.option(
    "--acme-email",
    default="",
    metavar="ADDRESS",
    help="Turn on automatic TLS certificates for Ingresses and Gateways, with this contact address. Setting it accepts "
    "the CA's terms of service.",
)
@click.option(
    "--acme-directory",
    default="",
    metavar="URL",
    help="ACME directory of the CA that issues those certificates. The default is Let's Encrypt.",
)
@click.option(
    "--acme-ca-file",
    type=click.Path(path_type=Path),
    help="CA certificates for verifying the ACME directory's own certificate. The default is the host's trusted CAs.",
)
@click.option(
    "--pod-network-allowed-sources",
    multiple=True,
    metavar="CIDR,…",
    help="Source ranges that may send to pod and Service IPs, in addition to the nodes. Can be repeated.",
)
@click.option("--encrypt-pod-traffic", is_flag=True, help="Encrypt pod traffic between nodes with WireGuard.")
@click.option(
    "--wireguard-key-rotation",
    default="24h",
    show_default=True,
    help="How often nodes replace their keys, with --encrypt-pod-traffic.",
)
@click.option(
    "--node-lease",
    default="8s",
    show_default=True,
    help="Time without a heartbeat after which a node is considered unreachable. From 400 nodes on, the leader "
    "lengthens it as needed.",
)
@click.option(
    "--follower-sessions-from",
    metavar="NODES",
    type=click.IntRange(min=0),
    default=100,
    show_default=True,
    help="Cluster size from which agents connect to the followers, and stay connected when the leader changes. "
    "With 0, they always do.",
)
@click.option(
    "--default-unreachable-toleration",
    default=failover.REPLACE_AFTER_S,
    callback=_only_if_given,
    help="Seconds before pods are evicted from an unreachable node, unless they have their own toleration. "
    "Without this flag, pods that may run twice get a replacement after 5 seconds, and eviction waits for up to 300.",
)
@click.option(
    "--default-not-ready-toleration",
    default=300,
    show_default=True,
    help="Seconds before pods are evicted from a NotReady node, unless they have their own toleration.",
)
@click.option(
    "--initial-join-token-file",
    type=click.Path(path_type=Path),
    help="File with a join token that is valid as soon as the cluster starts.",
)
@click.option(
    "--encrypt",
    default=",".join(DEFAULT_RESOURCES),
    show_default=True,
    metavar="RESOURCE[.GROUP],…",
    help='Resources to encrypt at rest and between members, or "none".',
)
@click.option(
    "--store",
    default=EMBEDDED,
    show_default=True,
    metavar="embedded|etcd://HOST:PORT,…",
    help="Storage backend. An etcd URL may end in ?prefix=/NAME.",
)
@click.option("--store-ca", type=click.Path(path_type=Path), help="CA certificate file for verifying etcd.")
@click.option("--store-cert", type=click.Path(path_type=Path), help="Client certificate file for etcd.")
@click.option("--store-key", type=click.Path(path_type=Path), help="Private key file for --store-cert.")
@click.option("--history-age", default="1h", show_default=True, help="How long to retain the history of changes.")
@click.option(
    "--history-size",
    default="64Mi",
    show_default=True,
    callback=_history_size,
    help="Maximum memory for the history of changes. Without this flag, a host with less than 4Gi uses 1/64 of "
    "its memory, and at least 8Mi.",
)
@click.option("--event-ttl", default="1h", show_default=True, help="How long to retain events.")
@click.option(
    "--image-storage",
    default="20Gi",
    show_default=True,
    help="Maximum disk space for the built-in image registry. 0 disables pushing.",
)
@click.option(
    "--snapshot-interval", default="6h", show_default=True, help="Time between scheduled snapshots; 0 turns them off."
)
@click.option("--snapshot-retention", default=8, show_default=True, help="Number of scheduled snapshots to keep.")
@click.option(
    "--service-account-issuer",
    multiple=True,
    metavar="URL",
    help="Issuer of service account tokens. Repeatable: new tokens use the first, and all are accepted.  "
    "[default: https://kubernetes.default.svc.CLUSTER-DOMAIN]",
)
@click.option(
    "--api-audience",
    multiple=True,
    help="Token audience that the API accepts. Repeatable.  [default: the first issuer]",
)
@click.option(
    "--token-auth-file",
    type=click.Path(path_type=Path),
    help='CSV file of static bearer tokens, with lines of token,user,uid,"group1,group2".',
)
@click.option(
    "--oidc-issuer-url", default="", metavar="URL", help="URL of the OpenID Connect issuer. Enables OIDC login."
)
@click.option("--oidc-client-id", default="", help="Client ID that OIDC tokens must be issued for.")
@click.option("--oidc-username-claim", default="sub", show_default=True, help="OIDC claim to use as the username.")
@click.option(
    "--oidc-username-prefix",
    default="",
    help="Prefix for OIDC usernames, or - for no prefix.  [default: the issuer URL followed by #]",
)
@click.option("--oidc-groups-claim", default="", help="OIDC claim that lists the user's groups.")
@click.option("--oidc-groups-prefix", default="", help="Prefix for OIDC group names.")
@click.option(
    "--oidc-ca-file",
    type=click.Path(path_type=Path),
    help="CA certificate file for verifying the OIDC issuer.  [default: the host's trusted CAs]",
)
@click.option(
    "--oidc-signing-alg",
    multiple=True,
    default=("RS256",),
    show_default=True,
    help="Accepted signing algorithm of OIDC tokens. Repeatable.",
)
@click.option(
    "--oidc-required-claim",
    multiple=True,
    metavar="CLAIM=VALUE",
    help="Claim that OIDC tokens must have, with this value. Repeatable.",
)
@click.option(
    "--audit-policy-file",
    type=click.Path(path_type=Path),
    help="File with an audit.k8s.io/v1 Policy.  [default: log the metadata of every request]",
)
@click.option(
    "--audit-log-path",
    default="",
    help="Audit log file, or - for standard output.  "
    "[default: none, or audit.log in --data-dir with --profile hardened]",
)
@click.option(
    "--audit-log-maxsize", default=100, show_default=True, help="Size in MiB at which the audit log is rotated."
)
@click.option(
    "--audit-log-maxbackup",
    type=int,
    help="Maximum number of rotated audit logs to retain. 0 retains all.  [default: 0, or 10 with --profile hardened]",
)
@click.option(
    "--audit-log-maxage",
    type=int,
    help="Maximum number of days to retain rotated audit logs. 0 means no limit.  "
    "[default: 0, or 30 with --profile hardened]",
)
@click.option(
    "--in-lab",
    is_flag=True,
    envvar="STEERSMAN_IN_LAB",
    hidden=True,
    help="This member belongs to a lab, whose claims need no backup, and whose Grafana gets an address.",
)
@click.option(
    "--admission-control-config-file",
    type=click.Path(path_type=Path),
    help="File with an AdmissionConfiguration that sets PodSecurity defaults and exemptions.",
)
@click.option(
    "--autoscaler-sync-period",
    default="15s",
    show_default=True,
    help="Interval between evaluations of each HorizontalPodAutoscaler.",
)
@click.option(
    "--autoscaler-metrics",
    type=click.Path(path_type=Path),
    help="File with a Prometheus URL and queries that define custom and external metrics (see "
    "docs/reference/autoscaling.md).",
)
@click.option(
    "--log-level",
    default="INFO",
    show_default=True,
    type=click.Choice(["DEBUG", "INFO", "WARNING", "ERROR"], case_sensitive=False),
    help="Minimum severity of log messages.",
)
def run(log_level: str, **flags: Any) -> None:
    """Run a control plane member until it receives SIGTERM or SIGINT.

    \b
    Examples:
      # Start one of the three members of a new cluster
      steer-control run --name control-1 --data-dir data --pki-dir pki --raft-listen 10.0.0.11:7444 \\
        --initial-cluster control-1=10.0.0.11:7444,control-2=10.0.0.12:7444,control-3=10.0.0.13:7444
      # Join an existing cluster, after `steer cluster add control-4 10.0.0.14:7444`
      steer-control run --name control-4 --data-dir data --pki-dir pki --raft-listen 10.0.0.14:7444 \\
        --join 10.0.0.11:7443
    """
    logs.setup(log_level.upper())
    try:
        config = member_config(**flags)
    except ConfigError as error:
        offline.fail(error, 2)
    sys.exit(process.run(config.data_dir, _run(config)))


def member_config(initial_cluster: str, join: str, node_lease: str, history_age: str, **flags: Any) -> MemberConfig:
    """The configuration for the flags of `run`, except --log-level. Raises ConfigError."""
    try:
        flags |= networkflags.resolve(flags.pop("ip_family") or "", flags)
    except ValueError as error:
        raise ConfigError(str(error)) from None
    try:
        disabled = switches.parse_components(flags.pop("disable"))
    except ValueError as error:
        raise ConfigError(f"--disable: {error}") from None
    config = MemberConfig(
        disabled_components=disabled,
        initial_cluster=parse_cluster(initial_cluster),
        join=tuple(filter(None, (address.strip() for address in join.split(",")))),
        node_lease_s=parse_seconds("--node-lease", node_lease),
        history_age_s=parse_seconds("--history-age", history_age),
        history_bytes=parse_bytes("--history-size", flags.pop("history_size")),
        event_ttl_s=parse_seconds("--event-ttl", flags.pop("event_ttl")),
        log_bytes=sizing.buffer_bytes(sizing.available_memory()),
        image_storage=parse_bytes("--image-storage", flags.pop("image_storage")),
        snapshot_interval_s=parse_seconds("--snapshot-interval", flags.pop("snapshot_interval")),
        autoscaler_sync_s=parse_seconds("--autoscaler-sync-period", flags.pop("autoscaler_sync_period")),
        pod_network_allowed_sources=parse_ranges(
            "--pod-network-allowed-sources", ",".join(flags.pop("pod_network_allowed_sources"))
        ),
        wireguard_key_rotation_s=parse_seconds("--wireguard-key-rotation", flags.pop("wireguard_key_rotation")),
        encrypt=parse_resources(flags.pop("encrypt")),
        unreachable_toleration_s=flags.pop("default_unreachable_toleration"),
        not_ready_toleration_s=flags.pop("default_not_ready_toleration"),
        service_account_issuers=flags.pop("service_account_issuer"),
        api_audiences=flags.pop("api_audience"),
        oidc=_oidc({name: flags.pop(name) for name in list(flags) if name.startswith("oidc_")}),
        acme=_acme(flags.pop("acme_email"), flags.pop("acme_directory"), flags.pop("acme_ca_file")),
        **flags,
    )
    config.check()
    return config


def _acme(email: str, directory: str, ca_file: Path | None) -> acme_settings.AcmeSettings | None:
    try:
        return acme_settings.from_flags(email, directory, ca_file)
    except ValueError as error:
        raise ConfigError(str(error)) from None


def _oidc(flags: dict[str, Any]) -> OidcConfig | None:
    """Parse the `--oidc-…` flags, or return None if no issuer is set. Raises ConfigError."""
    if not flags["oidc_issuer_url"]:
        return None
    file, required = flags["oidc_ca_file"], flags["oidc_required_claim"]
    try:
        ca_pem = file.read_text() if file is not None else ""
    except OSError as error:
        raise ConfigError(f"--oidc-ca-file {file}: {error.strerror}") from None
    for claim in required:
        if "=" not in claim:
            raise ConfigError(f"--oidc-required-claim {claim!r} is not CLAIM=VALUE")
    return OidcConfig(
        issuer_url=flags["oidc_issuer_url"],
        client_id=flags["oidc_client_id"],
        username_claim=flags["oidc_username_claim"],
        username_prefix=flags["oidc_username_prefix"],
        groups_claim=flags["oidc_groups_claim"],
        groups_prefix=flags["oidc_groups_prefix"],
        ca_pem=ca_pem,
        signing_algorithms=flags["oidc_signing_alg"],
        required_claims=dict(claim.split("=", 1) for claim in required),
    )


async def _run(config: MemberConfig) -> int:
    from steersman_control.api.grpc.server import ListenError  # noqa: PLC0415
    from steersman_control.member.joining import join  # noqa: PLC0415
    from steersman_control.member.member import Member  # noqa: PLC0415
    from steersman_control.member.relocation import drop_former_addresses, locate  # noqa: PLC0415
    from steersman_control.raft.interface import RaftError, RaftListenError  # noqa: PLC0415
    from steersman_control.store.recovery import finish_replacement  # noqa: PLC0415

    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    member: Member | None = None
    location, config = locate(config)
    try:
        finish_replacement(config.data_dir)
        joining = asyncio.ensure_future(join(config, SystemClock()))
        stopping = asyncio.ensure_future(stop.wait())
        await asyncio.wait((joining, stopping), return_when=asyncio.FIRST_COMPLETED)
        if not joining.done():
            joining.cancel()
            return 0
        clock = SteadyClock(SystemClock())
        credentials_clock = SteadyClock(SystemClock(), "credentials", CREDENTIALS_JUMP_AFTER_S)
        drop_former_addresses(location, config, credentials_clock)
        member = Member(joining.result(), clock, SystemEntropy(), credentials_clock)
        clock.register_metrics(member.registry)
        starting = asyncio.ensure_future(member.start())
        await asyncio.wait((starting, stopping), return_when=asyncio.FIRST_COMPLETED)
        stopping.cancel()
        if not starting.done():
            starting.cancel()
            await asyncio.gather(starting, return_exceptions=True)
            await member.stop()
            return 0
        starting.result()
    except (ConfigError, CertificateError, ListenError, RaftError, OSError) as error:
        is_listener = isinstance(error, ListenError | RaftListenError)
        if is_listener and location.is_missing:
            problem = f"this host does not have the address {location.address}: {relocation.CHOOSE_ADDRESS}"
        elif isinstance(error, OSError) and not is_listener:
            path = error.filename or config.data_dir
            problem = (
                f"cannot start: {path}: {error.strerror or error}. Fix the disk problem, then start the member again"
            )
        else:
            problem = str(error)
        click.echo(f"steer-control: {problem}", err=True)
        if member is not None:
            with contextlib.suppress(Exception):
                await member.stop()
        return 1
    if config.join:
        gc.collect()  # joining may have retried for a long time
    process.finish_startup()
    trimming = asyncio.create_task(memory.trim_after_bursts(collect=member.release_memory))
    moved = asyncio.create_task(location.wait_for_change(lambda: bool(member.leadership.leader)))
    moved.add_done_callback(lambda _: stop.set())
    watching = [asyncio.create_task(steady.watch()) for steady in (clock, credentials_clock)]
    with logging_in_thread():
        await stop.wait()
        for task in (trimming, *watching):
            task.cancel()
        log.info("stopping")
        await member.stop()
    return moved.result() if moved.done() else 0


main.add_command(offline.snapshot)
main.add_command(offline.recover)
main.add_command(pki)


if __name__ == "__main__":
    main(prog_name="steer-control")
