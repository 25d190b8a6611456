"""`events`: list the events that controllers and agents record."""

from __future__ import annotations

from typing import Any

import click

from steersman_cli.commands.objects.get import all_namespaces_option, get
from steersman_cli.formats.documents import managed_fields_option, output_option
from steersman_cli.framework.options import chunk_size_option
from steersman_cli.framework.output import headers_option
from steersman_cli.framework.session import Session, targets


@click.command()
@all_namespaces_option
@click.option("--for", "subject", default="", metavar="TYPE/NAME", help="Show only the events of this object.")
@click.option("--types", default="", help="Show only events of this type: Normal or Warning.")
@click.option("-w", "--watch", is_flag=True, help="After listing the events, watch for more.")
@output_option("wide")
@managed_fields_option
@chunk_size_option
@headers_option
@click.pass_context
def events(context: click.Context, /, subject: str, types: str, watch: bool, **options: Any) -> int:
    """List events, oldest first.

    \b
    Examples:
      steer events --for pod/web-1
      steer events --types Warning --all-namespaces --watch
    """
    session: Session = context.obj
    type_names = {name.capitalize() for name in types.split(",") if name}
    if type_names - {"Normal", "Warning"}:
        raise click.ClickException("valid --types are Normal or Warning")
    selectors = [f"type={type_names.pop()}"] if len(type_names) == 1 else []
    if subject:
        if "/" not in subject:
            raise click.ClickException("--for must be in resource/name form")
        (target,) = session.read(lambda client: targets(session, client, [subject]))
        selectors += [f"involvedObject.kind={target.info.kind}", f"involvedObject.name={target.names[0]}"]
    sort_by = "" if watch else ".lastTimestamp"
    exit_code: int = context.invoke(
        get, what=("events",), field_selector=",".join(selectors), watch=watch, sort_by=sort_by, **options
    )
    return exit_code
