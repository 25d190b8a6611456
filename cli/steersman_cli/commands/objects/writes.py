"""The options and result output that all writing commands share."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any, Final

import click

from steersman.client import AsyncClient, encode
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_cli.formats.documents import managed_fields_option, output_option, print_documents
from steersman_cli.framework.errors import print_errors, with_context
from steersman_cli.framework.options import F, dry_run_option, option_group
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.session import FIELD_MANAGER, Session, Target, label_of
from steersman_common.changes import LAST_APPLIED
from steersman_common.text.gojson import go_json
from steersman_storage.errors import OperationError
from steersman_storage.updates import Change, Update, update_object

VALIDATIONS: Final = {"strict": "STRICT", "warn": "WARN", "ignore": "IGNORE", "true": "STRICT", "false": "IGNORE"}
validate_option = click.option(
    "--validate",
    type=click.Choice(list(VALIDATIONS)),
    default="strict",
    help="How to handle unknown or duplicate fields: fail (strict), warn, or ignore them.  [default: strict]",
)


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """How one command writes and reports the result."""

    dry_run: str = "none"  # "server" sends the request without persisting it, and "client" only prints
    output: str | None = None
    managed: bool = False
    field_manager: str = FIELD_MANAGER
    save_config: bool = False
    validation: str = ""
    collected: list[Document] | None = None  # if set, the results are added to it instead of being printed
    _printed: list[str] = field(default_factory=list)  # the names of the objects that were printed so far

    def options(self, client: AsyncClient) -> pb.WriteOptions:
        """Build the write options of a request."""
        options = client.options(dry_run=self.dry_run == "server", validation=self.validation)
        options.field_manager = self.field_manager
        return options

    def prepared(self, document: Document) -> Document:
        """Add the last-applied annotation if --save-config was passed."""
        if not self.save_config:
            return document
        metadata = document.get("metadata") or {}
        annotations = {**(metadata.get("annotations") or {}), LAST_APPLIED: last_applied_json(document)}
        return {**document, "metadata": {**metadata, "annotations": annotations}}

    def print_result(self, document: Document, outcome: str) -> None:
        """Print the object in the requested format, or else its name and the outcome, such as "created"."""
        name = document["metadata"].get("name", "")
        if self.collected is not None:
            self.collected.append(document)
            return
        if self.output:
            if self.output == "yaml" and self._printed:
                click.echo("---")
            self._printed.append(name)
            print_documents([document], self.output, single=True, managed=self.managed)
            return
        suffix = {"server": " (server dry run)", "client": " (dry run)"}.get(self.dry_run, "")
        print_line(f"{label_of(document['apiVersion'], document['kind'], name)} {outcome}{suffix}")

    async def update(
        self, session: Session, client: AsyncClient, target: Target, namespace: str, change: Change, **settings: Any
    ) -> Update:
        """Call `update_object` with these options and further `settings`, and show the server's warnings."""
        update = await update_object(
            client,
            target.key,
            target.names[0],
            namespace,
            change,
            options=self.options(client),
            send=self.dry_run != "client",
            timeout=session.timeout,
            **settings,
        )
        print_warnings(update.warnings)
        return update

    async def create(self, session: Session, client: AsyncClient, document: Document, outcome: str = "created") -> None:
        """Create one object and report it. Raises ApiError."""
        if self.dry_run == "client":
            self.print_result(self.prepared(document), outcome)
        else:
            self.print_result(await self.request(session, client, document), outcome)

    async def request(self, session: Session, client: AsyncClient, document: Document) -> Document:
        """Create one object; return it as it is stored. Raises ApiError."""
        if self.save_config:
            document = await _with_namespace(session, client, document)
        request = pb.CreateRequest(
            object=pb.Object(json=encode(self.prepared(document))),
            namespace=session.namespace,
            options=self.options(client),
        )
        return await send_write(session, client, "Create", request)


async def _with_namespace(session: Session, client: AsyncClient, document: Document) -> Document:
    """Fill in a namespaced object's namespace, because kubectl includes it in the last-applied annotation."""
    metadata = document.get("metadata") or {}
    kind = document.get("kind"), document.get("apiVersion")
    if metadata.get("namespace") or not any(
        info.namespaced and (info.kind, info.api_version) == kind for info in await session.kinds(client)
    ):
        return document
    return {**document, "metadata": {**metadata, "namespace": session.namespace}}


def last_applied_json(manifest: Document, namespace: str = "") -> str:
    """Serialize a manifest for the last-applied annotation, byte for byte as kubectl does."""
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


def write_options(
    manager: str, *, client: bool = True, save_config: bool = False, validate: bool = False
) -> Callable[[F], F]:
    """Add the write options, and pass them to the command as `write_flags`. `manager` is the default field manager."""

    def decorate(function: F) -> F:
        @functools.wraps(function)
        def command(*arguments: Any, **options: Any) -> Any:
            write_flags = WriteOptions(
                options.pop("dry_run"),
                options.pop("output"),
                options.pop("show_managed_fields"),
                options.pop("field_manager"),
                options.pop("save_config", False),
                VALIDATIONS[options.pop("validate")] if validate else "",
            )
            return function(*arguments, write_flags=write_flags, **options)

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
        if validate:
            added.append(validate_option)
        if save_config:
            note = "Save the configuration in the object's annotation, for a later `apply`."
            added.append(click.option("--save-config", is_flag=True, help=note))
        return option_group(*added)(command)  # type: ignore[return-value]

    return decorate


async def run_all(writes: Iterable[tuple[str, Coroutine[Any, Any, None]]]) -> int:
    """Run all operations even if some fail. Then print the failures, and return the exit code.

    Each operation comes with a prefix for its error, such as `error when creating "web.yaml"`. The prefix may be empty.
    """
    failures: list[Exception] = []
    for prefix, write in writes:
        try:
            await write
        except (ApiError, click.ClickException, OperationError) as error:
            failures.append(with_context(prefix, error) if prefix and isinstance(error, ApiError) else error)
    print_errors(*failures)
    return 1 if failures else 0
