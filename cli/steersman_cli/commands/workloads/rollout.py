"""`rollout`: show, pause, restart and undo the rollouts of workloads."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final, NamedTuple

import click

from steersman._client.rollouts import WORKLOADS, Workload, rollout_state
from steersman.client import AsyncClient
from steersman.clock import SystemClock, rfc3339
from steersman.document import Document
from steersman.errors import RolloutError
from steersman.types import Deployment
from steersman_cli.commands.objects.descriptions.workloads import template_text
from steersman_cli.commands.objects.selection import SELECTION_PARAMETERS, select_objects, selection_options
from steersman_cli.commands.objects.writes import WriteOptions, run_all, write_options
from steersman_cli.commands.workloads.rollout_history import Rollback
from steersman_cli.formats.documents import managed_fields_option, output_option
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.options import option_group
from steersman_cli.framework.output import print_line, print_rows, print_warnings
from steersman_cli.framework.session import Session, Target
from steersman_cli.framework.units import optional_timeout
from steersman_cli.revisions import current_revision, revisions
from steersman_common.wellknown import RESTARTED_AT
from steersman_storage.errors import OperationError
from steersman_storage.updates import Change, Update

CHANGE_CAUSE: Final = "kubernetes.io/change-cause"
rollout_write_options = write_options("steer-rollout")


class _Selected(NamedTuple):
    """One workload that the command line selects."""

    session: Session
    client: AsyncClient
    target: Target
    namespace: str

    async def read(self) -> Workload:
        kind = WORKLOADS[self.target.info.kind]
        return await self.client.get(kind, self.target.names[0], self.namespace, timeout=self.session.timeout)

    async def update(self, write_flags: WriteOptions, change: Change) -> Update:
        return await write_flags.update(self.session, self.client, self.target, self.namespace, change)


Step = Callable[[_Selected], Coroutine[Any, Any, None]]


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
                await step(_Selected(session, client, target, namespace))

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


def _qualified_name(document: Document) -> str:
    return f'{document["kind"].lower()}s.apps "{document["metadata"]["name"]}"'


@_command(
    "status",
    click.option(
        "-w", "--watch/--no-watch", default=True, show_default=True, help="Watch the rollout until it is done."
    ),
    optional_timeout,
    click.option(
        "--revision", default=0, help="Fail if the Deployment has another revision. 0 follows the latest one."
    ),
    refusal="no status viewer has been implemented for {kind}",
)
def status(watch: bool, timeout: float, revision: int) -> Step:
    """Show the status of a rollout.

    \b
    Examples:
      steer rollout status deploy/web --timeout 5m
    """

    async def check_revision(selected: _Selected) -> None:
        if revision and isinstance(workload := await selected.read(), Deployment):
            running = current_revision(workload, {})
            if running != revision:
                raise click.ClickException(
                    f"desired revision ({revision}) is different from the running revision ({running})"
                )

    async def follow(selected: _Selected) -> None:
        client = selected.client
        workload = await selected.read()
        await check_revision(selected)
        try:
            if watch:
                await client.wait_for_rollout(
                    type(workload), workload.name, workload.namespace, timeout=timeout or None, on_progress=print_line
                )
                await check_revision(selected)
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
    output_option(),
    managed_fields_option,
    refusal='no history viewer has been implemented for "{kind}"',
)
def history(revision: int, output: str | None, show_managed_fields: bool) -> Step:
    """List the revisions of a workload.

    \b
    Examples:
      steer rollout history deploy/web
      steer rollout history deploy/web --revision 3
    """

    async def show(selected: _Selected) -> None:
        workload = await selected.read()
        by_number = await revisions(selected.client, workload)
        if revision and revision not in by_number:
            raise click.ClickException("unable to find the specified revision")
        if output:
            flags = WriteOptions(output=output, managed=show_managed_fields)
            for number in [revision] if revision else by_number:
                flags.print_result(by_number[number].source, "")
            return
        causes = {number: entry.annotations.get(CHANGE_CAUSE, "") for number, entry in by_number.items()}
        if not revision:
            click.echo(_label(workload))
            rows = [[str(number), cause or "<none>"] for number, cause in causes.items()]
            print_rows([["REVISION", "CHANGE-CAUSE"], *rows])
            click.echo()
            return
        click.echo(f"{_label(workload)} with revision #{revision}")
        annotations = {CHANGE_CAUSE: causes[revision]} if causes[revision] and isinstance(workload, Deployment) else {}
        click.echo(template_text(by_number[revision].template, annotations))

    return show


@_command(
    "undo",
    click.option("--to-revision", default=0, help="The revision to roll back to. 0 means the previous revision."),
    rollout_write_options,
    refusal='no rollbacker has been implemented for "{kind}"',
)
def undo(to_revision: int, write_flags: WriteOptions) -> Step:
    """Roll back to a previous revision.

    \b
    Examples:
      steer rollout undo deploy/web
      steer rollout undo deploy/web --to-revision 3
    """
    from steersman_cli.commands.workloads import changed_tags  # noqa: PLC0415 - loads the registry's client

    async def back(selected: _Selected) -> None:
        session, client = selected.session, selected.client
        rollback = Rollback(client, to_revision, session)
        try:
            update = await selected.update(write_flags, rollback.change)
        except (click.ClickException, OperationError):
            if rollback.revision is None:
                workload = await client.get(selected.target.key, selected.target.names[0], selected.namespace)
                print_warnings(await changed_tags.after_failed_rollback(session, client, workload))
            raise
        outcome = rollback.outcome
        if write_flags.dry_run == "client" and update.patch:
            outcome = template_text(update.after["spec"]["template"], {})
        write_flags.print_result(update.after, outcome)
        if rollback.revision is not None:
            print_warnings(await changed_tags.since(session, update.after, rollback.revision.created))

    return back


def _changing(write_flags: WriteOptions, change: Change, outcome: str) -> Step:
    async def step(selected: _Selected) -> None:
        write_flags.print_result((await selected.update(write_flags, change)).after, outcome)

    return step


def _set_paused(document: Document, *, paused: bool) -> None:
    if document["kind"] != "Deployment":
        raise click.ClickException(
            f"{_qualified_name(document)} {'pausing' if paused else 'resuming'} is not supported"
        )
    if bool(document["spec"].pop("paused", False)) == paused:
        raise click.ClickException(f"{_qualified_name(document)} is {'already' if paused else 'not'} paused")
    if paused:
        document["spec"]["paused"] = True


@_command("pause", rollout_write_options, refusal="{name} pausing is not supported")
def pause(write_flags: WriteOptions) -> Step:
    """Pause a Deployment, so that changes to its template are not rolled out.

    \b
    Examples:
      steer rollout pause deploy/web
    """
    return _changing(write_flags, partial(_set_paused, paused=True), "paused")


@_command("resume", rollout_write_options, refusal="{name} resuming is not supported")
def resume(write_flags: WriteOptions) -> Step:
    """Resume a paused Deployment.

    \b
    Examples:
      steer rollout resume deploy/web
    """
    return _changing(write_flags, partial(_set_paused, paused=False), "resumed")


@_command("restart", rollout_write_options, refusal="{name} restarting is not supported")
def restart(write_flags: WriteOptions) -> Step:
    """Restart a workload by replacing its pods according to its update strategy.

    \b
    Examples:
      steer rollout restart deploy/web
    """
    return _changing(write_flags, mark_restarted, "restarted")


def mark_restarted(document: Document) -> None:
    """Change a workload's pod template, so that all pods are replaced. Raises click.ClickException."""
    if document["spec"].get("paused"):
        raise click.ClickException(
            f"{_qualified_name(document)} can't restart paused deployment (run rollout resume first)"
        )
    annotations = document["spec"]["template"].setdefault("metadata", {}).setdefault("annotations", {})
    annotations[RESTARTED_AT] = rfc3339(SystemClock().now())
