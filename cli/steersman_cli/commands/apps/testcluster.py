"""`test-cluster`: a cluster with simulated nodes, for tests in any language."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from steersman_cli.framework.manifests import files_option, read_manifests, recursive_option
from steersman_cli.framework.servers import require_servers
from steersman_cli.framework.session import Session
from steersman_common.text.terminal import printable

if TYPE_CHECKING:
    from steersman.testing import Cluster

CHECK_S: Final = 0.25  # between checks that the parent process and the cluster are still running
SIGNALLED: Final = 128  # a shell adds the signal's number to this


@click.command("test-cluster", context_settings={"allow_interspersed_args": False})
@click.argument("command", nargs=-1, metavar="[-- COMMAND [ARG]...]")
@click.option("--nodes", type=click.IntRange(min=0), default=1, show_default=True, help="Number of simulated nodes.")
@files_option
@recursive_option
@click.option("--system-pod", is_flag=True, help="Run a simulated pod in kube-system, for suites that expect one.")
@click.option("--probe-delays", is_flag=True, help="Let probes succeed only after their delays, instead of at once.")
@click.pass_obj
def start(
    session: Session,
    /,
    command: tuple[str, ...],
    nodes: int,
    files: tuple[str, ...],
    recursive: bool,
    system_pod: bool,
    probe_delays: bool,
) -> int:
    """Start a temporary cluster with simulated nodes, without root or containers.

    With a COMMAND, it runs the command with KUBECONFIG set, and exits with its exit code. Without one, it prints the
    path of the kubeconfig when the cluster is ready, and runs until it is interrupted. Use -f to install manifests
    first, such as CRDs.

    The cluster is deleted when this command or its parent process ends. Your own kubeconfig is not changed.

    \b
    Examples:
      steer test-cluster
      steer test-cluster --nodes 3 -f config/crd -- go test ./...
    """
    if session.config or session.cluster:
        raise click.UsageError(
            "test-cluster starts a new cluster: remove --kubeconfig, --context, --config and --cluster"
        )
    if session.explicit_namespace:
        raise click.UsageError("test-cluster has no --namespace: put -- before a COMMAND that has")
    parent = os.getppid()
    require_servers("steer test-cluster")
    from steersman.testing import local_cluster  # noqa: PLC0415 - `steer --help` does not need it
    from steersman_common.transport import http2library  # noqa: PLC0415

    if http2library.find() is None:
        click.echo(f"Warning: {http2library.MISSING}: {http2library.REMEDY}", err=True)
    manifests = [manifest.document for manifest in read_manifests(files, recursive=recursive)] if files else []
    try:
        with local_cluster(
            nodes=nodes, manifests=manifests, system_pod=system_pod, probe_delays=probe_delays
        ) as cluster:
            try:
                code = _run(cluster, command, parent) if command else _serve(cluster, parent)
            finally:
                for message in cluster._take_unused_rules():  # noqa: SLF001
                    click.echo(f"Warning: {printable(message)}", err=True)
            if code and (note := cluster._pods_note()):  # noqa: SLF001
                click.echo(note, err=True)
            return code
    except RuntimeError as error:
        raise click.ClickException(str(error)) from None


test_cluster = start  # the name that `steer` looks up. A function of this name would be taken for a test


def _serve(cluster: Cluster, parent: int) -> int:
    click.echo(cluster.kubeconfig)
    click.echo(f"The cluster is ready at {cluster.server}. Set KUBECONFIG to that file. Ctrl-C deletes it.", err=True)
    while os.getppid() == parent:
        cluster._check_running()  # noqa: SLF001
        time.sleep(CHECK_S)
    return 0


def _run(cluster: Cluster, command: tuple[str, ...], parent: int) -> int:
    """Run a command, and keep the cluster until it has ended, so that it can clean up after a signal."""
    from steersman._testing.environment import environment  # noqa: PLC0415 - `steer --help` does not need it

    try:
        process = subprocess.Popen(command, env=environment(cluster.kubeconfig, keep_empty=False))
    except OSError as error:
        raise click.ClickException(f"cannot run {command[0]}: {error.strerror}") from None

    def interrupt(*_: object) -> None:
        if not _is_in_foreground():  # otherwise the terminal has sent Ctrl-C to the command too
            process.send_signal(signal.SIGINT)

    signal.signal(signal.SIGINT, interrupt)
    signal.signal(signal.SIGTERM, lambda *_: process.terminate())
    while os.getppid() == parent:
        try:
            code = process.wait(CHECK_S)
        except subprocess.TimeoutExpired:
            continue
        return code if code >= 0 else SIGNALLED - code
    process.terminate()
    return 1


def _is_in_foreground() -> bool:
    if sys.platform != "win32":
        with suppress(OSError), Path("/dev/tty").open("rb") as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False
