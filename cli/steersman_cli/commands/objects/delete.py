"""`delete`: delete objects by name, selector or manifest, and wait until they are gone."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import click

from steersman.client import AsyncClient, WriteResult
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.selection import Selection, select_objects, selection_options
from steersman_cli.formats.documents import output_option, print_documents
from steersman_cli.framework.errors import print_errors, with_context
from steersman_cli.framework.manifests import select_manifests
from steersman_cli.framework.options import dry_run_option
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.rawoption import raw_option
from steersman_cli.framework.roundtrips import CONCURRENT_READS, OrderedWrites
from steersman_cli.framework.session import Session, Target, label_of, qualified
from steersman_cli.framework.units import GRACE_PERIOD, optional_timeout
from steersman_common.process.concurrency import map_concurrently

FORCE_WARNING: Final = (
    "Warning: Immediate deletion does not wait for confirmation that the running resource has been terminated. "
    "The resource may continue to run on the cluster indefinitely."
)
CASCADES: Final = ("background", "foreground", "orphan")


def _cascade(_context: click.Context, _option: click.Parameter, value: str) -> str:
    if value not in CASCADES:
        raise click.ClickException(f'invalid cascade value ({value}). Must be "background", "foreground", or "orphan"')
    return value


cascade_option = click.option(
    "--cascade",
    callback=_cascade,
    metavar="|".join(CASCADES),
    default="background",
    show_default=True,
    help="How dependents are deleted: in the background, first (foreground), or not at all (orphan).",
)
grace_option = click.option(
    "--grace-period",
    type=GRACE_PERIOD,
    help="How long each pod is given to terminate. 0 requires --force.  [default: the pod's own]",
)


def effective_grace(grace: int | None, *, force: bool) -> int | None:
    """Combine --grace-period with --force. As in kubectl, immediate deletion needs --force. Raises ClickException."""
    if force and grace:
        raise click.ClickException("--force and --grace-period greater than 0 cannot be specified together")
    if force:
        return 0
    return 1 if grace == 0 else grace


class _Terminating(NamedTuple):
    target: Target
    name: str
    namespace: str
    uid: str


@dataclass(frozen=True, slots=True)
class Deletion:
    """How objects are deleted, and how that is reported."""

    cascade: str = "background"
    grace: int | None = None
    force: bool = False
    wait: bool = True
    timeout: float = 0.0
    missing_is_fine: bool = False
    dry_run: bool = False
    output: str | None = None
    quiet: bool = False

    async def run(
        self, session: Session, client: AsyncClient, selected: Selection, sources: tuple[str, ...] = ()
    ) -> int:
        """Delete the selected objects, report failures last, and return the exit code. `sources` names the file of each
        object.
        """
        requests = (
            self._request(client, target, name, namespace) for target, namespace in selected for name in target.names
        )
        writes = OrderedWrites(client, requests, session.timeout)
        failures = []
        terminating = []
        for i, (target, namespace) in enumerate(selected):
            for name in target.names:
                result = await writes.next_result()
                if (error := result.error) is None:
                    self._report(target, name, result)
                elif error.reason != "NotFound" or not self.missing_is_fine:
                    failures.append(with_context(f'error when deleting "{sources[i]}"', error) if sources else error)
                if result.outcome == "DELETING" and result.object is not None:
                    terminating.append(_Terminating(target, name, namespace, result.object.uid))
        print_errors(*failures)
        if self.wait and not self.dry_run:
            await self._wait(client, terminating)
        return 1 if failures else 0

    def _request(self, client: AsyncClient, target: Target, name: str, namespace: str) -> pb.DeleteRequest:
        return client.delete_request(
            target.key,
            name,
            namespace,
            grace=self.grace,
            propagation=self.cascade.capitalize(),  # type: ignore[arg-type]  # validated by `_cascade`
            dry_run=self.dry_run,
        )

    async def _wait(self, client: AsyncClient, terminating: Sequence[_Terminating]) -> None:
        gone: set[str] = set()

        async def wait(each: _Terminating) -> None:
            await client.wait_for_deletion(each.target.key, each.name, each.namespace, uid=each.uid, timeout=None)
            gone.add(each.uid)

        try:
            async with asyncio.timeout(self.timeout or None):
                await map_concurrently(wait, terminating, CONCURRENT_READS)
        except TimeoutError:
            first = next((each for each in terminating if each.uid not in gone), terminating[-1])
            awaited = f"{first.target.info.plural}/{first.name}"
            raise click.ClickException(f"timed out waiting for the condition on {awaited}") from None

    def _report(self, target: Target, name: str, result: WriteResult) -> None:
        print_warnings(result.warnings)
        if self.output:
            document = {"apiVersion": target.info.api_version, "kind": target.info.kind, "metadata": {"name": name}}
            print_documents([document], self.output, single=True)
        elif not self.quiet:
            outcome = ("force deleted" if self.force else "deleted") + (" (server dry run)" if self.dry_run else "")
            print_line(f'{qualified(target.info.singular, target.info.api_version)} "{name}" {outcome}')


@click.command()
@click.argument("what", nargs=-1, metavar="[TYPE NAME… | TYPE/NAME…]")
@selection_options
@grace_option
@click.option(
    "--force", is_flag=True, help="Remove pods from the API immediately, without waiting for their containers to stop."
)
@click.option("--now", is_flag=True, help="Shut down immediately. The same as --grace-period=1.")
@cascade_option
@click.option("--wait/--no-wait", default=True, show_default=True, help="Wait until the objects are gone.")
@optional_timeout
@click.option(
    "--ignore-not-found", is_flag=True, help="Do not fail if an object does not exist. Implied by --all and selectors."
)
@click.option("-i", "--interactive", is_flag=True, help="List the objects, and ask before deleting them.")
@dry_run_option(client=False)
@output_option()
@raw_option("DELETE")
@click.pass_obj
def delete(session: Session, /, what: tuple[str, ...], **options: Any) -> int:
    """Delete objects by name, selector or manifest.

    \b
    Examples:
      steer delete pod web-1
      steer delete pods,services -l app=web
      steer delete -f web.yaml
    """
    grace, force = options["grace_period"], options["force"]
    if options["now"]:
        if grace is not None:
            raise click.ClickException("--now and --grace-period cannot be specified together")
        grace = 1
    grace = effective_grace(grace, force=force)
    if force:
        click.echo(FORCE_WARNING, err=True)
    deletion = Deletion(
        options["cascade"],
        grace,
        force,
        options["wait"],
        options["timeout"],
        any(options[name] for name in ("ignore_not_found", "everything", "selector", "field_selector")),
        options["dry_run"] == "server",
        options["output"],
    )

    async def work(client: AsyncClient) -> int:
        if options["files"]:
            selected, sources = await select_manifests(session, client, what, options)
        elif what:
            selected, sources = await select_objects(session, client, what, options), ()
        else:
            raise click.ClickException("You must provide one or more resources by argument or filename")
        if not selected:
            click.echo("No resources found", err=True)
        elif options["interactive"] and not session.is_simulated and not _is_confirmed(selected):
            click.echo("deletion is cancelled")
            return 0
        return await deletion.run(session, client, selected, sources)

    return session.run(work)


def _is_confirmed(selected: Selection) -> bool:
    """Ask as kubectl does, which also takes the answer from a pipe."""
    click.echo(f"You are about to delete the following {len(selected)} resource(s):")
    for target, _ in selected:
        print_line(label_of(target.info.api_version, target.info.kind, target.names[0]))
    click.echo("Do you want to continue? (y/N): ", nl=False)
    return sys.stdin.readline().strip().lower() == "y"
