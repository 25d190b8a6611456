"""The `steer drill` command."""

from __future__ import annotations

import signal
import sys
from functools import partial
from types import FrameType

import click
from click.core import ParameterSource

from steersman_cli.framework.confirmation import confirm, yes_option
from steersman_cli.framework.groups import CommandWithTables
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_cli.machine import sshcommand
from steersman_cli.machine.progress import timed
from steersman_lab.commands.base import Command
from steersman_lab.commands.options import which_lab
from steersman_lab.topology import LabError

MIN_DURATION_S, MAX_DURATION_S = 1, 3600
INTERRUPTED = 130  # the exit code after Ctrl-C
FAULTS = {
    "quorum-loss": "Kill a majority of the control plane members.",
    "partition": "Cut the leader and one node off from all other hosts. With a single member, cut off only the node.",
    "kill-node": "Kill a node and all its pods.",
    "slow-disk": "Add half a second to every fsync on the leader.",
    "full-disk": "Fill the leader's disk. This also affects other programs that use the disk.",
    "clock-jump": "Move the leader's clock two hours ahead, then back.",
    "long-power-off": "Power off all hosts and let their certificates expire. Labs only; --for does not apply.",
    "full-node": "Let pods fill a node's memory, then its disk. Labs only; --for does not apply.",
    "lost-disk": "Restart a node without the data of the drill's volume. Labs only; --for does not apply.",
    "restore-backup": "Delete the drill's namespace and restore it from a backup. Labs only; --for does not apply.",
}


class _Drill(CommandWithTables, Command):
    """A command that lists the faults in its help."""

    help_tables = (("Faults", tuple(FAULTS.items())),)


def _interrupt_once(_number: int, _frame: FrameType | None) -> None:
    """Interrupt the drill at the first signal, and ignore further signals while the fault is removed."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    raise KeyboardInterrupt


@click.command(cls=_Drill)
@which_lab
@click.argument("fault", type=click.Choice(list(FAULTS)), metavar="FAULT")
@duration_option("--for", "seconds", default="30s", text="Duration of the fault, such as 30s or 5m.")
@click.option(
    "--ssh",
    metavar="COMMAND",
    callback=sshcommand.parse,
    help="Run the drill on the current cluster's machines, and log in to them with this command, such as 'ssh "
    "admin@{address}' or 'vagrant ssh {name} --'.",
)
@yes_option("Do not ask for confirmation when using --ssh.")
@click.option(
    "--image", default="busybox:1.36", show_default=True, help="Busybox image for the drill's test workloads."
)
@format_option
@click.pass_obj
def drill(
    session: Session, name: str, fault: str, seconds: float, ssh: list[str], yes: bool, image: str, output: str
) -> None:
    """Inject a fault and check that the cluster's guarantees hold.

    The drill runs test workloads in a temporary namespace, injects the fault into a lab or into machines (--ssh),
    removes the fault, and reports which promises were kept. Killing a node stops all its pods, including yours. Ctrl-C
    removes the fault early. The exit code is 1 if a promise was broken.

    \b
    Examples:
      steer drill quorum-loss
      steer drill partition --for 1m
      steer drill kill-node --ssh 'ssh admin@{address}'
    """
    from steersman import Client, config  # noqa: PLC0415
    from steersman_lab import cluster  # noqa: PLC0415 - keeps help quick
    from steersman_lab.drill.hosts import Hosts, LabHosts  # noqa: PLC0415
    from steersman_lab.drill.machines import Machines  # noqa: PLC0415
    from steersman_lab.drill.run import LAB_DRILLS, run, run_on_lab  # noqa: PLC0415

    if not MIN_DURATION_S <= seconds <= MAX_DURATION_S:
        raise click.BadParameter(
            f"{seconds:g} s is out of range: the duration must be between {MIN_DURATION_S} s and 1 hour",
            param_hint="--for",
        )
    if click.get_current_context().get_parameter_source("name") is ParameterSource.DEFAULT:
        name = config.load(session.config, session.cluster).name if ssh else session.cluster or name
    connect = partial(Client.connect, name, path=session.config)
    hosts: Hosts
    if ssh and fault in LAB_DRILLS:
        raise LabError(f"{fault} runs only on labs: remove --ssh")
    if ssh:
        with connect() as client:
            hosts = Machines(name, client, ssh, seconds)
        question = (
            f"{FAULTS[fault]} This may disrupt applications. Run the drill on the cluster {name!r} for {seconds:g} s?"
        )
        confirm(question, yes=yes)
    else:
        try:
            hosts = LabHosts(cluster.load_running(name))
        except LabError as error:
            raise LabError(f"{error}; to run a drill on real machines, use --ssh") from None
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _interrupt_once)
    if fault in LAB_DRILLS:
        verdict = run_on_lab(fault, cluster.load_running(name), connect, image, timed())
    else:
        verdict = run(fault, hosts, connect, seconds, image, timed())
    if output in DATA_FORMATS:
        print_data(output, verdict.to_dict())
    else:
        rows = [(promise.title, "yes" if promise.kept else "NO", promise.words) for promise in verdict.promises]
        print_rows([("PROMISE", "KEPT", "DETAILS"), *rows])
    sys.exit(INTERRUPTED if verdict.interrupted else 0 if verdict.kept else 1)
