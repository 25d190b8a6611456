"""`trace`: a timeline of the steps from a change until its containers were ready."""

from __future__ import annotations

import datetime as dt
import os
import shutil
from collections.abc import Iterator
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.clock import SystemClock, parse_time
from steersman.traces import Span, Trace
from steersman_cli.commands.insight.changes import change_named
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data
from steersman_cli.framework.session import Session
from steersman_common.text.terminal import printable

ENDPOINTS: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
DEFAULT_WIDTH: Final = 100
MIN_BAR_WIDTH: Final = 30
COLOURS: Final = {"schedule": "cyan", "setup": "blue", "pull": "magenta", "start": "yellow", "probe": "green"}


@click.command()
@click.argument("what", nargs=-1, metavar="REVISION | TYPE NAME | TYPE/NAME")
@format_option
@click.pass_obj
def trace(session: Session, what: tuple[str, ...], output: str) -> int:
    """Show a timeline from a change until its containers were ready.

    If OTEL_EXPORTER_OTLP_ENDPOINT is set, the trace is also exported there. That needs the extra `tracing`.

    \b
    Examples:
      steer trace deploy/web
      steer trace 812 -o json
    """

    async def work(client: AsyncClient) -> Trace:
        return await client.trace(await change_named(session, client, what), timeout=session.timeout)

    timeline = session.run(work)
    if output in DATA_FORMATS:
        print_data(output, timeline.to_dict())
    else:
        for line in waterfall(timeline, SystemClock().now(), shutil.get_terminal_size((DEFAULT_WIDTH, 0)).columns):
            click.echo(line)
    endpoint = next((os.environ[name] for name in ENDPOINTS if os.environ.get(name)), "")
    if endpoint:
        from steersman_cli.otlp import export  # noqa: PLC0415 - an optional extra, and slow to import

        click.echo(f"sent {export(timeline, SystemClock().now())} spans to {endpoint}", err=True)
    return 0


def waterfall(timeline: Trace, now: dt.datetime, width: int = DEFAULT_WIDTH) -> Iterator[str]:
    """Render a trace as a waterfall chart, with one line for each span."""
    started_at, total_s = parse_time(timeline.span.start), max(timeline.seconds, 0.001)
    state = "until everything was ready" if timeline.done else "so far, not yet ready"
    if not timeline.span.spans:
        yield f"{printable(timeline.span.name)} (revision {timeline.revision}): no containers had to be started"
        return
    if timeline.summary:
        yield printable(timeline.summary)
    yield f"{printable(timeline.span.name)} (revision {timeline.revision}): {seconds(timeline.seconds)} {state}"
    rows = list(_rows(timeline.span.spans, 0))
    names = [f"{'  ' * depth}{printable(span.name)}" for depth, span in rows]
    max_name_width = max(width - MIN_BAR_WIDTH - 12, 20)
    name_width = min(max(map(len, names), default=0), max_name_width)
    bar_width = max(width - name_width - 12, MIN_BAR_WIDTH)
    for name, (_, span) in zip(names, rows, strict=True):
        ended = parse_time(span.end) if span.end else now
        start = min(max((parse_time(span.start) - started_at).total_seconds() / total_s, 0.0), 1.0)
        fraction = min(max((ended - parse_time(span.start)).total_seconds() / total_s, 0.0), 1.0 - start)
        left = min(int(start * bar_width), bar_width - 1)
        length = min(max(round(fraction * bar_width), 1), bar_width - left)
        bar = click.style("█" * length, fg=COLOURS.get(span.kind))
        duration = seconds((ended - parse_time(span.start)).total_seconds()) + ("" if span.end else " …")
        label = name if len(name) <= name_width else f"{name[: name_width - 1]}…"
        yield f"{label.ljust(name_width)}  {' ' * left}{bar}{' ' * (bar_width - left - length)} {duration}"
    if timeline.shares and timeline.done:  # the shares omit unfinished steps
        yield "share of pod startup time: " + ", ".join(
            f"{kind} {share:.0%}" for kind, share in timeline.shares.items()
        )


def _rows(spans: tuple[Span, ...], depth: int) -> Iterator[tuple[int, Span]]:
    for span in spans:
        yield depth, span
        yield from _rows(span.spans, depth + 1)


def seconds(value: float) -> str:
    """A duration with three digits.

    >>> seconds(0.0123), seconds(1.234), seconds(75.0)
    ('12 ms', '1.23 s', '75.0 s')
    """
    return f"{value * 1000:.0f} ms" if value < 1 else f"{value:.2f} s" if value < 10 else f"{value:.1f} s"
