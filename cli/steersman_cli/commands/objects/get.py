"""`get`: objects as a table, or in a machine-readable format."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Sequence
from typing import Any, TypeVar

import click
import msgspec

from steersman._client.reads import Reads
from steersman.clock import SystemClock
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_cli.formats.documents import managed_fields_option, output_option, print_documents
from steersman_cli.framework.errors import print_errors
from steersman_cli.framework.manifests import files_option, recursive_option, select_manifests
from steersman_cli.framework.options import chunk_size_option
from steersman_cli.framework.output import headers_option, print_rows, print_warnings, rows_of
from steersman_cli.framework.rawoption import raw_option
from steersman_cli.framework.session import Session, Target, label_of, namespace_for, targets

T = TypeVar("T")
Selection = list[tuple[Target, str]]  # each target with its namespace, or "" for all namespaces

selector_option = click.option(
    "-l", "--selector", default="", help="Label selector to filter on, such as app=web or 'tier in (a,b)'."
)
fields_option = click.option(
    "--field-selector", default="", help="Field selector to filter on, such as spec.nodeName=node-1."
)
all_namespaces_option = click.option("-A", "--all-namespaces", is_flag=True, help="Select objects in all namespaces.")


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE [NAME…] | TYPE/NAME…")
@files_option
@recursive_option
@selector_option
@fields_option
@all_namespaces_option
@output_option("wide")
@managed_fields_option
@click.option("-w", "--watch", is_flag=True, help="After listing the objects, watch for changes.")
@click.option("--watch-only", is_flag=True, help="Watch for changes without listing the objects first.")
@click.option(
    "--output-watch-events", is_flag=True, help="With --watch, show the event type: ADDED, MODIFIED or DELETED."
)
@headers_option
@click.option("--show-labels", is_flag=True, help="Show all labels as the last column.")
@click.option("-L", "--label-columns", multiple=True, metavar="KEY,…", help="Show these labels as columns.")
@click.option("--show-kind", is_flag=True, help="Prefix each name with its resource type.")
@click.option(
    "--sort-by", default="", metavar="PATH", help="Sort by a JSONPath expression, such as .metadata.creationTimestamp."
)
@click.option(
    "--subresource", type=click.Choice(["status", "scale"]), help="Show this subresource instead of the object."
)
@click.option("--ignore-not-found", is_flag=True, help="Do not fail if an object does not exist.")
@chunk_size_option
@click.option(
    "--server-print/--no-server-print",
    default=True,
    help="Show the kind's own columns, not only the name and age.  [default: show]",
)
@click.option(
    "--at",
    default="",
    metavar="REVISION|10m|TIME",
    help="Show the state at an earlier point: a revision, a duration ago or a time.",
)
@raw_option("GET")
@click.pass_obj
def get(session: Session, /, what: tuple[str, ...], files: tuple[str, ...], recursive: bool, **options: Any) -> int:
    """Display one or many objects.

    \b
    Examples:
      steer get pods -o wide
      steer get deploy/web -o yaml
      steer get pods -l app=web --watch
      # Show the pods as they were ten minutes ago
      steer get pods --at 10m
    """

    async def work(client: Reads) -> int:
        if files:
            given = options | {"files": files, "recursive": recursive}
            selection, _ = await select_manifests(session, client, what, given, only_warn=True)
        else:
            selection = await _selected_targets(session, client, what, options)
        return await print_objects(session, client, selection, options)

    return session.read(work)


async def _selected_targets(session: Session, client: Reads, what: Sequence[str], options: dict[str, Any]) -> Selection:
    requested = await targets(session, client, what)
    everywhere = options["all_namespaces"]
    if any(target.names for target in requested):
        if everywhere:
            raise click.ClickException("a resource cannot be retrieved by name across all namespaces")
        if options["selector"] or options["field_selector"]:
            raise click.ClickException("name cannot be provided when a selector is specified")
    return [(target, namespace_for(target.info, session, everywhere=everywhere)) for target in requested]


async def print_objects(session: Session, client: Reads, selection: Selection, options: dict[str, Any]) -> int:
    """Print the selected objects according to the options of `get`, and return the exit code."""
    watch = options["watch"] or options["watch_only"]
    if options["output_watch_events"] and not watch:
        raise click.UsageError("--output-watch-events option can only be used with --watch or --watch-only")
    if options["at"]:
        if watch:
            raise click.UsageError("--at cannot be combined with --watch")
        # Resolve --at only once, so that all kinds and pages show the same state.
        options["at"] = (await client.moment(options["at"], timeout=session.timeout)).at
    if watch:
        if len(selection) != 1 or len(selection[0][0].names) > 1:
            raise click.ClickException("you may only specify a single resource type")
        return await _watch(session, client, *selection[0], options)
    view = _View(session, client, options)
    if options["output"] in (None, "wide"):
        await view.tables(selection)
    else:
        await view.documents(selection)
    print_errors(*view.errors)
    return 1 if view.errors else 0


class _View:
    """Prints the objects that can be read, and collects the errors to report afterwards."""

    def __init__(self, session: Session, client: Reads, options: dict[str, Any]) -> None:
        self.errors: list[ApiError] = []
        self._session = session
        self._client = client
        self._options = options

    async def tables(self, selection: Selection) -> None:
        """Print a table for each kind. With several kinds, prefix each name with its kind."""
        kinds = len({target.key for target, _ in selection})
        printed = False
        groups: list[tuple[Target, Document]] = []
        for target, namespace in selection:
            for table in await self._tables(target, namespace):
                if groups and groups[-1][0].key == target.key:
                    groups[-1][1]["rows"] += table["rows"]
                else:
                    groups.append((target, table))
        for target, table in groups:
            if not table.get("rows"):
                continue
            if kinds > 1 or self._options["show_kind"]:
                for row in table["rows"]:
                    row["cells"][0] = label_of(target.info.api_version, target.info.kind, row["cells"][0])
            if printed:
                click.echo()
            everywhere = self._options["all_namespaces"] and target.info.namespaced
            print_table(table, self._options, namespaces=everywhere, headers=not self._options["no_headers"])
            printed = True
        if not printed and not self.errors and not self._options["ignore_not_found"]:
            everywhere = self._options["all_namespaces"] or not any(target.info.namespaced for target, _ in selection)
            scope = "" if everywhere else f" in {self._session.namespace} namespace."
            click.echo(f"No resources found{scope}", err=True)

    async def documents(self, selection: Selection) -> None:
        """Print the objects in the format given with --output."""
        options = self._options
        objects: list[Document] = []
        for target, namespace in selection:
            objects += await self._documents(target, namespace)
        if options["sort_by"]:
            from steersman_cli.formats.columns import sorted_by  # noqa: PLC0415 - seldom needed

            objects = sorted_by(objects, options["sort_by"])
        single = len(selection) == 1 and len(selection[0][0].names) == 1
        if objects or not single:
            headers = not options["no_headers"]
            print_documents(
                objects, options["output"], single=single, managed=options["show_managed_fields"], headers=headers
            )

    async def _try_read(self, read: Awaitable[T]) -> list[T]:
        """Return a list with the result of `read`. If it fails, record the error and return an empty list."""
        try:
            return [await read]
        except ApiError as error:
            if error.reason == "ServiceUnavailable":
                raise  # every further read would wait just as long
            if error.reason != "NotFound" or not self._options["ignore_not_found"]:
                self.errors.append(error)
            return []

    async def _tables(self, target: Target, namespace: str) -> list[Document]:
        if target.names:
            rows = [
                table for name in target.names for table in await self._try_read(self._row(target, namespace, name))
            ]
            await self._add_claim_usage(target, namespace, rows)
            return rows
        request = _list_request(target, namespace, self._options)
        tables = await self._try_read(self._client.table(request, timeout=self._session.timeout))
        await self._add_claim_usage(target, namespace, tables)
        if tables and self._options["sort_by"]:
            from steersman_cli.formats.columns import sorted_by  # noqa: PLC0415 - seldom needed

            objects = await self._documents(target, namespace)
            documents = sorted_by(objects, self._options["sort_by"], required=False)
            order = {_identity(document): i for i, document in enumerate(documents)}
            tables[0]["rows"].sort(key=lambda row: order.get(_identity(row["object"]), len(order)))
        return tables

    async def _add_claim_usage(self, target: Target, namespace: str, tables: list[Document]) -> None:
        """Add the usage column to tables of PersistentVolumeClaims."""
        if target.key == "v1/PersistentVolumeClaim" and not self._options["at"]:
            from steersman_cli.formats import fullness  # noqa: PLC0415 - seldom needed

            for table in tables:
                await fullness.add_column(self._client, namespace, table)

    async def _row(self, target: Target, namespace: str, name: str) -> Document:
        request = pb.GetRequest(
            type=target.type,
            namespace=namespace,
            name=name,
            subresource=self._options["subresource"] or "",
            as_table=True,
            at=self._options["at"],
        )
        answer = await self._client.transport.unary("Objects", "Get", request, timeout=self._session.timeout)
        return msgspec.json.decode(answer.object.json)

    async def _documents(self, target: Target, namespace: str) -> list[Document]:
        at, timeout = self._options["at"], self._session.timeout
        subresource = self._options["subresource"] or ""
        if target.names:
            get = self._client.get
            return [
                document
                for name in target.names
                for document in await self._try_read(
                    get(target.key, name, namespace, subresource=subresource, at=at, timeout=timeout)
                )
            ]
        read = self._client.list(
            target.key,
            namespace,
            labels=self._options["selector"],
            fields=self._options["field_selector"],
            at=at,
            timeout=timeout,
        )
        return [document for listed in await self._try_read(read) for document in listed.items]


def _identity(document: Document) -> tuple[str, str]:
    return document["metadata"].get("namespace", ""), document["metadata"]["name"]


def _list_request(target: Target, namespace: str, options: dict[str, Any], name: str = "") -> pb.ListRequest:
    return pb.ListRequest(
        type=target.type,
        namespace=namespace,
        label_selector=options["selector"],
        field_selector=",".join(filter(None, (options["field_selector"], f"metadata.name={name}" if name else ""))),
        at=options["at"],
    )


def print_table(table: Document, options: dict[str, Any], *, namespaces: bool, headers: bool) -> None:
    """Print a Table, with the extra columns of --label-columns and --show-labels."""
    print_rows(_table_rows(table, options, namespaces=namespaces, headers=headers))


def _table_rows(table: Document, options: dict[str, Any], *, namespaces: bool, headers: bool) -> list[list[str]]:
    if not options["server_print"]:
        _keep_name_and_age(table)
    keys = [key for argument in options["label_columns"] for key in argument.split(",")]
    table["columnDefinitions"] += [{"name": key.rpartition("/")[2]} for key in keys]
    if options["show_labels"]:
        table["columnDefinitions"].append({"name": "Labels"})
    if keys or options["show_labels"]:
        for row in table["rows"]:
            labels = row.get("object", {}).get("metadata", {}).get("labels") or {}
            row["cells"] += [labels.get(key, "") for key in keys]
            if options["show_labels"]:
                row["cells"].append(",".join(f"{key}={value}" for key, value in sorted(labels.items())) or "<none>")
    return rows_of(table, wide=options["output"] == "wide", headers=headers, namespaces=namespaces)


def _keep_name_and_age(table: Document) -> None:
    from steersman_cli.commands.objects.descriptions.page import age_of  # noqa: PLC0415 - seldom needed

    now = SystemClock().now()
    table["columnDefinitions"] = [{"name": "Name"}, {"name": "Age"}]
    for row in table["rows"]:
        metadata = row["object"]["metadata"]
        row["cells"] = [metadata["name"], age_of(metadata.get("creationTimestamp"), now)]


async def _watch(session: Session, client: Reads, target: Target, namespace: str, options: dict[str, Any]) -> int:
    """Show the present state, then every change, until interrupted."""
    listed = _list_request(target, namespace, options, *target.names)
    revision = 0
    if target.names or options["watch_only"]:
        if target.names:
            await client.get(target.key, target.names[0], namespace, timeout=session.timeout)  # raises if it is missing
        if options["watch_only"]:
            revision = (await client.list(target.key, namespace, fields=listed.field_selector)).revision
    request = pb.WatchRequest(
        type=listed.type,
        namespace=listed.namespace,
        label_selector=listed.label_selector,
        field_selector=listed.field_selector,
        as_table=options["output"] in (None, "wide"),
        revision=revision,
    )
    printer = _EventPrinter(options, namespaces=options["all_namespaces"] and target.info.namespaced)
    while True:
        try:
            async for response in client.transport.stream("Objects", "Watch", request):
                for event in response.events:
                    if event.kind != pb.WatchEvent.BOOKMARK:
                        printer.add(pb.WatchEvent.Kind.Name(event.kind), msgspec.json.decode(event.object.json))
                if response.synced:
                    request.revision = response.revision
                if request.revision:  # the first rows wait for each other, so that their columns are aligned
                    printer.flush()
        except ApiError as error:
            printer.flush()
            if error.reason == "Expired":  # for example, after a change of the kind's definition
                print_warnings([f"{error}. Starting the watch again"])
                return await _watch(session, client, target, namespace, options)
            if error.reason != "ServiceUnavailable" or not request.revision:
                raise
            await asyncio.sleep(0.5)


class _EventPrinter:
    """Prints watch events. The rows up to a `flush` are aligned with each other, and columns never get narrower."""

    def __init__(self, options: dict[str, Any], *, namespaces: bool) -> None:
        self._options = options
        self._namespaces = namespaces
        self._needs_headers = not options["no_headers"]
        self._rows: list[list[str]] = []
        self._widths: list[int] = []

    def add(self, event_type: str, document: Document) -> None:
        """Take an event's type, and its object or Table."""
        options = self._options
        if options["output"] not in (None, "wide"):
            if options["output_watch_events"]:
                document = {"type": event_type, "object": document}
            print_documents([document], options["output"], single=True, managed=options["show_managed_fields"])
            return
        rows = _table_rows(document, options, namespaces=self._namespaces, headers=self._needs_headers)
        if options["output_watch_events"]:
            for index, row in enumerate(rows):
                is_header = self._needs_headers and index == 0
                row.insert(0, "EVENT" if is_header else event_type.ljust(len("MODIFIED")))
        self._needs_headers = False
        self._rows += rows

    def flush(self) -> None:
        print_rows(self._rows, self._widths)
        self._rows = []
        sys.stdout.flush()
