"""`cluster encryption` and `cluster rotate-encryption`: manage the keys that encrypt Secrets at rest."""

from __future__ import annotations

import asyncio
from typing import Any

import click

from steersman.client import AsyncClient
from steersman.v1 import encryption_pb2 as pb
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option

POLL_S = 0.5


@click.command()
@format_option
@click.pass_obj
def encryption(session: Session, output: str) -> None:
    """Show the encryption keys that each member has, and the keys that its stored data needs.

    \b
    Examples:
      steer cluster encryption
    """
    _show(session.call("Encryption", "EncryptionStatus", pb.EncryptionStatusRequest()), output)


@click.command("rotate-encryption")
@duration_option("--timeout", default="5m", text="How long to wait for all members to finish.")
@format_option
@click.pass_obj
def rotate_encryption(session: Session, timeout: float, output: str) -> None:
    """Re-encrypt the stored data on every member with the newest key.

    First create a key with `steer-control pki encryption-key --rotate --dir PKI_DIR`, and copy encryption-keys.json
    to every member. Afterwards this command lists the old keys that no member needs. Older snapshots still need them,
    so save a copy of the file before you remove one.

    \b
    Examples:
      steer cluster rotate-encryption --timeout 10m
    """

    async def work(client: AsyncClient) -> pb.EncryptionStatusResponse:
        request = pb.RotateEncryptionRequest()
        answer: pb.EncryptionStatusResponse = await client.transport.unary(
            "Encryption", "RotateEncryption", request, timeout=session.timeout
        )
        requested = answer.requested
        try:
            async with asyncio.timeout(timeout):
                while not (answer.done and answer.requested >= requested):
                    await asyncio.sleep(POLL_S)
                    answer = await client.transport.unary(
                        "Encryption", "EncryptionStatus", pb.EncryptionStatusRequest(), timeout=session.timeout
                    )
        except TimeoutError:
            unfinished = ", ".join(member.name for member in answer.members if member.rewritten < requested)
            raise click.ClickException(
                f"re-encryption on {unfinished} did not finish within {timeout:g}s and continues in the background; check it "
                "with `steer cluster encryption`"
            ) from None
        return answer

    answer = session.run(work)
    _show(answer, output)
    if output != "text":
        return
    for key in answer.droppable:
        click.echo(
            f"key {key} is no longer needed by the members. Older snapshots still need it, so save a copy of "
            f"encryption-keys.json. Then remove the key with `steer-control pki encryption-key --drop {key} "
            "--dir PKI_DIR`"
        )


def document(answer: pb.EncryptionStatusResponse) -> dict[str, Any]:
    """The status for `-o json`. `rewritten` is null before the first rotation."""
    return {
        "requested": answer.requested,
        "done": answer.done,
        "droppable": list(answer.droppable),
        "members": [
            {
                "name": member.name,
                "keys": list(member.keys),
                "encryptsWith": member.seals_with,
                "diskNeeds": list(member.on_disk),
                "rewritten": member.rewritten >= answer.requested if answer.requested else None,
                "problem": member.problem,
            }
            for member in answer.members
        ],
    }


def _show(answer: pb.EncryptionStatusResponse, output: str) -> None:
    if output in DATA_FORMATS:
        print_data(output, document(answer))
        return
    rows = [["MEMBER", "KEYS", "ENCRYPTS WITH", "DISK NEEDS", "REWRITTEN", "PROBLEM"]]
    for member in answer.members:
        done = "-" if not answer.requested else "yes" if member.rewritten >= answer.requested else "no"
        keys, needs = ",".join(member.keys), ",".join(member.on_disk)
        rows.append([member.name, keys or "-", member.seals_with or "-", needs or "-", done, member.problem or "-"])
    print_rows(rows)
