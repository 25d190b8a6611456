"""`events`: what controllers and agents report about objects."""

from __future__ import annotations

from typing import Any

import click

from steersman.cli.common.session import Session, targets
from steersman.cli.formats.documents import output_option
from steersman.cli.objects.get import everywhere_option, get


@click.command()
@everywhere_option
@click.option("--for", "subject", default="", metavar="TYPE/NAME", help="Only events of this object.")
@click.option("--types", default="", help="Only these types, as Warning.")
@click.option("-w", "--watch", is_flag=True, help="Go on and show new ones.")
@output_option("wide")
@click.option("--no-headers", is_flag=True, help="No line of column names.")
@click.pass_context
def events(context: click.Context, /, subject: str, types: str, watch: bool, **options: Any) -> int:
    """Show what happened, oldest first."""
    session: Session = context.obj
    selectors = [f"type={types}"] if types else []
    if subject:
        (target,) = session.run(lambda client: targets(session, client, [subject]))
        selectors += [f"involvedObject.kind={target.info.kind}", f"involvedObject.name={target.names[0]}"]
    sort_by = "" if watch else ".lastTimestamp"
    found: int = context.invoke(
        get, what=("events",), field_selector=",".join(selectors), watch=watch, sort_by=sort_by, **options
    )
    return found
