"""`explain`: show the documentation of fields, from the cluster's schemas."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

import click

from steersman.client import AsyncClient
from steersman.v1 import objects_pb2 as pb
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session, program

WIDTH: Final = 76  # of a line of prose, before which there are four blanks
ENUM_SHOWN: Final = 4  # values of a field in a list of fields; the field's own page has all
Schema = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Schemas:
    """Schemas that refer to each other by name."""

    named: Mapping[str, Schema]

    def target(self, schema: Schema) -> str:
        """The name of the schema that this one refers to, or nothing."""
        reference = schema.get("$ref") or next((one["$ref"] for one in schema.get("allOf", ()) if "$ref" in one), "")
        return str(reference).rpartition("/")[2]

    def chain(self, schema: Schema) -> Iterator[Schema]:
        """The schema, what it refers to, and what the items or values of that are: all that describe a place."""
        yield schema
        if name := self.target(schema):
            yield from self.chain(self.named[name])
        for part in ("items", "additionalProperties"):
            if isinstance(schema.get(part), dict):
                yield from self.chain(schema[part])

    def fields(self, schema: Schema) -> tuple[Schema, frozenset[str]]:
        """The fields below a place, in it or in its items, and which of them are required."""
        for one in self.chain(schema):
            if "properties" in one:
                return one["properties"], frozenset(one.get("required", ()))
        return {}, frozenset()

    def type_of(self, schema: Schema) -> str:
        """The type as people write it: []Container, map[string]string, Object."""
        if name := self.target(schema):
            plain = self.named[name].get("type", "object")  # a time is a string, but int-or-string has its own name
            return name.rpartition(".")[2] if plain == "object" else str(plain)
        if "items" in schema:
            return f"[]{self.type_of(schema['items'])}"
        if isinstance(schema.get("additionalProperties"), dict):
            return f"map[string]{self.type_of(schema['additionalProperties'])}"
        kind = str(schema.get("type", "Object"))
        return "Object" if kind == "object" else kind


def _described(schemas: Iterable[Schema]) -> list[str]:
    """The lines of all that is said in some schemas."""
    texts = [str(schema["description"]) for schema in schemas if schema.get("description")]
    return [line for text in texts for line in wrapped(text)] or ["<no description>"]


def wrapped(text: str) -> list[str]:
    """Prose in lines; its own line breaks stay."""
    lines = []
    for paragraph in text.split("\n"):
        lines += textwrap.wrap(paragraph, WIDTH, break_long_words=False, break_on_hyphens=False) or [""]
    return lines


def explained(answer: pb.SchemaResponse, path: list[str], *, recursive: bool) -> Iterator[str]:
    """The lines about a kind, or about the field that a path leads to. Raises click.ClickException at a field that
    is not there.
    """
    schemas = Schemas(json.loads(answer.schemas))
    group, _, version = answer.kind.api_version.rpartition("/")
    if group:
        yield f"GROUP:      {group}"
    yield f"KIND:       {answer.kind.kind}"
    yield f"VERSION:    {version}"
    yield ""
    place: Schema = schemas.named[answer.root]
    for name in path:
        fields, _ = schemas.fields(place)
        if name not in fields:
            raise click.ClickException(f'field "{name}" does not exist')
        place = fields[name]
    if path:
        yield f"FIELD: {path[-1]} <{schemas.type_of(place)}>"
        if values := _values(schemas, place):
            yield "ENUM:"
            yield from (f"    {value}" for value in values)
        else:
            yield ""
        yield ""
    yield "DESCRIPTION:"
    yield from (f"    {line}".rstrip() for line in _described(schemas.chain(place)))
    yield ""
    if schemas.fields(place)[0]:
        yield "FIELDS:"
        yield from _listed(schemas, place, "  ", frozenset(), recursive=recursive)
    yield ""


def _values(schemas: Schemas, schema: Schema) -> list[str]:
    return next((sorted(map(str, one["enum"])) for one in schemas.chain(schema) if "enum" in one), [])


def _listed(schemas: Schemas, place: Schema, indent: str, within: frozenset[str], *, recursive: bool) -> Iterator[str]:
    """A line for each field; what it means, or, `recursive`, the fields below it, not repeating an enclosing type."""
    fields, required = schemas.fields(place)
    for name, field in sorted(fields.items()):
        yield f"{indent}{name}\t<{schemas.type_of(field)}>{' -required-' if name in required else ''}"
        if values := _values(schemas, field):
            yield f"{indent}enum: {', '.join(values[:ENUM_SHOWN])}{', ....' if len(values) > ENUM_SHOWN else ''}"
        if not recursive:
            yield from (f"{indent}  {line}".rstrip() for line in _described([field]))
            yield ""
            continue
        types = frozenset(target for one in schemas.chain(field) if (target := schemas.target(one)))
        if not types & within:
            yield from _listed(schemas, field, indent + "  ", within | types, recursive=True)


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE[.FIELD…]")
@click.option("--recursive", is_flag=True, help="List all nested fields, without descriptions.")
@click.option("--api-version", default="", metavar="GROUP/VERSION", help="API version of the resource to explain.")
@click.pass_obj
def explain(session: Session, what: tuple[str, ...], recursive: bool, api_version: str) -> None:
    """Show the documentation of a resource and its fields.

    \b
    Examples:
      steer explain pod.spec.containers
      steer explain deployment --recursive
    """
    if not what:
        raise click.ClickException(
            f'You must specify the type of resource to explain. Use "{program()} api-resources" for a complete list '
            f"of supported resources."
        )
    if len(what) > 1:
        raise click.ClickException("We accept only this format: explain RESOURCE")
    kind, *path = what[0].split(".")

    async def ask(client: AsyncClient) -> pb.SchemaResponse:
        info = await session.kind(client, kind, api_version)
        return await client.schema(f"{info.api_version}/{info.kind}", timeout=session.timeout)

    for line in explained(session.run(ask), path, recursive=recursive):
        print_line(line)
