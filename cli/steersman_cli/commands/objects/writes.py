"""The options and result output that all writing commands share."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass
from typing import Any

import click

from steersman.client import AsyncClient, encode
from steersman.errors import ApiError
from steersman.manifests import Document
from steersman.v1 import objects_pb2 as pb
from steersman_cli.formats.documents import managed_fields_option, output_option, print_documents
from steersman_cli.framework.errors import print_errors, with_context
from steersman_cli.framework.options import F
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.session import FIELD_MANAGER, Session, label_of
from steersman_common.changes import LAST_APPLIED
from steersman_common.gojson import go_json


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """How one command writes and reports the result."""

    dry_run: str = "none"  # "server": all but the write; "client": nothing is even asked
    output: str | None = None
    managed: bool = False
    field_manager: str = FIELD_MANAGER
    save_config: bool = False

    def options(self, client: AsyncClient, validation: str = "") -> pb.WriteOptions:
        """What goes with every request."""
        options = client.options(dry_run=self.dry_run == "server", validation=validation)
        options.field_manager = self.field_manager
        return options

    def prepared(self, document: Document) -> Document:
        """The document as it is sent: with itself in an annotation, if a later `apply` needs to know it."""
        if not self.save_config:
            return document
        metadata = document.get("metadata") or {}
        annotations = {**(metadata.get("annotations") or {}), LAST_APPLIED: last_applied_json(document)}
        return {**document, "metadata": {**metadata, "annotations": annotations}}

    def print_result(self, document: Document, done: str) -> None:
        """Show the object in the requested format, or say what was done to it."""
        if self.output:
            print_documents([document], self.output, single=True, managed=self.managed)
            return
        note = {"server": " (server dry run)", "client": " (dry run)"}.get(self.dry_run, "")
        print_line(f"{label_of(document['apiVersion'], document['kind'], document['metadata']['name'])} {done}{note}")

    async def create(
        self, session: Session, client: AsyncClient, document: Document, done: str = "created", validation: str = ""
    ) -> None:
        """Create one object and report it. Raises ApiError."""
        if self.dry_run == "client":
            self.print_result(self.prepared(document), done)
        else:
            self.print_result(await self.request(session, client, document, validation), done)

    async def request(
        self, session: Session, client: AsyncClient, document: Document, validation: str = ""
    ) -> Document:
        """Create one object; return it as it is stored. Raises ApiError."""
        if self.save_config:
            document = await _with_namespace(session, client, document)
        request = pb.CreateRequest(
            object=pb.Object(json=encode(self.prepared(document))),
            namespace=session.namespace,
            options=self.options(client, validation),
        )
        return await send_write(session, client, "Create", request)


async def _with_namespace(session: Session, client: AsyncClient, document: Document) -> Document:
    """The document with the namespace that it will be in, which kubectl notes too."""
    metadata = document.get("metadata") or {}
    kind = document.get("kind"), document.get("apiVersion")
    if metadata.get("namespace") or not any(
        info.namespaced and (info.kind, info.api_version) == kind for info in await session.kinds(client)
    ):
        return document
    return {**document, "metadata": {**metadata, "namespace": session.namespace}}


def last_applied_json(manifest: Document, namespace: str = "") -> str:
    """A manifest as the annotation holds it, the same bytes as kubectl's: with its namespace, without the annotation."""
    metadata = {**({"namespace": namespace} if namespace else {}), **(manifest.get("metadata") or {})}
    others = {key: value for key, value in (metadata.get("annotations") or {}).items() if key != LAST_APPLIED}
    plain = {**manifest, "metadata": {**metadata, "annotations": others}}
    return go_json(plain) + "\n"


async def send_write(session: Session, client: AsyncClient, method: str, request: Any) -> Document:
    """Send one write, show its warnings, return the object as it is stored. Raises ApiError."""
    answer = await client.transport.unary(
        "Objects", method, request, timeout=session.timeout, idempotent=method != "Create"
    )
    print_warnings(answer.warnings)
    return json.loads(answer.object.json)


def dry_run_option(*, client: bool = True) -> Callable[[F], F]:
    """`--dry-run`; `client` where the object is known without a cluster."""
    choices = ["none", "server", "client"] if client else ["none", "server"]
    text = (
        "With server, send the request without persisting it. With client, only print the result."
        if client
        else "With server, send the request without persisting it."
    )
    return click.option("--dry-run", type=click.Choice(choices), default="none", help=text)


def write_options(manager: str, *, client: bool = True, save_config: bool = False) -> Callable[[F], F]:
    """The options of a command that writes, handed to it as one `how`; `manager` owns the fields by default."""

    def decorate(function: F) -> F:
        @functools.wraps(function)
        def command(*arguments: Any, **options: Any) -> Any:
            how = WriteOptions(
                options.pop("dry_run"),
                options.pop("output"),
                options.pop("show_managed_fields"),
                options.pop("field_manager"),
                options.pop("save_config", False),
            )
            return function(*arguments, how=how, **options)

        added = [
            dry_run_option(client=client),
            output_option(help="Print the resulting objects in this format."),
            managed_fields_option,
            click.option(
                "--field-manager",
                default=manager,
                metavar="NAME",
                help="Name of the manager that is recorded as the owner of the written fields.",
            ),
        ]
        if save_config:
            note = "Save the configuration in the object's annotation, for a later `apply`."
            added.append(click.option("--save-config", is_flag=True, help=note))
        for option in reversed(added):
            command = option(command)
        return command  # type: ignore[return-value]

    return decorate


async def run_all(writes: Iterable[tuple[str, Coroutine[Any, Any, None]]]) -> int:
    """Run several operations, continuing after failures, and report those last; return the exit code.

    Each comes with a prefix for its error, such as `error when creating "web.yaml"`, or nothing.
    """
    failures: list[Exception] = []
    for what, write in writes:
        try:
            await write
        except (ApiError, click.ClickException) as error:
            failures.append(with_context(what, error) if what and isinstance(error, ApiError) else error)
    print_errors(*failures)
    return 1 if failures else 0
