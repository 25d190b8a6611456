"""`steer drill`."""

from __future__ import annotations

import shlex
import signal
import sys
from functools import partial
from types import FrameType

import click
from click.core import ParameterSource

from lab.cli.options import which_lab
from lab.output import Command, timed
from lab.topology import LabError
from steersman.cli.common.durations import DURATION
from steersman.cli.common.output import format_option, print_json, print_rows
from steersman.cli.common.session import Session

SHORTEST_S, LONGEST_S = 1, 3600
INTERRUPTED = 130
FAULTS = {
    "quorum-loss": "A majority of the members is killed.",
    "partition": "The leading member and a node are cut off from all other hosts; of a single member, a node alone.",
    "kill-node": "A node is killed, with all its pods.",
    "slow-disk": "Each sync of the leading member's disk takes half a second longer.",
    "full-disk": "The leading member's disk is full, for whatever else is on it too.",
    "clock-jump": "The leading member's clock jumps two hours ahead, and back.",
    "long-power-off": "All hosts lose power, and their certificates expire. Labs only; --for does not apply.",
    "full-node": "A pod fills a node's memory, which is limited meanwhile. Labs only; --for does not apply.",
    "lost-disk": "A node is restarted without the data of the drill's volume. Labs only; --for does not apply.",
}


class _Drill(Command):
    """Lists the faults in its help."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Faults"):
            formatter.write_dl(list(FAULTS.items()))
        super().format_options(ctx, formatter)


def _interrupt_once(_number: int, _frame: FrameType | None) -> None:
    """The first signal ends the fault; what undoes it is not interrupted by further ones."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    raise KeyboardInterrupt


def _words(_context: click.Context, _parameter: click.Parameter, command: str | None) -> list[str]:
    if command is not None and "{name}" not in command and "{address}" not in command:
        raise click.BadParameter("say where the host goes, by {name} or {address}: 'ssh admin@{address}'")
    try:
        return shlex.split(command or "")
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


@click.command(cls=_Drill)
@which_lab
@click.argument("fault", type=click.Choice(list(FAULTS)), metavar="FAULT")
@click.option("--for", "seconds", type=DURATION, default="30s", show_default=True, help="How long it lasts: 30s, 5m.")
@click.option(
    "--ssh",
    metavar="COMMAND",
    callback=_words,
    help="Drill the cluster in use, whose machines this command logs in to: 'ssh admin@{address}', 'vagrant ssh {name} --'.",
)
@click.option("--yes", is_flag=True, help="Do not ask before machines are drilled.")
@click.option("--image", default="busybox:1.36", show_default=True, help="The busybox of the drill's applications.")
@format_option
@click.pass_obj
def drill(
    session: Session, name: str, fault: str, seconds: float, ssh: list[str], yes: bool, image: str, output: str
) -> None:
    """Let something go wrong on a lab or on machines for a while, undo it, and say which promises held.

    Meanwhile a few applications of the drill's own run there, in a namespace that goes with them. Pods on a node that is killed
    are stopped, whoever they belong to. Ctrl-C ends the fault early. Exit code 1: a promise was broken.
    """
    from lab import cluster  # noqa: PLC0415 - keeps help quick
    from lab.drill import fullnode, lostdisk, poweroff  # noqa: PLC0415
    from lab.drill.hosts import Hosts, LabHosts  # noqa: PLC0415
    from lab.drill.machines import Machines  # noqa: PLC0415
    from lab.drill.run import run  # noqa: PLC0415
    from steersman import Client, config  # noqa: PLC0415

    if not SHORTEST_S <= seconds <= LONGEST_S:
        raise click.BadParameter(f"{seconds:g} s: a fault lasts from {SHORTEST_S} s to an hour", param_hint="--for")
    if click.get_current_context().get_parameter_source("name") is ParameterSource.DEFAULT:
        name = config.load(session.config, session.cluster).name if ssh else session.cluster or name
    connect = partial(Client.connect, name, path=session.config)
    hosts: Hosts
    if ssh and fault in (lostdisk.NAME, poweroff.NAME, fullnode.NAME):
        raise LabError(f"{fault} runs on labs only: leave out --ssh")
    if ssh:
        with connect() as client:
            hosts = Machines(name, client, ssh, seconds)
        question = f"{FAULTS[fault]} Applications may suffer. Do that to the cluster {name!r} for {seconds:g} s?"
        if not (yes or (sys.stdin.isatty() and click.confirm(question, err=True))):
            raise LabError(f"nothing was done to {name!r}: agree in a terminal, or by --yes")
    else:
        try:
            hosts = LabHosts(cluster.load_running(name))
        except LabError as error:
            raise LabError(f"{error}; for machines, say by --ssh how to log in") from None
        cluster.check_root()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _interrupt_once)
    if fault == lostdisk.NAME:
        found = lostdisk.run(cluster.load_running(name), session.config, image, timed())
    elif fault == poweroff.NAME:
        found = poweroff.run(cluster.load_running(name), session.config, image, timed())
    elif fault == fullnode.NAME:
        found = fullnode.run(cluster.load_running(name), session.config, image, timed())
    else:
        found = run(fault, hosts, connect, seconds, image, timed())
    if output == "json":
        print_json(found.to_dict())
    else:
        rows = [(one.promise, "yes" if one.kept else "NO", one.words) for one in found.promises]
        print_rows([("PROMISE", "KEPT", "FIGURES"), *rows])
    sys.exit(INTERRUPTED if found.interrupted else 0 if found.kept else 1)
