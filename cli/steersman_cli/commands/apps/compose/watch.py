"""`compose watch`: update services when their files change."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click

from steersman import streams
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.commands.apps.compose import imagevolumes
from steersman_cli.commands.apps.compose.images import build_services
from steersman_cli.commands.apps.compose.invocation import Invocation, allow_unsupported_option
from steersman_cli.commands.apps.compose.selection import say
from steersman_cli.compose.conversion.containers import command_in
from steersman_cli.compose.releases import _requests, _transfer
from steersman_cli.compose.releases._states import POLL_S
from steersman_cli.compose.releases._waiting import STARTED, StartError, Waiter
from steersman_cli.compose.releases._watching import Rule
from steersman_cli.compose.releases.lock import Lock
from steersman_cli.compose.releases.running import START_TIMEOUT_S, UpOptions
from steersman_cli.framework.output import json_option, print_line, print_warnings
from steersman_storage.errors import OperationError

SCAN_S: Final = 0.5  # interval between scans; changes within one interval are handled together


class Watcher:
    """Applies the `develop.watch` rules of services to the files that change after the watcher is created."""

    def __init__(self, invocation: Invocation, services: Sequence[str], output: str = "text") -> None:
        self._invocation = invocation
        self._output = output
        self._rules = [
            Rule(name, entry, service.get("build") or {})
            for name, service in invocation.project.services.items()
            if name in services
            for entry in (service.get("develop") or {}).get("watch") or ()
        ]
        if not self._rules:
            raise click.ClickException("none of the services has a `develop.watch` section")
        for rule in self._rules:
            path = ("services", rule.service, "develop", "watch")
            location = f"{invocation.project.line(*path)}: {'.'.join(path)}"
            if rule.action == "rebuild" and "build" not in invocation.project.services[rule.service]:
                raise click.ClickException(f"{location}: {rule.action} needs a `build` section")

    async def run(self, client: AsyncClient) -> None:
        """Watch until cancelled. A failed update is reported, and the next change tries again."""
        for rule in self._rules:
            if rule.entry.get("initial_sync") and rule.action.startswith("sync"):
                await self._sync(client, rule, list(rule.files), [])
        say("Watching for changes.")
        while True:
            await asyncio.sleep(SCAN_S)
            for rule in self._rules:
                written, deleted = await asyncio.to_thread(rule.changes)
                try:
                    if written or deleted:
                        await self._update(client, rule, written, deleted)
                except (ApiError, OSError, StartError, click.ClickException, OperationError) as error:
                    print_warnings([f"service {rule.service}: {rule.action} failed: {error}"])

    async def _update(self, client: AsyncClient, rule: Rule, written: list[Path], deleted: list[Path]) -> None:
        if rule.action.startswith("sync"):
            await self._sync(client, rule, written, deleted)
        if rule.action == "rebuild" or rule.action.endswith("restart"):
            async with self._invocation.holding("watch") as lock, lock.guard(client) as guarded:
                if rule.action == "rebuild":
                    await self._rebuild(guarded, lock, rule.service)
                else:
                    await self._restart(guarded, rule.service)
        files = sorted(map(str, (*written, *deleted)))
        if self._output == "json":
            print_line(json.dumps({"service": rule.service, "action": rule.action, "files": files}))
        else:
            print_line(
                f"service/{rule.service}: {rule.action} after changes to {files[0] if len(files) == 1 else f'{len(files)} files'}"
            )

    async def _rebuild(self, client: AsyncClient, lock: Lock, name: str) -> None:
        invocation = self._invocation
        await asyncio.to_thread(build_services, invocation, [name], rebuild=True)
        conversion = await asyncio.to_thread(
            imagevolumes.converted, invocation, invocation.project, [name], forced=[name]
        )
        options = UpOptions(wait=False, no_deps=True, force_recreate=True)
        await invocation.runner(client, lock).up(conversion, invocation.project, [name], START_TIMEOUT_S, options)

    async def _restart(self, client: AsyncClient, name: str) -> None:
        remover = self._invocation.remover(client)
        service = (await remover.services()).get(name)
        if service is None or not _requests.are_taken_by(service):
            raise click.ClickException(
                "it has no container that keeps its files through a restart. "
                "Run `steer compose up`, and check that the nodes run this version of Steersman"
            )
        await remover.stop_service(service, restarting=True)
        for stopped in (await remover.named([name])).values():
            await remover.resume(stopped)
        waiter = Waiter(remover, self._invocation.namespace, say)
        async with waiter.deadline(START_TIMEOUT_S):
            while not waiter.meets(await remover.services(), name, STARTED):
                await asyncio.sleep(POLL_S)

    async def _sync(self, client: AsyncClient, rule: Rule, written: list[Path], deleted: list[Path]) -> None:
        for container in await self._invocation.running(client, rule.service):
            pod = container.pod.name
            await _transfer.delete(client, pod, [rule.target(file) for file in deleted])
            await _transfer.write(client, pod, {rule.target(file): file for file in written})
            if rule.action == "sync+exec":
                hook = rule.entry["exec"]
                result = await streams.run(
                    client, pod, command_in(hook["command"], hook.get("environment") or {}, hook.get("working_dir", ""))
                )
                click.echo(result.stdout + result.stderr, nl=False, err=True)
                if result.code:
                    raise click.ClickException(f"the command exited with code {result.code}")


@click.command()
@click.argument("services", nargs=-1)
@click.option("--no-up", is_flag=True, help="Do not build and start the services first.")
@allow_unsupported_option
@json_option
@Invocation.passed
def watch(invocation: Invocation, services: tuple[str, ...], no_up: bool, output: str) -> None:
    """Copy changed files into containers, or rebuild their images, as `develop.watch` says.

    The services keep running after Ctrl-C.

    \b
    Examples:
      steer compose watch
    """
    named = invocation.select(services)
    watcher, project = Watcher(invocation, named, output), invocation.project
    selected = named if no_up else project.with_dependencies(named)
    invocation.converted(project, selected, watching=True)  # refuses the file before anything is built
    if not no_up:
        with invocation.locked("watch", create_namespace=True):
            build_services(invocation, selected, rebuild=True)
            conversion, options = imagevolumes.converted(invocation, project, selected), UpOptions(wait=False)
            invocation.run(
                lambda client: invocation.runner(client).up(conversion, project, named, START_TIMEOUT_S, options)
            )
    invocation.run(watcher.run)
