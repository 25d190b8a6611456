"""`cluster ca`: the cluster's CAs, and the progress of a rotation."""

from __future__ import annotations

import asyncio
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option

POLL_S: Final = 1.0


@click.command()
@duration_option("--wait", text="Wait up to this long for all nodes, such as 2m, and fail if any is left.")
@format_option
@click.pass_obj
def ca(session: Session, wait: float | None, output: str) -> int:
    """Show the CAs that the leader trusts, and the nodes that a CA rotation still waits for.

    `steer-control pki rotate-ca` rotates the CA.

    \b
    Examples:
      steer cluster ca
      steer cluster ca --wait 2m
    """

    async def work(client: AsyncClient) -> pb.CaStatusResponse:
        clock = SystemClock()
        deadline = clock.monotonic() + (wait or 0.0)
        while True:
            status: pb.CaStatusResponse = await client.transport.unary("Cluster", "CaStatus", pb.CaStatusRequest())
            if not status.outdated_nodes or clock.monotonic() >= deadline:
                return status
            await asyncio.sleep(POLL_S)

    status = session.run(work)
    if output in DATA_FORMATS:
        authorities = [{"hash": a.hash, "expires": a.expires, "signs": a.signs} for a in status.authorities]
        print_data(output, {"authorities": authorities, "outdatedNodes": list(status.outdated_nodes)})
    else:
        rows = [[a.hash, "signs" if a.signs else "trusted", a.expires] for a in status.authorities]
        print_rows([["HASH", "ROLE", "EXPIRES"], *rows])
        if status.outdated_nodes:
            print_line(f"Do not take the next step yet. Waiting for nodes: {', '.join(status.outdated_nodes)}")
        elif len(status.authorities) > 1:
            print_line("All nodes are ready for the next step.")
    return 1 if wait is not None and status.outdated_nodes else 0
