"""`compose releases`."""

from __future__ import annotations

from typing import Final

import click
import msgspec

from steersman._client.reads import Reads
from steersman.clock import SystemClock, rfc3339
from steersman.errors import ApiError
from steersman_cli.commands.apps.compose.selection import Selection
from steersman_cli.framework.output import DATA_FORMATS, print_data, print_line, print_rows
from steersman_common.notfound import or_none
from steersman_common.pods import composereleases
from steersman_common.pods.composereleases import Release, State

COMMIT_LENGTH: Final = 10  # enough to be unique in a large repository

listing_format_option = click.option(
    "-o",
    "--output",
    "--format",
    "output",
    type=click.Choice(["text", "table", *DATA_FORMATS]),
    default="text",
    show_default=True,
    help="Output format.",
)


async def releases_of(selection: Selection, client: Reads) -> list[Release]:
    """Return a project's releases, oldest first. A pending one whose command is gone has the state `interrupted`."""
    name, namespace = selection.project_name, selection.namespace

    async def stored() -> list[Release]:
        records = await client.list("configmaps", namespace, labels=composereleases.selector(name))
        return composereleases.summaries(records.items)

    before = await stored()
    pending = {release.number for release in before if release.state is State.PENDING}
    if not pending:
        return before
    try:
        lock = await or_none(client.get("coordination.k8s.io/v1/Lease", composereleases.lock_name(name), namespace))
    except ApiError as error:
        if error.reason != "Forbidden":
            raise
        return before  # the role `view` cannot read Leases
    releases = []
    for release in await stored():  # the command may have finished before the Lease was read
        state = composereleases.state_of(release, lock, SystemClock().now())
        releases.append(msgspec.structs.replace(release, state=state) if release.number in pending else release)
    return releases


@click.command()
@listing_format_option
@Selection.passed
def releases(selection: Selection, output: str) -> None:
    """List the project's releases, oldest first.

    The current release is the last one that has succeeded. `-o json` adds each service's image and digest.

    \b
    Examples:
      steer compose releases
      steer compose -p shop releases -o json
    """
    history = selection.read(lambda client: releases_of(selection, client))
    current = composereleases.current(history)
    if output in DATA_FORMATS:
        print_data(output, {"releases": [_as_data(release, is_current=release is current) for release in history]})
    elif history:
        rows = [_as_row(release, is_current=release is current) for release in history]
        print_rows([["RELEASE", "STATUS", "TIME", "USER", "COMMIT", "NOTE"], *rows])
    else:
        print_line(f"Project {selection.project_name} has no releases in namespace {selection.namespace}.", err=True)


def _as_data(release: Release, *, is_current: bool) -> dict[str, object]:
    return {
        "number": release.number,
        "state": str(release.state),
        "current": is_current,
        "time": rfc3339(release.time),
        "user": release.user,
        "commit": release.commit,
        "dirty": release.dirty,
        "restores": release.restores,
        "error": release.error,
        "images": {service: {"name": image.name, "digest": image.digest} for service, image in release.images.items()},
    }


def _as_row(release: Release, *, is_current: bool) -> list[str]:
    commit = release.commit[:COMMIT_LENGTH] if release.commit else "-"
    notes = []
    if release.restores is not None:
        notes.append(f"rollback to {release.restores}")
    if release.error:
        notes.append(release.error.partition("\n")[0])
    return [
        str(release.number),
        f"{release.state} (current)" if is_current else release.state,
        rfc3339(release.time),
        release.user or "-",
        f"{commit} (dirty)" if release.dirty else commit,
        "; ".join(notes),
    ]
