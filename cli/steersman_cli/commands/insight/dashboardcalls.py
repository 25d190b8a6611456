"""The requests that `steer ui` answers itself, because the REST API has no equivalent.

    POST /ui/local/forecast   what an action would do
    POST /ui/local/perform    carry out an action, unless its forecast has changed: see `dashboardconfirmation`
    POST /ui/local/outcome    whether the fix of an answer has removed its problem
    POST /ui/local/undo       revert a change, or plan that
    POST /ui/local/list       images, users, backups or volumes, as `steer … list -o json` prints them
    POST /ui/local/command    start a command of `dashboardcommands`, or only show its command line
    POST /ui/local/output     the output of a started command, which this call can also interrupt

All of them use the credentials of the user who started `steer ui`, so the cluster authorizes and audits them as usual.
"""

from __future__ import annotations

import asyncio
import itertools
from typing import Any, Final, Literal, NamedTuple

import click
import msgspec

from steersman.answers import Answer
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.simulation import simulate
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.insight.dashboardactions import Action
from steersman_cli.commands.insight.dashboardcommands import Run, arguments_of, command_line, start_steer
from steersman_cli.commands.insight.dashboardconfirmation import Guard, Versions, basis_of, basis_of_undo
from steersman_cli.commands.insight.fix import outcome
from steersman_cli.commands.insight.undo import with_time_to_simulate
from steersman_cli.commands.insight.whatif import forecast_rows
from steersman_cli.framework.errors import message_of
from steersman_cli.framework.merging import EditConflictError
from steersman_cli.framework.onechange import CommandTransport
from steersman_cli.framework.session import Session
from steersman_common.text.shell import shell_command
from steersman_storage.errors import OperationError

LIST_TIMEOUT_S: Final = 60.0  # a backup repository can be slow
MAX_RUNS: Final = 8  # commands that are running, or whose output is kept


class _Undo(msgspec.Struct, frozen=True, rename="camel"):
    revision: int
    dry_run: bool
    confirm: str = ""


class _Confirmation(msgspec.Struct, frozen=True):
    """What a confirmation has besides the parameters. `basis` is None if the user has confirmed without a forecast."""

    basis: str | None = None


class _Simulated(NamedTuple):
    """An action's forecast for the dashboard, and the state that the simulation began with."""

    forecast: Document
    versions: Versions
    revision: int


class _Listing(msgspec.Struct, frozen=True):
    what: Literal["image", "user", "backup", "volume"]
    namespace: str = ""


class _Command(msgspec.Struct, frozen=True, rename="camel"):
    command: str
    parameters: dict[str, str]
    dry_run: bool


class _Output(msgspec.Struct, frozen=True):
    run: int
    interrupt: bool = False


class DashboardCalls:
    """Answers the dashboard's calls for one user."""

    def __init__(self, session: Session, *, read_only: bool) -> None:
        self.read_only = read_only
        self._session = session
        self._simulating = asyncio.Lock()  # a member runs one simulation for each user
        self._runs: dict[int, Run] = {}
        self._run_numbers = itertools.count(1)

    async def answer(self, name: str, body: bytes) -> Any:
        """The JSON answer of a call. Raises ApiError, ConfigError."""
        try:
            if name == "list":
                return await self._list(msgspec.json.decode(body, type=_Listing))
            if self.read_only:
                raise ApiError("Forbidden", "the dashboard is read-only: start `steer ui` without --read-only")
            if name == "forecast":
                return (await self._simulate(msgspec.json.decode(body, type=Action))).forecast
            if name == "perform":
                return await self._perform(msgspec.json.decode(body, type=Action), _confirmation(body))
            if name == "outcome":
                return await self._outcome(msgspec.json.decode(body, type=Answer))
            if name == "undo":
                return await self._undo(msgspec.json.decode(body, type=_Undo), _confirmation(body))
            if name == "command":
                return await self._command(msgspec.json.decode(body, type=_Command))
            if name == "output":
                return await self._output(msgspec.json.decode(body, type=_Output))
        except msgspec.DecodeError as error:
            raise ApiError("BadRequest", f"invalid request: {error}") from None
        raise ApiError("NotFound", f"this version of steer has no call {name!r}: upgrade steer")

    async def stop(self) -> None:
        """Interrupt the running commands, and print what they say about the state that they leave."""
        for run in self._runs.values():
            if not run.has_exited:
                click.echo("Interrupting a command that the dashboard started:", err=True)
                click.echo(await run.stop(), err=True)

    async def _command(self, request: _Command) -> Document:
        arguments = arguments_of(request.command, request.parameters)
        if request.dry_run:
            return {"commandLine": command_line(arguments)}
        if len(self._runs) >= MAX_RUNS:
            oldest = next((number for number, run in self._runs.items() if run.has_exited), None)
            if oldest is None:
                raise ApiError("TooManyRequests", f"{MAX_RUNS} commands are running: wait until one has finished")
            del self._runs[oldest]
        number = next(self._run_numbers)
        self._runs[number] = Run(await start_steer(self._session, arguments))
        return {"run": number}

    async def _output(self, request: _Output) -> Document:
        if (run := self._runs.get(request.run)) is None:
            raise ApiError("NotFound", "the command has finished, and its output is no longer available")
        if request.interrupt:
            run.interrupt()
        return await run.state()

    async def _simulate(self, action: Action) -> _Simulated:
        async with self._simulating, self._session.connect() as client, simulate(client) as copy:
            guard = Guard(copy.client)
            outcome = await _attempt(action, self._session, guard.client())
            forecast = await copy.foretell()
        shown = outcome | {
            "effects": list(forecast_rows(forecast, action.namespace, action.recreated)),
            "fields": [
                [{"path": change.path, "before": change.before, "after": change.after} for change in thing.changes]
                for thing in forecast.changed
            ],
            "hidden": forecast.hidden,
            "assumptions": list(forecast.assumptions),
            "basis": basis_of(forecast, guard.versions, outcome["error"]),
        }
        return _Simulated(shown, guard.versions, forecast.revision)

    async def _perform(self, action: Action, confirmation: _Confirmation) -> Document:
        """Perform an action, and return its outcome with the `revision` that undo needs, or else its new forecast.

        An action that fails halfway has both an error and a revision.
        """
        simulated = _Simulated({}, {}, 0)
        if confirmation.basis is not None:
            simulated = await self._simulate(action)
            if simulated.forecast["basis"] != confirmation.basis:
                return {"changed": simulated.forecast}
        async with self._session.connect() as client:
            assert isinstance(client.transport, CommandTransport)
            about_git: list[str] = []
            client.transport.warn = about_git.extend
            guard = Guard(client, simulated.versions, simulated.revision)
            outcome = await _attempt(action, self._session, guard.client())
            said = "\n".join(outcome["warnings"])  # most actions warn by themselves, also in their forecast
            outcome["warnings"] += [warning for warning in about_git if warning.partition(": ")[2] not in said]
            return outcome | {"revision": client.transport.first_revision}

    async def _outcome(self, before: Answer) -> Document:
        async with self._session.connect() as client:
            is_gone, answer = await outcome(client, before, timeout=0)
        return {"isGone": is_gone, "answer": answer.to_dict()}

    async def _undo(self, undo: _Undo, confirmation: _Confirmation) -> Document:
        session = with_time_to_simulate(self._session)
        async with session.connect() as client:
            change = pb.ChangeName(revision=undo.revision)
            if undo.dry_run or confirmation.basis is not None:
                plan = await client.undo(change, dry_run=True, timeout=session.timeout)
                shown = plan.to_dict() | {"basis": basis_of_undo(plan)}
                if undo.dry_run:
                    return shown
                if shown["basis"] != confirmation.basis:
                    return {"changed": shown}
            return (await client.undo(change, confirm=undo.confirm, timeout=session.timeout)).to_dict()

    async def _list(self, listing: _Listing) -> Any:
        """Return the output of a `steer … list` command.

        It runs in a subprocess, because it blocks and prints its result.
        """
        flags = [f"--namespace={listing.namespace}"] if listing.namespace else []
        process = await start_steer(self._session, [*flags, listing.what, "list", "-o", "json"])
        try:
            async with asyncio.timeout(LIST_TIMEOUT_S):
                output, errors = await process.communicate()
        except TimeoutError:
            raise ApiError(
                "Timeout", f"`{shell_command('steer {} list', listing.what)}` did not finish in {LIST_TIMEOUT_S:g} s"
            ) from None
        finally:
            if process.returncode is None:
                process.kill()
        if process.returncode:
            raise ApiError("BadRequest", errors.decode(errors="replace").strip().removeprefix("error: "))
        return msgspec.json.decode(output)


def _confirmation(body: bytes) -> _Confirmation:
    return msgspec.json.decode(body, type=_Confirmation)


async def _attempt(action: Action, session: Session, client: AsyncClient) -> Document:
    """Perform an action, and return its warnings and its error in the words of the command line."""
    try:
        await action.check(session, client)
        async with action.locked(session, client) as locked_client:
            return {"warnings": await action.perform(locked_client), "error": ""}
    except (ApiError, click.ClickException, OperationError) as error:
        conflicts = error.fields if isinstance(error, EditConflictError) else []
        return {"warnings": [], "error": message_of(error).removeprefix("error: "), "conflicts": conflicts}
