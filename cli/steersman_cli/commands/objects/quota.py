"""`set quota`: set the limits of a ResourceQuota."""

from __future__ import annotations

import click

from steersman import quantity
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.commands.objects.writes import WriteOptions, send_write, write_options
from steersman_cli.framework.options import parse_pairs
from steersman_cli.framework.session import Session


@click.command()
@click.argument("name")
@click.option(
    "--hard", required=True, metavar="RESOURCE=QUANTITY,…", help="Hard limits, such as pods=10,requests.cpu=4."
)
@write_options("steer-set", client=False)
@click.pass_obj
def quota(session: Session, name: str, hard: str, write_flags: WriteOptions) -> None:
    """Set the limits of a ResourceQuota, and create it if it does not exist.

    \b
    Examples:
      steer set quota team --hard pods=10
    """
    amounts = {resource: quantity.canonical(amount) for resource, amount in parse_pairs(hard).items()}

    async def work(client: AsyncClient) -> None:
        request = client.patch_request("v1/ResourceQuota", name, {"spec": {"hard": amounts}}, session.namespace)
        request.options.CopyFrom(write_flags.options(client))
        try:
            write_flags.print_result(await send_write(session, client, "Patch", request), "quota updated")
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            document = {
                "apiVersion": "v1",
                "kind": "ResourceQuota",
                "metadata": {"name": name},
                "spec": {"hard": amounts},
            }
            await write_flags.create(session, client, document)

    session.run(work)
