"""`certificate approve` and `deny`: decide on CertificateSigningRequests."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import click

from steersman.client import AsyncClient
from steersman.clock import SystemClock, rfc3339
from steersman.document import Document
from steersman_cli.commands.objects.selection import select_objects
from steersman_cli.commands.objects.writes import WriteOptions, run_all
from steersman_cli.formats.documents import managed_fields_option, output_option
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.manifests import files_option, recursive_option
from steersman_cli.framework.options import ignored_option
from steersman_cli.framework.session import Session, Target
from steersman_storage.updates import APPROVAL

RESOURCE: Final = "certificatesigningrequests"
# For each verb: the condition to add, and the condition that conflicts with it.
DECISIONS: Final = {"approve": ("Approved", "Denied"), "deny": ("Denied", "Approved")}


@click.group(cls=LazyGroup)
def certificate() -> None:
    """Approve or deny certificate signing requests.

    \b
    Examples:
      steer certificate approve ann
    """


def _decide(verb: str, document: Document) -> None:
    kind, opposite = DECISIONS[verb]
    name = document["metadata"]["name"]
    if document["kind"] != "CertificateSigningRequest":
        raise click.ClickException(f'{document["kind"]} "{name}" is not a certificate signing request')
    conditions = document.setdefault("status", {}).setdefault("conditions", [])
    existing = {condition["type"] for condition in conditions}
    if opposite in existing:
        raise click.ClickException(f'certificate signing request "{name}" is already {opposite}')
    if kind not in existing:
        now = rfc3339(SystemClock().now())
        conditions.append(
            {
                "type": kind,
                "status": "True",
                "reason": f"Steer{verb.capitalize()}",
                "message": f"This CSR was {kind.lower()} by steer certificate {verb}.",
                "lastUpdateTime": now,
                "lastTransitionTime": now,
            }
        )


def _command(verb: str, text: str) -> None:
    @certificate.command(verb, help=f"{text}\n\n\b\nExamples:\n  steer certificate {verb} ann")
    @click.argument("names", nargs=-1, metavar="NAME…")
    @files_option
    @recursive_option
    @output_option()
    @managed_fields_option
    @ignored_option("--force", is_flag=True)  # kubectl then writes the unchanged request again
    @click.pass_obj
    def decide(session: Session, /, names: tuple[str, ...], **options: Any) -> int:
        if not names and not options["files"]:
            raise click.ClickException("one or more CSRs must be specified as <name> or -f <filename>")
        flags = WriteOptions(output=options["output"], managed=options["show_managed_fields"])
        what = tuple(name if "/" in name else f"{RESOURCE}/{name}" for name in names)

        async def handle_object(client: AsyncClient, target: Target, namespace: str) -> None:
            update = await flags.update(
                session, client, target, namespace, partial(_decide, verb), subresource=APPROVAL
            )
            flags.print_result(update.after, DECISIONS[verb][0].lower())

        async def work(client: AsyncClient) -> int:
            selected = await select_objects(session, client, what, options)
            return await run_all(("", handle_object(client, *item)) for item in selected)

        return session.run(work)


_command("approve", "Approve a certificate signing request.")
_command("deny", "Deny a certificate signing request.")
