"""`report`: write the cluster's recent history to a file for a bug report."""

from __future__ import annotations

import gzip
from pathlib import Path

import click

from steersman._files import open_atomically
from steersman.client import AsyncClient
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
@format_option
@click.pass_obj
def report(session: Session, file: Path, since: str, output: str) -> None:
    """Write the cluster's recent history to a file for a bug report.

    The values of Secrets are removed. `steer replay` reads the file.

    \b
    Examples:
      steer report --since 30m report.gz
    """

    async def work(client: AsyncClient) -> None:
        with open_atomically(file, 0o600) as raw, gzip.GzipFile("", "wb", 6, raw) as stream:
            async for chunk in client.transport.stream("Simulation", "Report", pb.ReportRequest(since=since)):
                stream.write(chunk.data)

    session.run(work)
    size = file.stat().st_size
    print_outcome(
        output,
        {"file": str(file), "bytes": size},
        f"{file}: {size} bytes. ConfigMaps and environment variables are not redacted: review the file "
        "before you share it",
    )
