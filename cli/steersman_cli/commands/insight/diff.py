"""`diff` and `history`: compare manifests or points in time, and list the changes to an object."""

from __future__ import annotations

import datetime as dt
import difflib
import json
from collections.abc import Iterator
from typing import Any

import click
import msgspec

from steersman.answers import Finding
from steersman.client import AsyncClient
from steersman.clock import SystemClock, parse_time
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.get import all_namespaces_option, selector_option
from steersman_cli.formats.documents import managed_fields_option, print_documents
from steersman_cli.framework.errors import print_errors
from steersman_cli.framework.manifests import Manifest, files_option, read_manifests, recursive_option, targets_of
from steersman_cli.framework.options import ignored_option
from steersman_cli.framework.output import DATA_FORMATS, formats_option, headers_option, print_data, print_rows
from steersman_cli.framework.roundtrips import CONCURRENT_READS
from steersman_cli.framework.session import (
    FIELD_MANAGER,
    Session,
    Target,
    label_of,
    namespace_for,
    single_target,
    targets,
)
from steersman_cli.framework.yamltext import yaml_text
from steersman_common.changes import IGNORED, LAST_APPLIED, changes
from steersman_common.notfound import ignoring
from steersman_common.process.concurrency import map_concurrently
from steersman_common.text.durations import human_duration
from steersman_common.text.terminal import printable

Identity = tuple[str, str, str, str]  # api version, kind, namespace, name
PATHS_SHOWN = 3  # changed fields in a row of `history`, without -o wide
LINKS_SHOWN = 3  # links of the chain of causes in a row, without -o wide
MAX_VALUE_LENGTH = 32  # a row omits longer values
NOISY_KINDS = ("events", "leases")  # kinds that `diff` leaves out unless they are named: they change all the time


Pair = tuple[Document | None, Document | None]


@click.command()
@click.argument("what", nargs=-1, metavar="[TYPE [NAME…] | TYPE/NAME…]")
@files_option
@recursive_option
@click.option("--server-side", is_flag=True, help="With -f, compare against the result of a server-side apply.")
@click.option(
    "--force-conflicts", is_flag=True, help="With --server-side, take ownership of fields that other managers own."
)
@click.option(
    "--from",
    "start",
    default="",
    metavar="REVISION|10m|TIME",
    help="Start of the comparison: a revision, a duration ago or a time.",
)
@click.option("--to", "end", default="0s", metavar="REVISION|10m|TIME", help="End of the comparison.  [default: now]")
@selector_option
@all_namespaces_option
@formats_option("diff", *DATA_FORMATS, default="diff")
@click.option("--color", type=click.Choice(["auto", "always", "never"]), default="auto", help="When to color the diff.")
@click.option(
    "--field-manager", default=FIELD_MANAGER, metavar="NAME", help="With -f, the manager of the applied fields."
)
@managed_fields_option
@ignored_option("--concurrency")
@click.pass_obj
def diff(
    session: Session,
    /,
    what: tuple[str, ...],
    files: tuple[str, ...],
    start: str,
    end: str,
    output: str,
    color: str,
    **options: Any,
) -> int:
    """Compare the cluster with manifests, or with an earlier point in time.

    With --from and no resource type, everything except Events and Leases is compared. The exit code is 0 if there are
    no differences, 1 if there are, and 2 on errors.

    \b
    Examples:
      steer diff -f web.yaml
      steer diff --from 10m deployments
    """

    async def work(client: AsyncClient) -> list[Pair]:
        if files:
            manifests = read_manifests(files, recursive=options["recursive"], selector=options["selector"])
            return await _pairs_for_manifests(session, client, manifests, options)
        return await _pairs_over_time(session, client, what, (start, end), options)

    try:
        if bool(files) == bool(start):
            raise click.UsageError("specify either manifests with -f, or a point in time with --from")
        differences = [pair for pair in session.run(work) if differ(*pair)]
    except (ApiError, click.ClickException) as error:
        print_errors(error)
        return 2
    if output in DATA_FORMATS:
        print_data(output, [change_document(*pair) for pair in differences])
    else:
        for pair in differences:
            for line in map(printable, unified(*pair, managed=options["show_managed_fields"])):
                click.echo(coloured(line) if color != "never" else line, color=True if color == "always" else None)
    return 1 if differences else 0


async def _pairs_for_manifests(
    session: Session, client: AsyncClient, manifests: list[Manifest], options: dict[str, Any]
) -> list[Pair]:
    """Pair each live object with the result of applying its manifest in a dry run."""

    async def pair_of(targeted: tuple[Manifest, tuple[Target, str]]) -> Pair:
        manifest, (target, namespace) = targeted
        (planned,) = await client.apply(
            [manifest.document],
            namespace=session.namespace,
            dry_run=True,
            server_side=options["server_side"],
            force=options["force_conflicts"],
            field_manager=options["field_manager"],
            timeout=session.timeout,
        )
        live = None
        if planned.outcome != "CREATED":
            live = await client.get(target.key, manifest.name, namespace, timeout=session.timeout)
        return live, planned.document

    targets = await targets_of(session, client, manifests)
    return await map_concurrently(pair_of, zip(manifests, targets, strict=True), CONCURRENT_READS)


async def _pairs_over_time(
    session: Session, client: AsyncClient, what: tuple[str, ...], times: tuple[str, str], options: dict[str, Any]
) -> list[Pair]:
    """The selected objects as they were at two points in time."""
    everywhere = options["all_namespaces"]
    selected = await targets(session, client, what) if what else await _listable_targets(session, client)
    if everywhere and any(target.names for target in selected):
        raise click.UsageError("a resource cannot be retrieved by name across all namespaces")
    first, last = [await client.moment(at, timeout=session.timeout) for at in times]
    if first.revision > last.revision:
        raise click.UsageError(f"--from (revision {first.revision}) comes after --to (revision {last.revision})")
    pairs: list[Pair] = []
    refusals: list[ApiError] = []
    for target in selected:
        try:
            old = await _objects_at_revision(
                session, client, target, first.revision, options["selector"], everywhere=everywhere
            )
            new = await _objects_at_revision(
                session, client, target, last.revision, options["selector"], everywhere=everywhere
            )
        except ApiError as error:
            if what or error.reason != "Forbidden":
                raise
            refusals.append(error)
            continue
        identities = sorted(old.keys() | new.keys())
        missing = set(target.names) - {name for *_, name in identities}
        if missing:
            raise click.ClickException(
                f"{target.resource} {', '.join(sorted(missing))}: not found at either point in time"
            )
        pairs += [(old.get(key), new.get(key)) for key in identities]
    if len(refusals) == len(selected) > 0:
        raise refusals[0]
    if refusals:
        click.echo(f"{len(refusals)} of {len(selected)} kinds were not compared: you may not list them", err=True)
    return pairs


async def _listable_targets(session: Session, client: AsyncClient) -> list[Target]:
    kinds = await session.kinds(client)
    return [Target(info) for info in kinds if "list" in info.verbs and info.plural not in NOISY_KINDS]


async def _objects_at_revision(
    session: Session, client: AsyncClient, target: Target, revision: int, selector: str, *, everywhere: bool
) -> dict[Identity, Document]:
    """The selected objects, as they were at a revision."""
    namespace = namespace_for(target.info, session, everywhere=everywhere)
    documents: list[Document] = []
    for name in target.names:
        with ignoring("NotFound"):
            documents.append(await client.get(target.key, name, namespace, revision=revision, timeout=session.timeout))
    if not target.names:
        listed = await client.list(target.key, namespace, labels=selector, revision=revision, timeout=session.timeout)
        documents += listed.items
    return {identity(document): document for document in documents}


def identity(document: Document) -> Identity:
    metadata = document["metadata"]
    return document["apiVersion"], document["kind"], metadata.get("namespace", ""), metadata["name"]


def differ(old: Document | None, new: Document | None) -> bool:
    """Whether two versions of an object differ, apart from the metadata that every write changes."""
    return old is None or new is None or bool(changes(old, new))


def change_document(old: Document | None, new: Document | None) -> Document:
    """A difference for `-o json`: the object, the type of change and the fields."""
    document = new or old
    assert document is not None
    api_version, kind, namespace, name = identity(document)
    result: Document = {"apiVersion": api_version, "kind": kind, "namespace": namespace, "name": name}
    result["change"] = "created" if old is None else "deleted" if new is None else "changed"
    if old is not None and new is not None:
        differences = changes(masked(old, new), masked(new, old, "after"))
        result["fields"] = [_field(change.path, change.before, change.after) for change in differences]
    return result


def _field(path: str, before: Any, after: Any) -> Document:
    field: Document = {"path": path}
    for name, value in (("from", before), ("to", after)):
        if isinstance(value, dict | list | str | int | float | None):
            field[name] = value
    return field


def unified(old: Document | None, new: Document | None, *, managed: bool = False) -> Iterator[str]:
    """The difference as lines of a unified diff of YAML."""
    document = new or old
    assert document is not None
    api_version, kind, namespace, name = identity(document)
    label = label_of(api_version, kind, name) + (f" (namespace {namespace})" if namespace else "")
    versions = (masked(old, new) if old else None, masked(new, old, "after") if new else None)
    sides = [
        yaml_text(_without_volatile_metadata(side, managed=managed)).splitlines() if side is not None else []
        for side in versions
    ]
    names = [label if side is not None else "/dev/null" for side in (old, new)]
    return difflib.unified_diff(sides[0], sides[1], names[0], names[1], lineterm="")


def _without_volatile_metadata(document: Document, *, managed: bool) -> Document:
    """Drop the metadata that every write changes, and the last-applied annotation."""
    metadata = {key: value for key, value in document["metadata"].items() if f"metadata.{key}" not in IGNORED}
    if managed and "managedFields" in document["metadata"]:
        metadata["managedFields"] = document["metadata"]["managedFields"]
    annotations = {
        key: value for key, value in (metadata.pop("annotations", None) or {}).items() if key != LAST_APPLIED
    }
    if annotations:
        metadata["annotations"] = annotations
    return {**document, "metadata": metadata}


def masked(document: Document, other: Document | None, mark: str = "before") -> Document:
    """Hide a Secret's values, and mark the values that differ from `other`. Other kinds are returned unchanged."""
    if document["kind"] != "Secret":
        return document
    result = dict(document)
    for field in document.keys() & {"data", "stringData"}:  # a chart's manifest may have stringData
        other_data = (other or {}).get(field) or {}
        result[field] = {
            key: "***" if other_data.get(key, value) == value else f"*** ({mark})"
            for key, value in (document[field] or {}).items()
        }
    return {"data": {}} | result


def coloured(line: str) -> str:
    """Colour a line of a unified diff for the terminal."""
    if line.startswith(("---", "+++")):
        return click.style(line, bold=True)
    colours = {"+": "green", "-": "red", "@": "cyan"}
    return click.style(line, fg=colours[line[0]]) if line[:1] in colours else line


@click.command()
@click.argument("what", nargs=-1, metavar="[TYPE NAME | TYPE/NAME]")
@click.option("--limit", default=0, help="Maximum number of recent changes to show.  [default: all that are retained]")
@click.option("--show", default=0, metavar="REVISION", help="Print the whole object as it was at this revision.")
@formats_option("text", "wide", *DATA_FORMATS, default=None)
@headers_option
@click.pass_obj
def history(
    session: Session, what: tuple[str, ...], limit: int, show: int, output: str | None, no_headers: bool
) -> int:
    """Show who changed an object, when and why.

    Without an object, list the recent changes made by users. Pass the revisions to `steer undo` or `steer trace`.

    \b
    Examples:
      steer history
      steer history deploy/web -o wide
      steer history deploy/web --show 812
    """
    if not what:
        return _print_recent_changes(session, limit, output, headers=not no_headers)

    async def work(client: AsyncClient) -> pb.HistoryResponse:
        target, name = await single_target(session, client, what)
        namespace = namespace_for(target.info, session)
        return await client.history(target.key, name, namespace, limit=0 if show else limit, timeout=session.timeout)

    answer = session.run(work)
    if show:
        print_documents([_object_at_revision(answer, show)], "json" if output == "json" else "yaml", single=True)
    elif output in DATA_FORMATS:
        print_data(output, history_document(answer))
    else:
        print_rows(history_rows(answer, SystemClock().now(), headers=not no_headers, wide=output == "wide"))
        if answer.more or any(entry.before_forgotten for entry in answer.entries):
            reason = "--limit" if answer.more else f"history begins at revision {answer.oldest_revision}"
            click.echo(f"older changes are not shown: {reason}", err=True)
    return 0


def _print_recent_changes(session: Session, limit: int, output: str | None, *, headers: bool) -> int:
    """Print the newest changes, limited to a namespace if --namespace was passed."""

    async def work(client: AsyncClient) -> list[Finding]:
        namespace = session.namespace if session.explicit_namespace else ""
        return await client.changes(namespace, limit=limit, timeout=session.timeout)

    recent = session.run(work)
    if output in DATA_FORMATS:
        print_data(output, [change.to_dict() for change in recent])
        return 0
    rows = [["REVISION", "AGE", "CHANGE"]] if headers else []
    now = SystemClock().now()
    for change in recent:
        others = change.findings if output == "wide" else change.findings[:2]
        omitted = len(change.findings) - len(others)
        text = "; ".join((change.text, *(other.text for other in others), *([f"{omitted} more"] if omitted else [])))
        rows.append([str(change.revision), human_duration((now - parse_time(change.time)).total_seconds()), text])
    print_rows(rows)
    return 0


def _object_at_revision(answer: pb.HistoryResponse, revision: int) -> Document:
    for entry in answer.entries:
        if entry.revision == revision and entry.object.json:
            return msgspec.json.decode(entry.object.json)
    known = ", ".join(str(entry.revision) for entry in answer.entries)
    raise click.ClickException(f"revision {revision} did not change this object; its revisions are {known}")


def history_rows(answer: pb.HistoryResponse, now: dt.datetime, *, headers: bool, wide: bool = False) -> list[list[str]]:
    """A row for each write."""
    rows = [["REVISION", "TIME", "AGE", "WHO", "CAUSED BY", "CHANGED"]] if headers else []
    for entry in answer.entries:
        time = parse_time(entry.time)
        rows.append(
            [
                str(entry.revision),
                time.strftime("%Y-%m-%d %H:%M:%S"),
                human_duration((now - time).total_seconds()),
                entry.cause.actor or "<unknown>",
                chain_text(entry, None if wide else LINKS_SHOWN) or _compacted_cause(entry.cause),
                changed_text(entry, None if wide else PATHS_SHOWN),
            ]
        )
    return rows


def chain_text(entry: pb.HistoryEntry, limit: int | None) -> str:
    """Format the causes of a write, nearest first. Beyond `limit`, keep only the nearest causes and the root cause."""
    links = [f"{link.revision} {link.actor}" for link in entry.chain]
    if limit is not None and len(links) > limit:
        links = [*links[: limit - 1], "…", links[-1]]
    return " < ".join(links)


def _compacted_cause(cause: pb.Cause) -> str:
    """The revision of a cause whose history has been compacted."""
    return f"{cause.revision} <compacted>" if cause.revision else "-"


def changed_text(entry: pb.HistoryEntry, limit: int | None) -> str:
    """Summarize a write in one line, with at most `limit` fields."""
    if entry.kind == pb.WatchEvent.ADDED:
        return "created"
    if entry.kind == pb.WatchEvent.DELETED:
        return "deleted"
    if entry.before_forgotten:
        return "<previous state was compacted>"
    secret = entry.object.kind == "Secret"
    texts = [
        change.path
        if secret or _is_long(change)
        else f"{change.path}: {_short(change.before)} -> {_short(change.after)}"
        for change in entry.changes
    ]
    if not texts:
        return "nothing"
    omitted = len(texts) - limit if limit is not None else 0
    return ", ".join(texts[:limit]) + (f", … {omitted} more" if omitted > 0 else "")


def _is_long(change: pb.FieldChange) -> bool:
    return any(len(value) > MAX_VALUE_LENGTH or value[:1] in ("{", "[") for value in (change.before, change.after))


def _short(value: str) -> str:
    return value.strip('"') or "<none>"


def history_document(answer: pb.HistoryResponse) -> Document:
    """The history for `-o json`."""
    return {
        "oldestRevision": answer.oldest_revision,
        "oldestTime": answer.oldest_time,
        "more": answer.more,
        "entries": [
            {
                "revision": entry.revision,
                "time": entry.time,
                "change": pb.WatchEvent.Kind.Name(entry.kind),
                "actor": entry.cause.actor,
                "causedBy": [_link(link) for link in entry.chain],
                "fields": [
                    {"path": change.path}
                    | {
                        name: json.loads(value)
                        for name, value in (("from", change.before), ("to", change.after))
                        if value
                    }
                    for change in entry.changes
                ],
                "beforeForgotten": entry.before_forgotten,
            }
            for entry in answer.entries
        ],
    }


def _link(link: pb.HistoryLink) -> Document:
    return {"revision": link.revision, "actor": link.actor, "time": link.time}
