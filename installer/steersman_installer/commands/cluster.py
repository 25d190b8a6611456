"""`steer cluster init`, `join`, `upgrade` and `uninstall`.

The installer is imported only when a command runs, because `steer cluster --help` loads this module on any system.
"""

# ruff: noqa: PLC0415

from __future__ import annotations

import os
import re
import shutil
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from steersman_cli.framework.confirmation import ask, confirm, yes_option
from steersman_cli.framework.options import dry_run_flag
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_outcome
from steersman_cli.framework.progress import on_interrupt
from steersman_cli.framework.session import Session
from steersman_cli.machine import jointokens, sshcommand, sudo
from steersman_installer.options import CLUSTER_OPTIONS, HOST_OPTIONS, host_options, server_flags, timeout_option

if TYPE_CHECKING:
    from steersman_installer.commands.upgradecheck import Checks
    from steersman_installer.host import Host
    from steersman_installer.setup import Options

REPEAT = "Repeat the command to continue."


@contextmanager
def _reported() -> Iterator[None]:
    """Print the installer's errors without a traceback."""
    from steersman_installer.host import InstallError

    try:
        yield
    except InstallError as error:
        raise click.ClickException(str(error)) from None


@contextmanager
def this_host(timeout_s: float) -> Iterator[Host]:
    """Yield the local host while holding the installer's lock. This needs Linux, root, and that no other cluster is selected."""
    if sys.platform != "linux":
        raise click.ClickException("this command needs Linux with systemd")
    sudo.require_root("it manages this machine's services")
    from steersman_cli.machine.progress import timed
    from steersman_control.config.member import ConfigError
    from steersman_installer import selection, units
    from steersman_installer.host import Host, Layout, prepare_environment

    prepare_environment()
    with _reported():
        host = Host(units.installed_layout(Layout()), timed(), timeout_s=timeout_s)
        if session := click.get_current_context().find_object(Session):
            selection.check(host, session.cluster, session.config)
        try:
            with host.locked():
                yield host
        except ConfigError as error:
            raise click.ClickException(str(error)) from None


def setup_options(given: dict[str, Any]) -> Options:
    from steersman_installer import units
    from steersman_installer.flags import Flags
    from steersman_installer.setup import Options

    member, agent = server_flags(given)
    return Options(
        name=given["name"],
        address=given["address"],
        cluster_name=given.get("cluster_name", ""),
        runs_pods=given["agent"],
        control_flags=units.literal(Flags.of(**member) + Flags.parse(given["control_flag"])),
        node_flags=units.literal(Flags.of(**agent) + Flags.parse(given["node_flag"])),
        unset=tuple(f"--{name.removeprefix('--')}" for name in given["unset"]),
        tls_sans=given["tls_san"],
        timeout_s=given["timeout"],
    )


def print_result(host: Host, result: dict[str, Any], output: str, text: str) -> None:
    print_outcome(output, result | {"changed": bool(host.changes), "warnings": host.warnings}, text)


@click.command()
@click.option("--cluster-name", default="", help="Name of the cluster in your configuration.  [default: steersman]")
@host_options(*CLUSTER_OPTIONS, *HOST_OPTIONS)
@format_option
@on_interrupt(REPEAT)
def init(output: str, **given: Any) -> None:
    """Install a new cluster on this server.

    The machine becomes a control host that also runs pods. The command configures steer and kubectl for you, and
    prints the commands that join other machines. Those machines inherit the options. Repeat the command to change
    options: the ones that you leave out keep their values. It needs root and systemd.

    To try Steersman without installing services, run `steer lab up` instead.

    \b
    Examples:
      steer cluster init
      steer cluster init --address 10.0.0.11 --tls-san api.example.com --control-flag=--history-age=4h
    """
    if not re.fullmatch(r"([a-z0-9][a-z0-9.-]*)?", given["cluster_name"]):
        raise click.BadParameter("use lowercase letters, digits, '-' and '.'", param_hint="--cluster-name")
    with this_host(given["timeout"]) as host:
        from steersman_installer import setup

        result = setup.init(host, setup_options(given))
    print_result(host, result, output, join_instructions(result))


def join_instructions(result: dict[str, Any]) -> str:
    from steersman_common.network import nat

    node, control = result["join"], result["joinControl"]
    encryption = f"Pod traffic is encrypted with WireGuard, which needs {nat.PORTS} between the nodes.\n\n"
    return (
        f"The cluster {result['cluster']} is running at {result['server']}. Try `steer get nodes`.\n\n"
        f"{encryption if result['encryptsPodTraffic'] else ''}"
        f"To add a node, install Steersman on it, and run this there before {node['expires']}:\n  {node['command']}\n\n"
        f"To add a control host, run this there before {control['expires']}. Whoever has this token controls the "
        f"cluster:\n  {control['command']}\n\n`steer token create` prints new commands."
    )


@click.command()
@click.argument("server", metavar="HOST[:PORT]")
@click.option("--control", is_flag=True, help="Join as a member of the control plane. Needs a token for control hosts.")
@click.option(
    "--token-file",
    type=click.Path(exists=True, dir_okay=False, allow_dash=True),
    default="-",
    help="File with the join token.  [default: standard input, or a prompt]",
)
@host_options(*HOST_OPTIONS)
@format_option
@on_interrupt(REPEAT)
def join(server: str, control: bool, token_file: str, output: str, **given: Any) -> None:
    """Add this machine to a cluster, as a node or a control host.

    HOST is the address of any control host. `steer cluster init` and `steer token create` print the whole command.
    The token is never an argument, because every user can read those. Repeat the command to change options. It needs
    root and systemd.

    \b
    Examples:
      steer cluster join 10.0.0.11 --token-file token.txt
      steer cluster join 10.0.0.11 --control --name control-2
    """
    if server.startswith(jointokens.PREFIX):
        raise click.UsageError("give a control host's address as the argument, and the token on standard input")
    with this_host(given["timeout"]) as host:
        from steersman_installer import join as joining

        with click.open_file(token_file, encoding="utf-8-sig", errors="replace") as file:
            text = click.prompt("Join token", hide_input=True, err=True) if file.isatty() else file.read()
        token = jointokens.JoinToken.parse(text)
        result = joining.join(host, setup_options(given), server, token, control=control)
    print_result(
        host,
        result,
        output,
        f"{result['name']} is a {' and a '.join(result['roles'])} of the cluster {result['cluster']}.",
    )


@click.command()
@click.argument(
    "archive", required=False, type=click.Path(path_type=Path, exists=True, dir_okay=False, allow_dash=True)
)
@click.option("--rollback", is_flag=True, help="Go back to the previous release.")
@dry_run_flag("Only print what an upgrade to this steer's release would affect.")
@click.option("--ignore-check", multiple=True, metavar="NAME,…", help="Continue even if these checks report errors.")
@click.option("--for-playbook", is_flag=True, hidden=True, help="Run the checks for the hosts on standard input.")
@click.option(
    "--ssh",
    callback=lambda context, parameter, value: sshcommand.parse(context, parameter, value or None),
    default="",
    metavar="COMMAND",
    help="Upgrade every host of the current cluster through this command, in which {name} and {address} stand for the host's.",
)
@timeout_option
@format_option
@click.pass_obj
@on_interrupt(REPEAT)
def upgrade(
    session: Session,
    archive: Path | None,
    rollback: bool,
    dry_run: bool,
    ignore_check: tuple[str, ...],
    for_playbook: bool,
    ssh: list[str],
    timeout: float,
    output: str,
) -> None:
    """Upgrade this machine or, with --ssh, all hosts one at a time.

    ARCHIVE is a release from scripts/build-release, or - for standard input. Without it, this machine gets the
    installation that runs this command. Containers keep running. A host that does not recover is rolled back. Upgrade
    the control hosts first. Only the previous release can be upgraded, or rolled back to.

    The cluster is checked first, and the upgrade does not begin if it would break an application, or if a check is
    incomplete. --dry-run exits with 1 in these cases. Run it with the steer of the new release.

    \b
    Examples:
      steer cluster upgrade --dry-run --ssh 'ssh admin@{address}'
      steer cluster upgrade steersman-release.tar.gz
      steer cluster upgrade --rollback
      steer cluster upgrade steersman-release.tar.gz --ssh 'ssh admin@{address}'
    """
    if archive and rollback:
        raise click.UsageError("use either ARCHIVE or --rollback")
    if dry_run and (archive or rollback):
        raise click.UsageError("--dry-run takes no ARCHIVE or --rollback: run it with the steer of the new release")
    from steersman_installer.commands.upgradecheck import Checks

    ignored = [name for names in ignore_check for name in names.split(",") if name]
    checks = Checks(session.connect, ignored, ssh, timeout_s=timeout)
    if for_playbook:
        with _reported():
            checks.before_playbook(start=not dry_run)
    elif dry_run:
        names_cluster = ssh or session.cluster or session.config
        with _reported():
            (checks if names_cluster else checks.on_control_host() or checks).show(output)
    elif ssh:
        _upgrade_all(session, archive, rollback, checks, timeout, output)
    else:
        _upgrade_host(archive, rollback, checks, timeout, output)


def _upgrade_host(archive: Path | None, rollback: bool, checks: Checks, timeout: float, output: str) -> None:
    from steersman.version import VERSION
    from steersman_common.cluster.versions import Build
    from steersman_installer import release
    from steersman_installer import upgrade as steps
    from steersman_installer.packing import Release

    with this_host(timeout) as host:
        steps.installed_servers(host)
        if rollback:
            directory = steps.previous_release(host)
            steps.require_supported(host, Release.read(directory).version)
        elif archive is None:
            steps.require_supported(host, VERSION)
            directory = release.install_running(host)
        else:
            with _as_file(archive, host.layout.releases) as file:
                steps.require_supported(host, Release.of_archive(file).version)
                directory = release.install_archive(host, file)
        current = Release.read(host.layout.current).version
        version = Release.read(directory).version
        checks.before_host_rollback(host, current, version)
        if archive and directory.resolve() != Path(sys.prefix).resolve():
            # Hand over to the archive's release, which writes its own units; exec releases the lock.
            steer = str(directory / "bin" / "steer")
            flags = [f"--timeout={timeout:g}s", f"--output={output}"]
            if Build.parse(version) >= Build.parse(current):  # an older release does not know a rollback's checks
                flags += [f"--ignore-check={name}" for name in checks.ignored]
            os.execv(steer, [steer, "cluster", "upgrade", *flags])  # noqa: S606
        if not rollback and directory.resolve() != release.in_use(host):
            checks.before_host(host)
        signal.signal(signal.SIGHUP, signal.SIG_IGN)  # finish or revert even if the terminal is closed
        result = steps.switch(host, directory, timeout, rollback=rollback)
    runs = "now runs" if result["release"] != result["previousRelease"] else "already runs"
    print_result(host, result, output, f"{result['name']} {runs} release {result['version']} ({result['release']}).")


@contextmanager
def _as_file(archive: Path, directory: Path) -> Iterator[Path]:
    """Yield the archive's path. For "-", standard input is first copied to a temporary file in `directory`."""
    if archive != Path("-"):
        yield archive
        return
    path = directory / "stdin.tar.gz"  # a fixed name, so that the next run overwrites the file of a killed run
    try:
        with path.open("wb") as file:
            shutil.copyfileobj(sys.stdin.buffer, file)
        yield path
    finally:
        path.unlink(missing_ok=True)


def _upgrade_all(
    session: Session, archive: Path | None, rollback: bool, checks: Checks, timeout: float, output: str
) -> None:
    from steersman import Client, config
    from steersman_cli.machine.progress import timed
    from steersman_installer import sshupgrade as steps
    from steersman_installer import upgradeorder
    from steersman_installer.packing import Release

    if archive == Path("-") or not (archive or rollback):
        raise click.UsageError("--ssh needs the path of an ARCHIVE, or --rollback")
    name = config.load(session.config, session.cluster).name
    with _reported(), Client.connect(name, path=session.config or config.default_path()) as client:
        if archive:
            upgradeorder.require_supported({}, Release.of_archive(archive).version)
        hosts = steps.hosts_in_order(client, rollback=rollback)
        if not rollback:
            checks.before_upgrade("--ignore-check")
        results = steps.over_ssh(hosts, checks.ssh, archive, timeout, timed(), checks.before_rollback, checks.ignored)
    if output in DATA_FORMATS:
        print_data(output, {"hosts": results})
        return
    for result in results:
        click.echo(f"{result['name']} runs release {result['version']} ({result['release']}).")


@click.command()
@yes_option("Do not ask for confirmation. This does not delete volumes.")
@click.option(
    "--delete-volumes/--keep-volumes",
    default=None,
    help="Whether to delete the data of this machine's persistent volumes.  [default: ask]",
)
@click.option("--force", is_flag=True, help="Continue if the control plane is unreachable, or if nodes would lose it.")
@timeout_option
@format_option
@on_interrupt(REPEAT)
def uninstall(yes: bool, delete_volumes: bool | None, force: bool, timeout: float, output: str) -> None:
    """Remove Steersman and its containers from this machine.

    A control host is drained and removed from the control plane first. Uninstalling the last one deletes the cluster.
    System packages and Docker's containers are not touched. It needs root.

    \b
    Examples:
      steer cluster uninstall
      steer cluster uninstall --yes --keep-volumes
    """
    with this_host(timeout) as host:
        from steersman_installer import uninstall as steps

        volumes = steps.volumes(host)
        if not steps.is_installed(host) and not (volumes and delete_volumes):
            nothing = {"name": "", "clusterDeleted": False, "voterRemains": False, "keptVolumes": volumes}
            print_result(host, nothing, output, "Steersman is not installed on this machine.")
            return
        effect = steps.effect_on_cluster(host, force=force)
        confirm(f"Remove Steersman and its containers from this machine{steps.CONSEQUENCES[effect]}?", yes=yes)
        if volumes and delete_volumes is None:
            question = f"Delete the data of the volumes in {host.layout.volumes} ({', '.join(volumes)})?"
            delete_volumes = ask(question, "--delete-volumes or --keep-volumes")
        result = steps.uninstall(host, effect, delete_volumes=bool(delete_volumes), force=force, timeout_s=timeout)
    kept = f" The volumes' data remains in {host.layout.volumes}." if result["keptVolumes"] else ""
    text = f"Steersman was removed from this machine.{kept}"
    if result["voterRemains"]:
        text += f" It has NOT left the cluster: run `steer cluster remove {result['name']}` on another control host."
    print_result(host, result, output, text)
