"""`undo`: revert a change in all the objects that it wrote."""

from __future__ import annotations

import asyncio
import copy
import hashlib
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import click

from steersman import config as configuration
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.types.core import ObjectReference
from steersman.types.storage import PersistentVolumeClaim
from steersman.undoing import CONFIRM_ALL, Undoing
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.insight.changes import change_named
from steersman_cli.commands.workloads import changed_tags
from steersman_cli.framework.confirmation import ask, has_terminal, yes_option
from steersman_cli.framework.options import dry_run_flag
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line, print_warnings
from steersman_cli.framework.session import Session, label_of
from steersman_common.text.shell import shell_command
from steersman_common.text.terminal import printable
from steersman_storage.errors import OperationError
from steersman_storage.volumes.datacheck import await_confirmation

TIMEOUT_S: Final = 90.0
POLL_S: Final = 0.2
ACTION_TEXTS: Final = {
    "change": "reverted",
    "create": "recreated",
    "delete": "deleted",
    "none": "unchanged",
}


@click.command()
@click.argument("what", nargs=-1, metavar="REVISION | TYPE NAME | TYPE/NAME")
@dry_run_flag("Show what would be reverted without changing anything.")
@yes_option("Do not ask before deleting data, or objects that the change did not create.")
@click.option("--partial", is_flag=True, help="Skip the objects that cannot be reverted, and revert the others.")
@format_option
@click.pass_obj
def undo(session: Session, what: tuple[str, ...], dry_run: bool, yes: bool, partial: bool, output: str) -> int:
    """Revert a change.

    A change is everything that one command wrote. Specify its revision from `steer history`, or an object to select
    the last change that wrote it. The whole change is reverted: if the object came in an apply, so are all other
    objects of that apply.

    The undo is simulated first. Nothing is reverted if a write would fail, or if the same fields have been changed
    since. If the undo would delete data, or objects that the change did not create, it lists them and asks.

    A deleted claim gets its data back from the trash. Repeating an interrupted undo finishes it. A finished undo can
    itself be undone.

    \b
    Examples:
      steer undo deploy/web
      steer undo 812 --dry-run
    """
    session = with_time_to_simulate(session)
    request = _Request(session, what, partial)
    confirmation = CONFIRM_ALL if yes else ""
    if dry_run:
        return _preview(request, confirmation, output)
    return _perform(request, confirmation, output)


@dataclass(frozen=True, slots=True)
class _Request:
    """What the command line asks to undo."""

    session: Session
    what: tuple[str, ...]
    partial: bool

    def send(self, confirmation: str, marker: _Marker | None, revision: int = 0) -> Undoing:
        """Undo the change, or only simulate that if there is no `marker`. A `revision` takes the place of `what`."""

        async def work(client: AsyncClient) -> Undoing:
            change = (
                pb.ChangeName(revision=revision) if revision else await change_named(self.session, client, self.what)
            )
            started_at = 0
            if marker and not self.what[0].isdecimal():  # a revision names the same change when it is repeated
                started_at = marker.started_at((await client.moment()).revision)
            return await client.undo(
                change,
                dry_run=marker is None,
                timeout=self.session.timeout,
                confirm=confirmation,
                partial=self.partial,
                started_at=started_at,
            )

        try:
            return self.session.run(work)
        except ApiError as error:
            if marker and error.reason in ("NotFound", "Forbidden", "BadRequest"):  # nothing was written
                marker.remove()
            raise


class _Marker:
    """A file by which a repeated command recognizes an interrupted undo.

    It exists from the start of the command until its result has been printed. Without it, repeating the command after
    a lost reply would undo the undo.
    """

    def __init__(self, session: Session, what: tuple[str, ...]) -> None:
        cluster = configuration.load(session.config, session.cluster)
        command = repr((cluster.name, cluster.members, session.namespace, what))
        digest = hashlib.sha256(command.encode()).hexdigest()[:16]
        self._path = configuration.default_path().with_name(f"undo-{digest}")

    def started_at(self, current_revision: int) -> int:
        """Return the cluster's revision before the command's first attempt. The first attempt records it."""
        with suppress(OSError, ValueError):
            return int(self._path.read_text())
        with suppress(OSError):  # a read-only home directory must not prevent an undo
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._path.write_text(str(current_revision))
        return current_revision

    def remove(self) -> None:
        with suppress(OSError):
            self._path.unlink()


def _preview(request: _Request, confirmation: str, output: str) -> int:
    """Print what the undo would do, and return the exit code."""
    result = request.send(confirmation, marker=None)
    if output in DATA_FORMATS:
        print_data(output, result.to_dict())
    else:
        _print_steps(result, " (dry run)", refused=_has_conflicts(result) and not request.partial)
        _print_losses(result, "would delete")
    _warn_of_changed_tags(request.session, result)
    if result.done or not any(step.conflicts or step.error for step in result.steps):
        return 0
    click.echo(f"error: change {result.revision} cannot be undone completely", err=True)
    return 1


def _perform(request: _Request, confirmation: str, output: str) -> int:
    """Undo the change, asking whenever the server wants a confirmation, and return the exit code."""
    marker = _Marker(request.session, request.what)
    result = request.send(confirmation, marker)
    while result.confirmation:
        marker.remove()  # nothing has been written yet
        if not _user_accepts_losses(result):
            break
        result = request.send(result.confirmation, marker, result.revision)
    if result.done:
        request.session.run(lambda client: _wait_for_data(client, result))
    if output in DATA_FORMATS:
        print_data(output, result.to_dict())
    elif not result.confirmation:
        _print_outcome(result, was_asked=confirmation != CONFIRM_ALL)
    marker.remove()
    if result.undone_by:
        _warn_of_changed_tags(request.session, result)
    if result.done:
        return 0
    click.echo(f"error: change {result.revision} {_failure(result)}", err=True)
    return 1


def _warn_of_changed_tags(session: Session, result: Undoing) -> None:
    print_warnings(session.run(lambda client: changed_tags.after_undo(session, client, result)))


def _user_accepts_losses(result: Undoing) -> bool:
    for step in result.steps:
        print_line(f"{_label(step.object)} would be {ACTION_TEXTS[step.action]}", err=True)
        print_warnings(step.warnings)
    _print_losses(result, "would delete")
    return has_terminal() and ask("Undo the change?")


def _print_outcome(result: Undoing, *, was_asked: bool) -> None:
    _print_steps(result, "", refused=_has_conflicts(result) and not result.undone_by)
    if not was_asked or result.forecast_error:
        _print_losses(result, "deletes")
    if result.done and result.undone_by:
        click.echo(f"change {result.revision} was undone. To redo it, run: steer undo {result.undone_by}")
    elif result.done:
        click.echo("nothing to undo: the objects are as before, or their controller recreates them")


async def _wait_for_data(client: AsyncClient, result: Undoing) -> None:
    """Wait until the recreated claims are bound to their former volumes, and their nodes have found the data."""
    for about in (step.object for step in result.steps if step.action == "create"):
        if about.kind != PersistentVolumeClaim.KIND:
            continue
        try:
            async with asyncio.timeout(TIMEOUT_S):  # polls, because an undo needs no permission to watch
                while True:
                    claim = await client.get(PersistentVolumeClaim, about.name, about.namespace)
                    if claim.status.phase == "Bound" or not claim.spec.volume_name or not await client.pause(POLL_S):
                        break
        except TimeoutError:
            why = shell_command("steer why pvc/{}", about.name, namespace=about.namespace)
            raise click.ClickException(
                f"change {result.revision} was undone, but the claim {about.name} does not have its data: run `{why}`"
            ) from None
        try:
            await await_confirmation(client, about.namespace, about.name)
        except OperationError as error:
            raise click.ClickException(f"change {result.revision} was undone: {error.message}") from None


def with_time_to_simulate(session: Session) -> Session:
    """A session with a longer default timeout."""
    session = copy.copy(session)
    if session.timeout == DEFAULT_TIMEOUT_S:
        session.timeout = TIMEOUT_S
    return session


def _has_conflicts(result: Undoing) -> bool:
    return any(step.conflicts for step in result.steps)


def _failure(result: Undoing) -> str:
    if result.confirmation:
        return f"was not undone. To confirm it, run: steer undo {result.revision} --yes"
    if result.undone_by:
        return (
            f"was only partly undone. `steer undo {result.revision}` tries the rest again, and "
            f"`steer undo {result.undone_by}` reverts this undo"
        )
    if not _has_conflicts(result):
        return "was not undone"
    has_others = any(step.action != "none" and not step.conflicts for step in result.steps)
    return "was not undone because of these conflicts" + (". --partial reverts the other objects" if has_others else "")


def _label(about: ObjectReference) -> str:
    return label_of(about.api_version, about.kind, about.name)


def _print_steps(result: Undoing, suffix: str, *, refused: bool) -> None:
    for step in result.steps:
        problems = list(filter(None, (*step.conflicts, step.error)))
        for problem in problems:
            click.secho(printable(f"{_label(step.object)}: {problem}"), fg="red")
        if not problems and not refused:
            fields = f": {', '.join(step.fields)}" if step.fields else ""
            print_line(f"{_label(step.object)} {ACTION_TEXTS[step.action]}{fields}{suffix}")
            print_warnings(step.warnings)


def _print_losses(result: Undoing, verb: str) -> None:
    if result.losses or result.hidden_losses:
        click.echo(f"Undoing change {result.revision} {verb}:", err=True)
    for loss in result.losses:
        place = f" in {loss.object.namespace}" if loss.object.namespace else ""
        click.echo(printable(f"  {_label(loss.object)}{place}: {loss.reason}"), err=True)
    if result.hidden_losses:
        click.echo(f"  objects that you are not allowed to read: {result.hidden_losses}", err=True)
    if result.forecast_error:
        print_warnings([f"cannot predict the effects of the undo: {result.forecast_error}"])
