"""`report`: write the cluster's recent history to a file for a bug report."""

from __future__ import annotations

import gzip
import io
import json
from pathlib import Path

import click

from steersman._files import open_atomically
from steersman.client import AsyncClient
from steersman.frames import read_frame
from steersman.v1 import simulation_pb2 as pb
from steersman_cli.framework.output import format_option, print_outcome
from steersman_cli.framework.session import Session


@click.command()
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False), default="steersman-report.gz")
@click.option(
    "--since",
    default="",
    metavar="MOMENT",
    help="Start of the report: a duration ago, a time or a revision.  [default: 10m]",
)
@click.option(
    "--include-values",
    is_flag=True,
    help="Keep variables, arguments, ConfigMaps and the other values that may be passwords. Secrets are still replaced.",
)
@format_option
@click.pass_obj
def report(session: Session, file: Path, since: str, include_values: bool, output: str) -> None:
    """Write the cluster's recent history to a file for a bug report.

    Values that may be passwords are replaced with markers. `steer replay` reads the file.

    \b
    Examples:
      steer report --since 30m report.gz
    """
    request = pb.ReportRequest(since=since, include_values=include_values)

    async def work(client: AsyncClient) -> None:
        with open_atomically(file, 0o600) as raw, gzip.GzipFile("", "wb", 6, raw) as stream:
            async for chunk in client.transport.stream("Simulation", "Report", request):
                if not stream.tell() and not include_values:
                    _require_redacted(chunk.data)
                stream.write(chunk.data)

    session.run(work)
    size = file.stat().st_size
    warning = ". It may contain passwords: share it only with people whom you trust" if include_values else ""
    print_outcome(output, {"file": str(file), "bytes": size}, f"{file}: {size} bytes{warning}")


def _require_redacted(header: bytes) -> None:
    # Serves 0.9.0: its members replace only the values of Secrets.
    if not json.loads(read_frame(io.BytesIO(header))).get("redacted"):
        raise click.ClickException(
            "this member is too old to remove passwords from a report: upgrade it, or accept them with --include-values"
        )
