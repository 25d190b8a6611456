"""`steer-control`: run a member of the control plane, make its certificates."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import faulthandler
import gc
import json
import logging
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

import click

from control.ca import files
from control.ca.certificates import CertificateError, load_certificate
from control.config import (
    EMBEDDED,
    ConfigError,
    MemberConfig,
    OidcConfig,
    parse_bytes,
    parse_cluster,
    parse_resources,
    parse_seconds,
)
from control.member import offline
from control.member.clock import SteadyClock
from control.store.encryption import DEFAULT_RESOURCES
from steersman._shared import logs
from steersman._shared.limits import allow_all_open_files
from steersman.clock import SystemClock, SystemEntropy, rfc3339
from steersman.version import KUBERNETES_VERSION, VERSION

log = logging.getLogger("control.main")

# glibc's malloc: few arenas, or a member with many objects keeps a fifth more memory; and the memory that a long list
# took is kept for the next one, because memory that comes fresh from the kernel costs more than all that is done with
# it.
M_TRIM_THRESHOLD, M_MMAP_THRESHOLD, M_ARENA_MAX = -1, -3, -8
# How many new containers trigger a run of the cycle collector. With Python's 700 it took a tenth of a batch's time:
# nearly nothing here lives in cycles. A run over this many takes under a ms.
GC_THRESHOLD = (10_000, 20, 10)
# How long the event loop waits, after each system call, for a thread that computes (a snapshot, a long table). Python's
# 5 ms add up to an election.
SWITCH_S = 0.001
MALLOC = ((M_ARENA_MAX, 2), (M_TRIM_THRESHOLD, 64 << 20), (M_MMAP_THRESHOLD, 32 << 20))


@click.group(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 120})
@click.version_option(f"{VERSION} (Kubernetes API {KUBERNETES_VERSION})", prog_name="steer-control")
def main() -> None:
    """A member of Steersman's control plane."""
    faulthandler.enable()  # gRPC and others are C: should they crash, the log says what Python was doing


@main.command()
@click.option("--name", required=True, help="This member's name, as in --initial-cluster.")
@click.option(
    "--data-dir", required=True, type=click.Path(path_type=Path), help="Where the log and snapshots are kept."
)
@click.option("--pki-dir", required=True, type=click.Path(path_type=Path), help="What `pki member` made.")
@click.option("--raft-listen", default="", metavar="HOST:PORT", help="For the other members.  [required, but for etcd]")
@click.option("--grpc-listen", default="0.0.0.0:7443", show_default=True, metavar="HOST:PORT")
@click.option("--rest-listen", default="0.0.0.0:6443", show_default=True, metavar="HOST:PORT")
@click.option("--bootstrap-listen", default="", metavar="HOST:PORT", help="Where hosts join. [default: gRPC port + 2]")
@click.option("--initial-cluster", default="", metavar="NAME=HOST:PORT,…", help="Raft addresses of the first members.")
@click.option(
    "--join",
    default="",
    metavar="HOST:PORT,…",
    help="gRPC addresses of members of a cluster to join, for a member that was added by `steer cluster add`.",
)
@click.option("--advertise-grpc", default="", metavar="HOST:PORT", help="Where this member's gRPC port is reached.")
@click.option("--cluster-cidr", default="10.244.0.0/16", show_default=True, help="Addresses of pods.")
@click.option("--service-cidr", default="10.96.0.0/16", show_default=True, help="Addresses of Services.")
@click.option("--dns-ip", default="10.96.0.10", show_default=True, help="The address of DNS, in --service-cidr.")
@click.option("--cluster-domain", default="cluster.local", show_default=True)
@click.option("--node-cidr-mask", default=24, show_default=True, help="Size of each node's pod range.")
@click.option(
    "--load-balancer-addresses",
    default="",
    metavar="FIRST-LAST,…",
    help="What Services of type LoadBalancer get; ranges or CIDRs of the nodes' network.",
)
@click.option("--node-lease", default="8s", show_default=True, help="A node silent for so long counts as lost.")
@click.option(
    "--default-unreachable-toleration",
    default=5,
    show_default=True,
    help="Seconds that pods stay bound to a lost node, unless they say otherwise.",
)
@click.option(
    "--default-not-ready-toleration",
    default=300,
    show_default=True,
    help="Seconds that pods stay bound to a node that says it is not ready, unless they say otherwise.",
)
@click.option(
    "--initial-join-token-file",
    type=click.Path(path_type=Path),
    help="A join token that is accepted from the first moment.",
)
@click.option(
    "--encrypt",
    default=",".join(DEFAULT_RESOURCES),
    show_default=True,
    metavar="RESOURCE[.GROUP],…",
    help="What is encrypted on the disk and between members; none: nothing.",
)
@click.option(
    "--store",
    default=EMBEDDED,
    show_default=True,
    metavar="embedded|etcd://HOST:PORT,…",
    help="Where the state is kept; etcd://… may end in ?prefix=/NAME.",
)
@click.option("--store-ca", type=click.Path(path_type=Path), help="The CA of etcd's certificates.")
@click.option("--store-cert", type=click.Path(path_type=Path), help="The certificate that etcd knows this member by.")
@click.option("--store-key", type=click.Path(path_type=Path), help="Its key.")
@click.option("--history-age", default="1h", show_default=True, help="How far back the past can be read.")
@click.option("--history-size", default="64Mi", show_default=True, help="Memory that the past may take.")
@click.option(
    "--image-storage", default="20Gi", show_default=True, help="Disk that the cluster's own images may take; 0: none."
)
@click.option(
    "--service-account-issuer",
    multiple=True,
    metavar="URL",
    help="Of service-account tokens; repeatable: the first makes them, all count.  [default: by --cluster-domain]",
)
@click.option(
    "--api-audience", multiple=True, help="What tokens for the API are for; repeatable.  [default: the first issuer]"
)
@click.option(
    "--token-auth-file", type=click.Path(path_type=Path), help='Bearer tokens: lines of token,user,uid,"group,group".'
)
@click.option("--oidc-issuer-url", default="", metavar="URL", help="Whose OpenID Connect ID tokens count.")
@click.option("--oidc-client-id", default="", help="What those tokens must be for.")
@click.option("--oidc-username-claim", default="sub", show_default=True)
@click.option("--oidc-username-prefix", default="", help="- for none.  [default: the issuer's URL and #]")
@click.option("--oidc-groups-claim", default="")
@click.option("--oidc-groups-prefix", default="")
@click.option("--oidc-ca-file", type=click.Path(path_type=Path), help="The CA of the issuer's certificate.")
@click.option("--oidc-signing-alg", multiple=True, default=("RS256",), show_default=True)
@click.option("--oidc-required-claim", multiple=True, metavar="CLAIM=VALUE")
@click.option(
    "--audit-policy-file",
    type=click.Path(path_type=Path),
    help="An audit.k8s.io/v1 Policy.  [default: metadata of every request, where a log is kept]",
)
@click.option("--audit-log-path", default="", help="The audit log; - for standard output.  [default: none is kept]")
@click.option("--audit-log-maxsize", default=100, show_default=True, help="MiB at which the file is rotated.")
@click.option("--audit-log-maxbackup", default=0, show_default=True, help="Rotated files that are kept; 0: all.")
@click.option("--audit-log-maxage", default=0, show_default=True, help="Days that they are kept; 0: always.")
@click.option(
    "--admission-control-config-file",
    type=click.Path(path_type=Path),
    help="An AdmissionConfiguration: PodSecurity's defaults and exemptions.",
)
@click.option(
    "--autoscaler-sync-period",
    default="15s",
    show_default=True,
    help="How often HorizontalPodAutoscalers are looked at.",
)
@click.option(
    "--autoscaler-metrics",
    type=click.Path(path_type=Path),
    help="A Prometheus, and the queries of custom and external metrics (see docs/operating/monitoring.md).",
)
@click.option(
    "--log-level",
    default="INFO",
    show_default=True,
    type=click.Choice(["DEBUG", "INFO", "WARNING", "ERROR"], case_sensitive=False),
)
def run(log_level: str, initial_cluster: str, join: str, node_lease: str, history_age: str, **flags: Any) -> None:
    """Run a member until it receives SIGTERM or SIGINT."""
    logs.setup(log_level.upper())
    try:
        config = MemberConfig(
            initial_cluster=parse_cluster(initial_cluster),
            join=tuple(filter(None, (address.strip() for address in join.split(",")))),
            node_lease_s=parse_seconds("--node-lease", node_lease),
            history_age_s=parse_seconds("--history-age", history_age),
            history_bytes=parse_bytes("--history-size", flags.pop("history_size")),
            image_storage=parse_bytes("--image-storage", flags.pop("image_storage")),
            autoscaler_sync_s=parse_seconds("--autoscaler-sync-period", flags.pop("autoscaler_sync_period")),
            encrypt=parse_resources(flags.pop("encrypt")),
            unreachable_toleration_s=flags.pop("default_unreachable_toleration"),
            not_ready_toleration_s=flags.pop("default_not_ready_toleration"),
            service_account_issuers=flags.pop("service_account_issuer"),
            api_audiences=flags.pop("api_audience"),
            oidc=_oidc({name: flags.pop(name) for name in list(flags) if name.startswith("oidc_")}),
            **flags,
        )
        config.check()
    except ConfigError as error:
        _fail(str(error), 2)
    sys.exit(_serve(config))


def _oidc(flags: dict[str, Any]) -> OidcConfig | None:
    """The flags `--oidc-…`, if an issuer is named. Raises ConfigError."""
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


def _serve(config: MemberConfig) -> int:
    # Imported here, so that `pki` and `--help` respond at once.
    from control.watchdog import WATCHDOG  # noqa: PLC0415
    from steersman._shared.eventloop import EventLoop  # noqa: PLC0415

    allow_all_open_files()
    sys.setswitchinterval(SWITCH_S)
    gc.disable()  # nothing that starting makes is garbage; `_run` turns it on
    libc = ctypes.CDLL(None)
    if hasattr(libc, "mallopt"):
        for option, value in MALLOC:
            libc.mallopt(option, value)
    WATCHDOG.start(config.data_dir)
    try:
        with asyncio.Runner(loop_factory=EventLoop) as runner:
            return runner.run(_run(config))
    finally:
        WATCHDOG.stop()


async def _run(config: MemberConfig) -> int:
    from control.api.grpc.server import ListenError  # noqa: PLC0415
    from control.member.joining import join  # noqa: PLC0415
    from control.member.member import Member  # noqa: PLC0415
    from control.raft.interface import RaftError  # noqa: PLC0415

    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    member: Member | None = None
    try:
        joining = asyncio.ensure_future(join(config, SystemClock()))
        stopping = asyncio.ensure_future(stop.wait())
        await asyncio.wait((joining, stopping), return_when=asyncio.FIRST_COMPLETED)
        if not joining.done():
            joining.cancel()
            return 0
        clock = SteadyClock(SystemClock())
        member = Member(joining.result(), clock, SystemEntropy())
        clock.show(member.registry)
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
        if isinstance(error, OSError) and not isinstance(error, ListenError):
            where = error.filename or config.data_dir
            problem = (
                f"cannot start from what is in {where}: {error.strerror or error}; start it again when the disk works"
            )
        else:
            problem = str(error)
        click.echo(f"steer-control: {problem}", err=True)
        if member is not None:
            with contextlib.suppress(Exception):
                await member.stop()
        return 1
    # What was loaded stays: the collector need not look at it again.
    gc.set_threshold(*GC_THRESHOLD)
    gc.enable()
    gc.collect()
    gc.freeze()
    await stop.wait()
    log.info("stopping")
    await member.stop()
    return 0


main.add_command(offline.snapshot)
main.add_command(offline.recover)


@main.group()
def pki() -> None:
    """Make the cluster's certificates."""


@pki.command("init")
@click.option("--dir", "folder", required=True, type=click.Path(path_type=Path))
def pki_init(folder: Path) -> None:
    """Make the cluster's CA, ca.crt and ca.key, and its first encryption key."""
    authority = _attempt(lambda: files.create_ca(folder, SystemClock()))
    click.echo(f"CA in {folder}: {authority.hash}")


@pki.command("member")
@click.option("--dir", "folder", required=True, type=click.Path(path_type=Path))
@click.option("--ca-dir", required=True, type=click.Path(path_type=Path))
@click.option("--name", required=True)
@click.option(
    "--address", "addresses", multiple=True, help="A host name or IP that the member is reached by; repeatable."
)
def pki_member(folder: Path, ca_dir: Path, name: str, addresses: tuple[str, ...]) -> None:
    """Make a member's certificate: member.crt and member.key, with copies of the CA's and of the encryption keys."""
    _attempt(lambda: files.create_member(folder, ca_dir, name, addresses, SystemClock()))
    click.echo(f"certificate of member {name} in {folder}")


@pki.command("user")
@click.option("--dir", "folder", required=True, type=click.Path(path_type=Path))
@click.option("--ca-dir", required=True, type=click.Path(path_type=Path))
@click.option("--name", required=True)
@click.option("--group", "groups", multiple=True, help="Repeatable; system:masters may do everything.")
def pki_user(folder: Path, ca_dir: Path, name: str, groups: tuple[str, ...]) -> None:
    """Make a user's certificate: NAME.crt and NAME.key."""
    _attempt(lambda: files.create_user(folder, ca_dir, name, groups, SystemClock()))
    click.echo(f"certificate of {name} in {folder}")


@pki.command("renew")
@click.argument("certificate", type=click.Path(path_type=Path, exists=True, dir_okay=False))
@click.option(
    "--ca-dir",
    type=click.Path(path_type=Path),
    help="The directory with ca.crt and ca.key, such as a member's --pki-dir.  [default: the certificate's directory]",
)
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", help="Output format.")
def pki_renew(certificate: Path, ca_dir: Path | None, output: str) -> None:
    """Renew a user's certificate for a year, even if it has expired. Its name, groups and key stay the same."""
    if ca_dir is None and not files.PkiFolder(certificate.parent).ca_key.exists():
        _fail(f"{certificate.parent} has no ca.key: run this on a control host, with --ca-dir set to its --pki-dir", 1)
    renewed = _attempt(lambda: files.renew_user(certificate, ca_dir or certificate.parent, SystemClock()))
    expires = load_certificate(renewed, str(certificate)).not_valid_after_utc
    if output == "json":
        click.echo(json.dumps({"certificate": str(certificate), "expires": rfc3339(expires)}))
    else:
        click.echo(f"{certificate} is valid until {expires:%Y-%m-%d}")
        click.echo("If your kubeconfig holds a copy of it, update that with `steer kubeconfig --merge`.")


@pki.command("encryption-key")
@click.option("--dir", "folder", required=True, type=click.Path(path_type=Path))
@click.option("--rotate", is_flag=True, help="Put a new key first; the old ones stay readable.")
@click.option("--drop", default="", metavar="ID", help="Remove an old key that nothing needs any more.")
@click.option(
    "--copy-to",
    multiple=True,
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    help="A member's --pki-dir that gets the same file; repeatable.",
)
def pki_encryption_key(folder: Path, rotate: bool, drop: str, copy_to: tuple[Path, ...]) -> None:
    """Make, rotate or drop the keys that secrets are encrypted with; say which there are.

    Every member needs the same encryption-keys.json in its --pki-dir, and reads it again within seconds when it
    changes. After a rotation, `steer cluster rotate-encryption` rewrites what is on the members' disks.
    """
    keys = _attempt(lambda: files.change_keys(folder, copy_to, rotate=rotate, drop=drop))
    for number, key in enumerate(keys):
        click.echo(f"{key.id} {'encrypts' if not number else 'decrypts'}")


@pki.command("service-account-key")
@click.option("--dir", "folder", required=True, type=click.Path(path_type=Path))
@click.option("--rotate", is_flag=True, help="Put a new key first; tokens by the old ones go on counting.")
@click.option(
    "--copy-to",
    multiple=True,
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    help="A member's --pki-dir that gets the same file; repeatable.",
)
def pki_service_account_key(folder: Path, rotate: bool, copy_to: tuple[Path, ...]) -> None:
    """Rotate the key that service-account tokens are signed with; say which there are.

    Without a file of keys, every member derives the same key from the CA's. Members read the file again when it
    changes.
    """
    for number, key in enumerate(_attempt(lambda: files.change_account_keys(folder, copy_to, rotate=rotate))):
        click.echo(f"{key} {'signs' if not number else 'verifies'}")


@pki.command("hash")
@click.option("--dir", "folder", required=True, type=click.Path(path_type=Path))
def pki_hash(folder: Path) -> None:
    """Print the CA's hash, which joining nodes pin (--ca-hash)."""
    click.echo(_attempt(lambda: files.PkiFolder(folder).authority(SystemClock()).hash))


def _attempt(action: Callable[[], Any]) -> Any:
    try:
        return action()
    except CertificateError as error:
        _fail(str(error), 1)


def _fail(message: str, code: int) -> NoReturn:
    click.echo(f"steer-control: {message}", err=True)
    sys.exit(code)


if __name__ == "__main__":
    main()
