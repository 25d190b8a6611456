"""`whatif`: run a command on a simulated copy of the cluster, and print the outcome.

The command's code is the same as without `whatif`, but its session's client is connected to a simulation. The
command's own output is suppressed, because nothing really happened.
"""

from __future__ import annotations

import io
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import redirect_stderr, redirect_stdout
from typing import Any, Final, TypeVar

import click
from google.protobuf.json_format import MessageToDict

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.simulation import Simulation, simulate
from steersman.v1 import simulation_pb2 as pb
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.output import DATA_FORMATS, aligned, format_option, print_data, print_line
from steersman_cli.framework.session import Session, label_of
from steersman_storage.errors import OperationError

R = TypeVar("R")
Thing = pb.Forecast.Thing
COMMANDS: Final = {
    "annotate": "objects.label",
    "apply": "objects.apply",
    "autoscale": "workloads.autoscale",
    "cordon": "admin.drain",
    "create": "objects.create",
    "delete": "objects.delete",
    "drain": "admin.drain",
    "expose": "workloads.expose",
    "kill-node": "insight.whatif",
    "label": "objects.label",
    "patch": "objects.patch",
    "replace": "objects.apply",
    "rollout": "workloads.rollout",
    "scale": "workloads.scale",
    "set": "objects.set",
    "taint": "admin.taint",
    "uncordon": "admin.drain",
}
VALUES_SHOWN: Final = 4  # changed fields of an object that are shown in one line
MAX_VALUE_LENGTH: Final = 60  # characters of a value


class SimulatedSession(Session):
    """A session on a copy of the cluster."""

    is_simulated = True
    forecast: pb.Forecast | None = None
    copy: Simulation

    def run(self, work: Callable[[AsyncClient], Awaitable[R]]) -> R:
        async def run_on_copy(client: AsyncClient) -> R:
            async with simulate(client) as self.copy:
                try:
                    return await work(self.copy.client)
                finally:
                    self.forecast = await self.copy.foretell()

        return super().run(run_on_copy)


class _Whatif(LazyGroup):
    """Runs a command, then prints the forecast."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Treat `-o` after the subcommand as whatif's option, because the subcommand's own output is suppressed."""
        output_args: list[str] = []
        rest: list[str] = []
        words = iter(args)
        for word in words:
            if word in ("-o", "--output"):
                output_args += [word, next(words, "")]
            elif word.startswith("--output="):
                output_args.append(word)
            elif word == "--":
                rest += [word, *words]
            else:
                rest.append(word)
        return super().parse_args(ctx, output_args + rest)

    def invoke(self, ctx: click.Context) -> int:
        output, problems = io.StringIO(), io.StringIO()
        failure: Exception | None = None
        code: Any = 0
        with redirect_stdout(output), redirect_stderr(problems):
            try:
                code = super().invoke(ctx)
            except (ApiError, click.ClickException, OperationError) as error:
                failure = error
            except click.exceptions.Exit as finished:  # --help
                code = finished.exit_code
        session = ctx.obj  # still an ordinary session if the subcommand is unknown
        forecast = session.forecast if isinstance(session, SimulatedSession) else None
        refused = forecast is not None and bool(forecast.refused)
        for line in problems.getvalue().splitlines():
            if not refused or line.startswith("Warning"):
                click.echo(line, err=True)
        if forecast is None or (failure is not None and not refused):
            if failure is not None:
                raise failure
            click.echo(output.getvalue().rstrip())  # the command did not contact the cluster
            return int(code or 0)
        if ctx.params["output"] in DATA_FORMATS:
            print_data(ctx.params["output"], MessageToDict(forecast, always_print_fields_with_no_presence=True))
        else:
            for line in lines_of(forecast, session.namespace):
                print_line(line)
        return 1 if failure is not None else int(code or 0)


@click.group(cls=_Whatif, modules=COMMANDS)
@format_option
@click.pass_context
def whatif(ctx: click.Context, output: str) -> None:  # noqa: ARG001 - read by `_Whatif`
    """Predict the effects of a command without changing the cluster.

    The command runs on a copy of the cluster, with the real admission checks, controllers and scheduler, until the
    copy stops changing. Only objects that you may read are shown.

    \b
    Examples:
      steer whatif drain node-1 --ignore-daemonsets
      steer whatif apply -f web.yaml
      steer whatif kill-node node-2
    """
    session: Session = ctx.obj
    ctx.obj = SimulatedSession(session.cluster, session.namespace, session.config, session.timeout, session.acting)


@click.command("kill-node")
@click.argument("names", nargs=-1, required=True, metavar="NODE…")
@click.pass_obj
def kill_node(session: SimulatedSession, names: tuple[str, ...]) -> None:
    """Simulate a power loss on nodes.

    \b
    Examples:
      steer whatif kill-node node-2
    """

    async def work(_client: AsyncClient) -> None:
        await session.copy.kill_nodes(*names)

    session.run(work)


def lines_of(forecast: pb.Forecast, namespace: str) -> Iterator[str]:
    """A forecast as lines of text. Pods of one workload are shown together."""
    rows = list(forecast_rows(forecast, namespace))
    yield from aligned(rows)
    if not rows:
        yield "Nothing would change."
    if forecast.hidden:
        yield f"{forecast.hidden} more objects would change, which you do not have permission to read."
    for assumption in forecast.assumptions:
        yield f"Assumed: {assumption}."
    yield (
        f"This is a forecast from revision {forecast.revision}, {forecast.seconds:.0f} s ahead. Nothing was changed."
    )


def forecast_rows(forecast: pb.Forecast, namespace: str, recreated: str = "") -> Iterator[list[str]]:
    """Each effect as three cells: what happens, to which objects, and the details.

    `recreated` names an object that the caller creates again if it removes it.
    """

    def name(thing: Thing) -> str:
        elsewhere = f" in {thing.namespace}" if thing.namespace and thing.namespace != namespace else ""
        return f"{label_of(thing.api_version, thing.kind, thing.name)}{elsewhere}"

    for thing in forecast.refused:
        yield ["refused", name(thing), thing.reason]
    for thing in forecast.changed:
        yield ["changed", name(thing), "; ".join(filter(None, (_fields(thing), thing.reason)))]
    for effect, things in (("created", forecast.made), ("removed", forecast.removed)):
        for thing in things:
            if not thing.workload:
                is_lost = effect == "removed" and thing.kind == "Pod" and name(thing) != recreated
                lost = "will not be replaced" if is_lost else ""
                yield [effect, name(thing), "; ".join(filter(None, (_nodes_text("on", [thing]), thing.reason, lost)))]
        for pods in _by_workload(things):
            yield [effect, _pods(pods, namespace), _with_reasons(_nodes_text("on", pods), pods)]
    moves = {(move.new.namespace, move.new.name): move.old for move in forecast.moved}
    for pods in _by_workload(move.new for move in forecast.moved):
        old = [moves[pod.namespace, pod.name] for pod in pods]
        nodes = f"{_nodes_text('on', old)} by new pods {_nodes_text('on', pods)}"
        yield ["replaced", _pods(pods, namespace), _with_reasons(nodes, old)]
    for effect, things in (("pending", forecast.pending), ("not ready", forecast.unready)):
        for thing in things:
            if not thing.workload:
                yield [effect, name(thing), thing.reason]
        for pods in _by_workload(things):
            for reason in dict.fromkeys(pod.reason for pod in pods):
                yield [effect, _pods([pod for pod in pods if pod.reason == reason], namespace), reason]
    for thing in forecast.endangered:
        yield ["at risk", name(thing), thing.reason]


def _with_reasons(details: str, pods: Iterable[Thing]) -> str:
    return "; ".join(filter(None, (details, *dict.fromkeys(pod.reason for pod in pods))))


def _by_workload(things: Iterable[Thing]) -> Iterable[list[Thing]]:
    """Group pods by their workload."""
    groups: dict[tuple[str, str], list[Thing]] = {}
    for thing in things:
        if thing.workload:
            groups.setdefault((thing.namespace, thing.workload), []).append(thing)
    return groups.values()


def _pods(pods: list[Thing], namespace: str) -> str:
    elsewhere = f" in {pods[0].namespace}" if pods[0].namespace != namespace else ""
    return f"{len(pods)} pod{'s' * (len(pods) > 1)} of {pods[0].workload}{elsewhere}"


def _nodes_text(preposition: str, pods: list[Thing]) -> str:
    """List the pods' nodes with their pod counts, such as `on node-1 (2), node-2`."""
    nodes: dict[str, int] = {}
    for pod in pods:
        if pod.node:
            nodes[pod.node] = nodes.get(pod.node, 0) + 1
    places = [f"{node} ({count})" if count > 1 else node for node, count in sorted(nodes.items())]
    return f"{preposition} {', '.join(places)}" if places else ""


def _fields(thing: Thing) -> str:
    changes = [
        f"{change.path}: {_short(change.before)} → {_short(change.after)}" for change in thing.changes[:VALUES_SHOWN]
    ]
    omitted = len(thing.changes) - len(changes)
    return ", ".join([*changes, *([f"and {omitted} more fields"] if omitted else [])])


def _short(value: str) -> str:
    return (value if len(value) <= MAX_VALUE_LENGTH else f"{value[:MAX_VALUE_LENGTH]}…") or "none"
