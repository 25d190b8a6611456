"""Applies the patch that an answer of `steer why` offers, for `steer why --fix` and the dashboard."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import click

from steersman._client.conflicts import retry_on_conflict
from steersman.answers import Answer, Patch
from steersman.client import AsyncClient
from steersman.clock import Clock, SystemClock
from steersman.document import Document
from steersman.simulation import simulate
from steersman_cli.commands.insight.whatif import forecast_rows
from steersman_cli.framework.confirmation import confirm
from steersman_cli.framework.onechange import CommandTransport
from steersman_cli.framework.output import aligned, print_line, print_warnings
from steersman_cli.framework.session import Session, label_of
from steersman_common import valuetraps
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command
from steersman_common.text.terminal import printable
from steersman_storage.updates import update_object

RESTART_NEEDED: Final = "Running pods keep the old value until you restart them:"
DELETION_TIMEOUT_S: Final = 120.0  # after the pod's grace period
REPLACED_KINDS: Final = ("Pod", "ReplicaSet", "Job")  # a fix to their workload creates new ones
POLL_S: Final = 2.0
STABLE_S: Final = 6.0  # a container without probes is ready for a moment, even if it then crashes


def confirm_and_apply(session: Session, patch: Patch, *, yes: bool) -> None:
    """Show a patch and its forecast, ask, and apply it. Raises ApiError, click.ClickException."""
    target = patch.object
    click.secho(f"\nChange to {_label(patch)}{f' in {target.namespace}' if target.namespace else ''}:", bold=True)
    for line in patch.changes:
        print_line(f"  {printable(line)}")
    if patch.recreate and target.kind == "PersistentVolumeClaim":
        click.echo("  The claim is deleted and created again. It has no volume yet, so no data is lost.")
    elif patch.recreate:
        click.echo(
            f"  The {target.kind} is deleted, and runs again from the start. "
            "Its logs and the files in its containers and emptyDir volumes are lost."
        )
    click.secho("Forecast:", bold=True)
    for line in session.run(lambda client: _forecast(client, patch)):
        print_line(f"  {line}")
    confirm("Apply this fix?", yes=yes)
    session.run(lambda client: _apply_and_report(client, patch))


async def _apply_and_report(client: AsyncClient, patch: Patch) -> None:
    """Apply a patch, and print the commands that undo it, unless they would delete a claim.

    A deletion and the creation after it are recorded as two changes, because undo cannot revert both in one step.
    """
    transport = client.transport
    assert isinstance(transport, CommandTransport)
    label = _label(patch)
    if patch.recreate:
        old, warnings = await _delete_original(client, patch)
        undo_deletion = shell_command("steer undo {}", transport.end_change())
        click.echo(f"Waiting for {label} to stop. If this fails, run: {undo_deletion}", err=True)
        await _create_replacement(client, patch, old)
        cost = f"deletes the new {label}, and recreates the old one"
        undo_commands = [
            shell_command("steer undo {}", transport.end_change()),
            shell_command("steer wait {} --for delete --timeout 10m", label, namespace=patch.object.namespace),
            undo_deletion,
        ]
    else:
        warnings = await _patch_in_place(client, patch)
        cost = f"reverts {label}"
        undo_commands = [shell_command("steer undo {}", transport.end_change())]
    print_warnings(warnings)
    click.echo(f"{label} {'recreated' if patch.recreate else 'patched'}")
    if patch.next_steps:
        click.echo("\n  ".join([RESTART_NEEDED, *map(printable, patch.next_steps)]))
    if not (patch.recreate and patch.object.kind == "PersistentVolumeClaim"):
        click.echo(f"An undo {cost}. To undo this change:\n  " + " && ".join(undo_commands))


async def outcome(
    client: AsyncClient, before: Answer, timeout: float, ask: Callable[[], Awaitable[Answer]] | None = None
) -> tuple[bool, Answer]:
    """Wait for the effect of an answer's patch. `ask` repeats the question, by default about the answer's object."""
    subject = before.object
    if before.patch and subject.kind in REPLACED_KINDS and before.patch.object.api_version in ("apps/v1", "batch/v1"):
        subject, ask = before.patch.object, None
    ask = ask or partial(client.why, f"{subject.api_version}/{subject.kind}", subject.name, subject.namespace)
    return await wait_for_repair(ask, before, timeout, SystemClock())


def is_harmless(answer: Answer) -> bool:
    """Whether no harm is known. Some objects stay unknown, whatever is repaired."""
    return answer.state == "fine" or answer.reason in ("NotUnderstood", "Unused")


async def wait_for_repair(
    ask: Callable[[], Awaitable[Answer]], before: Answer, timeout: float, clock: Clock
) -> tuple[bool, Answer]:
    """Ask until the problem has been gone for `STABLE_S`. Return whether that happened in time, and the last answer."""
    failed_at = started = clock.monotonic()
    while True:
        answer = await ask()
        if not is_harmless(answer) or (answer.cause and answer.cause == before.cause):  # a note is "fine" too
            failed_at = clock.monotonic()
            if failed_at - started >= timeout:
                return False, answer
        elif clock.monotonic() - failed_at >= STABLE_S:
            return True, answer
        await asyncio.sleep(POLL_S)


async def _forecast(client: AsyncClient, patch: Patch) -> list[str]:
    async with simulate(client) as copy:
        await apply_fix(copy.client, patch)
        forecast = await copy.foretell()
    all_rows = forecast_rows(forecast, patch.object.namespace, recreated=_label(patch))
    rows = [row for row in all_rows if row[:2] != ["changed", _label(patch)]]
    hidden = [f"{forecast.hidden} more objects would change, which you may not read."] if forecast.hidden else []
    effects = [*aligned(rows), *hidden] or ["No pods are started or stopped."]
    return [*effects, *(f"Assumed: {assumption}." for assumption in forecast.assumptions)]


async def apply_fix(client: AsyncClient, patch: Patch) -> list[str]:
    """Apply a patch unless its object has changed, and return the warnings. Raises ApiError, click.ClickException."""
    if not patch.recreate:
        return await _patch_in_place(client, patch)
    old, warnings = await _delete_original(client, patch)
    await _create_replacement(client, patch, old)
    return warnings


def _check_unchanged(current: Document, patch: Patch) -> None:
    """Refuse an object that has changed since the patch was made. If it has a generation, its status may change."""
    metadata = current["metadata"]
    if patch.generation:
        is_same_version = metadata.get("generation") == patch.generation
    else:
        is_same_version = metadata["resourceVersion"] == patch.object.resource_version
    if metadata["uid"] != patch.object.uid or not is_same_version:
        raise click.ClickException(f"{_label(patch)} has changed since this fix was offered: ask why again")


async def _patch_in_place(client: AsyncClient, patch: Patch) -> list[str]:
    def strategic_patch(current: Document) -> Document:
        _check_unchanged(current, patch)
        return _repaired(current, patch) if patch.repairs else patch.body

    update = await update_object(client, _kind(patch), patch.object.name, patch.object.namespace, strategic_patch)
    return list(update.warnings)


def _repaired(current: Document, patch: Patch) -> Document:
    """Return the patch body with the repaired values of the `data` keys that `patch.repairs` names."""
    data = {}
    for key, name in patch.repairs.items():
        if name not in valuetraps.TRAPS or (value := valuetraps.repaired(current, key, valuetraps.TRAPS[name])) is None:
            raise click.ClickException(f"this version of steer cannot repair key {key}: use the cluster's version")
        data[key] = value
    return {"data": data}


async def _delete_original(client: AsyncClient, patch: Patch) -> tuple[Document, list[str]]:
    """Return the deleted object and the warnings. Nothing is deleted if admission refuses the replacement."""
    target = patch.object

    async def attempt() -> tuple[Document, list[str]]:
        current: Document = await client.get(_kind(patch), target.name, target.namespace)
        _check_unchanged(current, patch)
        with ignoring("AlreadyExists"):
            await client.create(patch.body, namespace=target.namespace, dry_run=True)
        revision = int(current["metadata"]["resourceVersion"])
        result = await client.delete(
            _kind(patch), target.name, target.namespace, propagation="Background", revision=revision
        )
        return current, list(result.warnings)

    return await retry_on_conflict(attempt)


async def _create_replacement(client: AsyncClient, patch: Patch, old: Document) -> None:
    target = patch.object
    timeout = old["spec"].get("terminationGracePeriodSeconds", 0) + DELETION_TIMEOUT_S
    try:
        await client.wait_for_deletion(_kind(patch), target.name, target.namespace, uid=target.uid, timeout=timeout)
    except TimeoutError:
        raise click.ClickException(f"{_label(patch)} is still terminating, and was not created again") from None
    await client.create(patch.body, namespace=target.namespace)


def _kind(patch: Patch) -> str:
    return f"{patch.object.api_version}/{patch.object.kind}"


def _label(patch: Patch) -> str:
    return label_of(patch.object.api_version, patch.object.kind, patch.object.name)
