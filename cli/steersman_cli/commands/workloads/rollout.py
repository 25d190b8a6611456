"""`rollout`: show, pause, restart and undo the rollouts of workloads."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Final

import click

from steersman._client.rollouts import WORKLOADS, Workload, rollout_state
from steersman.client import AsyncClient
from steersman.clock import SystemClock, rfc3339
from steersman.errors import RolloutError
from steersman.types import Deployment
from steersman_cli.commands.objects.descriptions.workloads import template_text
from steersman_cli.commands.objects.selection import SELECTION_PARAMETERS, select_objects, selection_options
from steersman_cli.commands.objects.writes import run_all
from steersman_cli.commands.workloads.rollout_history import revisions, roll_back
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.options import option_group
from steersman_cli.framework.output import print_line, print_rows
from steersman_cli.framework.session import Session, Target
from steersman_cli.framework.units import optional_timeout

CHANGE_CAUSE: Final = "kubernetes.io/change-cause"
Step = Callable[[AsyncClient, Workload], Coroutine[Any, Any, None]]


@click.group(cls=LazyGroup)
def rollout() -> None:
    """Manage the rollout of Deployments, StatefulSets and DaemonSets.

    \b
    Examples:
      steer rollout status deploy/web
      steer rollout undo deploy/web
    """


def _command(name: str, *options: Any, refusal: str) -> Callable[[Callable[..., Step]], click.Command]:
    """Turn a function into a `rollout` subcommand. The function returns the step to run for each selected workload.

    A type without names selects all its workloads. `refusal` is the error for unsupported kinds, with the placeholders
    `{kind}` and `{name}`.
    """

    def decorate(make_step: Callable[..., Step]) -> click.Command:
        @option_group(*options)
        @click.argument("what", nargs=-1, metavar="TYPE [NAME…] | TYPE/NAME…")
        @selection_options
        @click.pass_obj
        def run(session: Session, /, what: tuple[str, ...], **parameters: Any) -> int:
            step = make_step(**{key: value for key, value in parameters.items() if key not in SELECTION_PARAMETERS})

            async def handle_object(client: AsyncClient, target: Target, namespace: str) -> None:
                info, (workload_name,) = target.info, target.names
                if info.kind not in WORKLOADS:
                    quoted_name = f'{info.plural} "{workload_name}"'
                    raise click.ClickException(refusal.format(kind=info.kind, name=quoted_name))
                await step(
                    client, await client.get(WORKLOADS[info.kind], workload_name, namespace, timeout=session.timeout)
                )

            async def work(client: AsyncClient) -> int:
                selected = await select_objects(session, client, what, parameters, unnamed=True)
                if not selected:
                    raise click.ClickException("no resources found")
                return await run_all(("", handle_object(client, *selection)) for selection in selected)

            return session.run(work)

        return rollout.command(name, help=make_step.__doc__)(run)

    return decorate


def _label(workload: Workload) -> str:
    return f"{workload.KIND.lower()}.apps/{workload.name}"


def _qualified_name(workload: Workload) -> str:
    return f'{workload.PLURAL}.apps "{workload.name}"'


@_command(
    "status",
    click.option(
        "-w", "--watch/--no-watch", default=True, show_default=True, help="Watch the rollout until it is done."
    ),
    optional_timeout,
    refusal="no status viewer has been implemented for {kind}",
)
def status(watch: bool, timeout: float) -> Step:
    """Show the status of a rollout.

    \b
    Examples:
      steer rollout status deploy/web --timeout 5m
    """

    async def follow(client: AsyncClient, workload: Workload) -> None:
        try:
            if watch:
                await client.wait_for_rollout(
                    type(workload), workload.name, workload.namespace, timeout=timeout or None, on_progress=print_line
                )
            else:
                print_line(rollout_state(workload)[0])
        except RolloutError as error:
            raise click.ClickException(str(error)) from None
        except TimeoutError:
            raise click.ClickException("timed out waiting for the condition") from None

    return follow


@_command(
    "history",
    click.option("--revision", default=0, help="Show the pod template of this revision."),
    refusal='no history viewer has been implemented for "{kind}"',
)
def history(revision: int) -> Step:
    """List the revisions of a workload.

    \b
    Examples:
      steer rollout history deploy/web
      steer rollout history deploy/web --revision 3
    """

    async def show(client: AsyncClient, workload: Workload) -> None:
        by_number = await revisions(client, workload)
        causes = {number: entry.annotations.get(CHANGE_CAUSE, "") for number, entry in by_number.items()}
        if not revision:
            click.echo(_label(workload))
            rows = [[str(number), cause or "<none>"] for number, cause in causes.items()]
            print_rows([["REVISION", "CHANGE-CAUSE"], *rows])
            click.echo()
            return
        if revision not in by_number:
            raise click.ClickException("unable to find the specified revision")
        click.echo(f"{_label(workload)} with revision #{revision}")
        annotations = {CHANGE_CAUSE: causes[revision]} if causes[revision] and isinstance(workload, Deployment) else {}
        click.echo(template_text(by_number[revision].template, annotations))

    return show


@_command(
    "undo",
    click.option("--to-revision", default=0, help="The revision to roll back to. 0 means the previous revision."),
    refusal='no rollbacker has been implemented for "{kind}"',
)
def undo(to_revision: int) -> Step:
    """Roll back to a previous revision.

    \b
    Examples:
      steer rollout undo deploy/web
      steer rollout undo deploy/web --to-revision 3
    """

    async def back(client: AsyncClient, workload: Workload) -> None:
        print_line(f"{_label(workload)} {await roll_back(client, workload, to_revision)}")

    return back


def _set_paused(*, paused: bool) -> Step:
    async def change(client: AsyncClient, workload: Workload) -> None:
        if not isinstance(workload, Deployment):
            raise click.ClickException(
                f"{_qualified_name(workload)} {'pausing' if paused else 'resuming'} is not supported"
            )
        if workload.spec.paused == paused:
            raise click.ClickException(f"{_qualified_name(workload)} is {'already' if paused else 'not'} paused")
        patch = {"spec": {"paused": paused or None}}
        await client.patch(Deployment, workload.name, patch, workload.namespace)
        print_line(f"{_label(workload)} {'paused' if paused else 'resumed'}")

    return change


@_command("pause", refusal="{name} pausing is not supported")
def pause() -> Step:
    """Pause a Deployment, so that changes to its template are not rolled out.

    \b
    Examples:
      steer rollout pause deploy/web
    """
    return _set_paused(paused=True)


@_command("resume", refusal="{name} resuming is not supported")
def resume() -> Step:
    """Resume a paused Deployment.

    \b
    Examples:
      steer rollout resume deploy/web
    """
    return _set_paused(paused=False)


@_command("restart", refusal="{name} restarting is not supported")
def restart() -> Step:
    """Restart a workload by replacing its pods according to its update strategy.

    \b
    Examples:
      steer rollout restart deploy/web
    """

    async def mark(client: AsyncClient, workload: Workload) -> None:
        await restart_workload(client, workload)
        print_line(f"{_label(workload)} restarted")

    return mark


async def restart_workload(client: AsyncClient, workload: Workload) -> None:
    """Change the pod template, so that all pods are replaced. Raises ApiError, click.ClickException."""
    if isinstance(workload, Deployment) and workload.spec.paused:
        raise click.ClickException(
            f"{_qualified_name(workload)} can't restart paused deployment (run rollout resume first)"
        )
    annotations = {"kubectl.kubernetes.io/restartedAt": rfc3339(SystemClock().now())}
    patch = {"spec": {"template": {"metadata": {"annotations": annotations}}}}
    await client.patch(type(workload), workload.name, patch, workload.namespace)
