"""Applies the patch that an answer of `steer why` offers, for `steer why --fix` and the dashboard."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import click

from steersman.answers import Answer, Patch
from steersman.client import AsyncClient
from steersman.clock import Clock, SystemClock
from steersman.document import Document
from steersman.errors import ApiError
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

RESTART_NEEDED: Final = "Running pods keep the old value until you restart them:"
ATTEMPTS: Final = 10  # controllers may write the status between the read and the write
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

    async def apply(client: AsyncClient) -> None:
        transport = client.transport
        assert isinstance(transport, CommandTransport)

        undo: list[str] = []

        def deleted() -> None:
            undo.append(
                shell_command("steer wait {} --for delete --timeout 10m", _label(patch), namespace=target.namespace)
            )
            undo.append(shell_command("steer undo {}", transport.first_revision))
            transport.first_revision = 0  # start a second change, because undo cannot revert a replacement in one step
            click.echo(f"Waiting for {_label(patch)} to stop. If this fails, run: {undo[-1]}", err=True)

        print_warnings(await apply_fix(client, patch, deleted))
        click.echo(f"{_label(patch)} {'recreated' if patch.recreate else 'patched'}")
        if patch.next_steps:
            click.echo("\n  ".join([RESTART_NEEDED, *map(printable, patch.next_steps)]))
        click.echo(
            "To undo this change:\n  " + " && ".join([shell_command("steer undo {}", transport.first_revision), *undo])
        )

    session.run(apply)


async def outcome(
    client: AsyncClient, before: Answer, timeout: float, ask: Callable[[], Awaitable[Answer]] | None = None
) -> tuple[bool, Answer]:
    """Wait for the effect of an answer's patch. `ask` repeats the question, by default about the answer's object."""
    subject = before.object
    if before.patch and subject.kind in REPLACED_KINDS and before.patch.object.api_version in ("apps/v1", "batch/v1"):
        subject, ask = before.patch.object, None
    ask = ask or partial(client.why, f"{subject.api_version}/{subject.kind}", subject.name, subject.namespace)
    return await wait_for_repair(ask, before, timeout, SystemClock())


async def wait_for_repair(
    ask: Callable[[], Awaitable[Answer]], before: Answer, timeout: float, clock: Clock
) -> tuple[bool, Answer]:
    """Ask until the problem has been gone for `STABLE_S`. Return whether that happened in time, and the last answer."""
    failed_at = started = clock.monotonic()
    while True:
        answer = await ask()
        if answer.state != "fine" or (answer.cause and answer.cause == before.cause):  # a note is "fine" too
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


async def apply_fix(client: AsyncClient, patch: Patch, on_deleted: Callable[[], None] = lambda: None) -> list[str]:
    """Apply a patch unless its object has changed, and return the warnings. Raises ApiError, click.ClickException."""
    target, attempts_left = patch.object, ATTEMPTS
    kind = f"{target.api_version}/{target.kind}"
    while True:
        current: Document = await client.get(kind, target.name, target.namespace)
        metadata = current["metadata"]
        field, offered_version = (
            ("generation", patch.generation) if patch.generation else ("resourceVersion", target.resource_version)
        )
        if (metadata["uid"], metadata.get(field)) != (target.uid, offered_version):
            raise click.ClickException(f"{_label(patch)} has changed since this fix was offered: ask why again")
        try:
            if patch.recreate:
                return await _recreate(client, kind, patch, current, on_deleted)
            body = _repaired(current, patch) if patch.repairs else patch.body
            body = body | {"metadata": body.get("metadata", {}) | {"resourceVersion": metadata["resourceVersion"]}}
            request = client.patch_request(kind, target.name, body, target.namespace, format="strategic")
            return list((await client.transport.unary("Objects", "Patch", request)).warnings)
        except ApiError as error:
            attempts_left -= 1
            if error.reason != "Conflict" or not attempts_left:
                raise


def _repaired(current: Document, patch: Patch) -> Document:
    """Return the patch body with the repaired values of the `data` keys that `patch.repairs` names."""
    data = {}
    for key, name in patch.repairs.items():
        if name not in valuetraps.TRAPS or (value := valuetraps.repaired(current, key, valuetraps.TRAPS[name])) is None:
            raise click.ClickException(f"this version of steer cannot repair key {key}: use the cluster's version")
        data[key] = value
    return {"data": data}


async def _recreate(
    client: AsyncClient, kind: str, patch: Patch, current: Document, on_deleted: Callable[[], None]
) -> list[str]:
    """Replace an object. A dry run comes first, so that nothing is deleted if admission refuses the new object."""
    target = patch.object
    with ignoring("AlreadyExists"):
        await client.create(patch.body, namespace=target.namespace, dry_run=True)
    revision = int(current["metadata"]["resourceVersion"])
    result = await client.delete(kind, target.name, target.namespace, propagation="Background", revision=revision)
    on_deleted()
    timeout = current["spec"].get("terminationGracePeriodSeconds", 0) + DELETION_TIMEOUT_S
    try:
        await client.wait_for_deletion(kind, target.name, target.namespace, uid=target.uid, timeout=timeout)
    except TimeoutError:
        raise click.ClickException(f"{_label(patch)} is still terminating, and was not created again") from None
    await client.create(patch.body, namespace=target.namespace)
    return list(result.warnings)


def _label(patch: Patch) -> str:
    return label_of(patch.object.api_version, patch.object.kind, patch.object.name)
