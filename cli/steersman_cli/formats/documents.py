"""Machine-readable output, chosen by `-o`: JSON, YAML, names, templates, custom columns.

The output matches kubectl's wherever scripts may depend on it: field order, YAML quoting, a List around several
objects, and no managedFields in JSON and YAML unless they are requested.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from steersman.document import Document
from steersman.texts import read_text
from steersman_cli.framework.options import F, option_group
from steersman_cli.framework.output import print_rows
from steersman_cli.framework.session import label_of
from steersman_cli.framework.yamltext import yaml_text

PLAIN: Final = ("json", "name", "yaml")
# Formats that are written as FORMAT=TEMPLATE.
TEMPLATES: Final = ("custom-columns", "go-template", "jsonpath", "jsonpath-as-json")
_FROM_FILES: Final = {
    "custom-columns-file": "custom-columns",
    "go-template-file": "go-template",
    "jsonpath-file": "jsonpath",
    "templatefile": "go-template",
}


class _StrictFormat(str):
    """A template format that fails on a missing key."""

    __slots__ = ()


class _OutputFormat(click.ParamType):  # type: ignore[type-arg]  # not generic in older releases of click
    """The value of `-o`: a format's name, or `FORMAT=TEMPLATE`. A template file is read during parsing."""

    name = "form"

    def __init__(self, *extra: str) -> None:
        self.plain = (*PLAIN, *extra)

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:  # noqa: ARG002
        output, _, template = str(value).partition("=")
        if ctx and output not in self.plain:
            template = ctx.meta.get("template") or template
        output = "go-template" if output == "template" else output
        if output in self.plain and not template:
            return output
        if output not in (*TEMPLATES, *_FROM_FILES):
            allowed = ",".join(sorted((*self.plain, *TEMPLATES, *_FROM_FILES)))
            raise click.ClickException(
                f'unable to match a printer suitable for the output format "{value}", allowed formats are: {allowed}'
            )
        if not template:
            raise click.ClickException(f"template format specified but no template given: use -o {output}=…")
        if output in _FROM_FILES:
            try:
                template = read_text(Path(template))
            except OSError as error:
                raise click.ClickException(f"error reading template {template}, {error.strerror}") from None
            except ValueError as error:
                raise click.ClickException(f"error reading template {template}, {error}") from None
            if output == "custom-columns-file":
                heads, paths = (line.split() for line in template.splitlines()[:2])
                template = ",".join(f"{head}:{path}" for head, path in zip(heads, paths, strict=True))
            output = _FROM_FILES[output]
        return f"{output}={template}"


def output_option(*extra: str, help: str = "Output format.") -> Callable[[F], F]:  # noqa: A002 - as click calls it
    """Add `-o` to a command that prints objects. `extra` lists the command's additional formats."""
    metavar = "|".join((*PLAIN, *extra, "jsonpath=…", "custom-columns=…"))
    return option_group(
        click.option("-o", "--output", type=_OutputFormat(*extra), metavar=metavar, callback=_with_template, help=help),
        click.option(
            "--template",
            is_eager=True,
            expose_value=False,
            callback=_remember,
            help="Template for -o go-template or -o jsonpath, or its file for -o go-template-file.",
        ),
        click.option(
            "--allow-missing-template-keys/--no-allow-missing-template-keys",
            default=True,
            is_eager=True,
            expose_value=False,
            callback=_remember,
            help="Ignore keys that a template uses and the object lacks.  [default: ignore]",
        ),
    )


def _remember(context: click.Context, option: click.Parameter, value: Any) -> None:
    context.meta[str(option.name)] = value


def _with_template(context: click.Context, _option: click.Parameter, output: str | None) -> str | None:
    """Combine `-o` with the template flags, so that a command gets one value."""
    if output is None and (template := context.meta.get("template")):
        output = f"go-template={template}"
    if output and context.meta.get("allow_missing_template_keys") is False:
        return _StrictFormat(output)
    return output


managed_fields_option = click.option(
    "--show-managed-fields", is_flag=True, help="Keep managedFields when printing objects as JSON or YAML."
)


def print_documents(
    documents: Iterable[Document], output: str, *, single: bool, managed: bool = False, headers: bool = True
) -> None:
    """Print documents in a `-o` format. They are wrapped in a List unless a `single` object was requested."""
    items = list(documents)
    strict = isinstance(output, _StrictFormat)
    output, _, template = output.partition("=")
    if output == "name":
        for document in items:
            click.echo(label_of(document["apiVersion"], document["kind"], document["metadata"]["name"]))
        return
    if output == "custom-columns":
        from steersman_cli.formats.columns import table_of  # noqa: PLC0415 - seldom needed

        print_rows(table_of(template, items, headers=headers))
        return
    if output in ("json", "yaml") and not managed:
        items = [without_managers(document) for document in items]
    root = items[0] if single and len(items) == 1 else list_of(items)
    if output == "json":
        click.echo(msgspec.json.format(msgspec.json.encode(root, order="sorted"), indent=4))
    elif output == "yaml":
        click.echo(yaml_text(root), nl=False)
    else:
        click.echo(_render_template(output, template, root, strict=strict), nl=False)


def list_of(documents: Sequence[Document]) -> Document:
    """Wrap objects in a v1 List."""
    return {"apiVersion": "v1", "items": list(documents), "kind": "List", "metadata": {"resourceVersion": ""}}


def without_managers(document: Document) -> Document:
    """The document without managedFields."""
    metadata = document.get("metadata")
    if not metadata or "managedFields" not in metadata:
        return document
    return {**document, "metadata": {key: value for key, value in metadata.items() if key != "managedFields"}}


def _render_template(output: str, template: str, document: Document, *, strict: bool) -> str:
    if output == "go-template":
        from steersman_cli.formats.gotemplate import GoTemplate, GoTemplateError  # noqa: PLC0415 - seldom needed

        try:
            return GoTemplate(template).render(document, strict=strict)
        except GoTemplateError as error:
            raise click.ClickException(f'error executing template "{template}": {error}') from None
    from steersman_common.text.jsonpath import JsonPathError, Template  # noqa: PLC0415

    try:
        parsed = Template(template)
    except JsonPathError as error:
        raise click.ClickException(f"error parsing jsonpath {template}, {error}") from None
    try:
        if output == "jsonpath":
            return parsed.render(document, strict=strict)
        values = msgspec.json.encode(parsed.values(document, strict=strict), order="sorted")
        return msgspec.json.format(values, indent=4).decode() + "\n"
    except JsonPathError as error:
        raise click.ClickException(
            f'error executing jsonpath "{template}": Error executing template: {error}'
        ) from None
