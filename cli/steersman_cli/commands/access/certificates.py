"""`certificate approve` and `deny`: decide on CertificateSigningRequests."""

from __future__ import annotations

from typing import Final

import click

from steersman.client import AsyncClient
from steersman.clock import SystemClock, rfc3339
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session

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


async def _decide(session: Session, client: AsyncClient, name: str, verb: str) -> None:
    kind, opposite = DECISIONS[verb]
    document = await client.get(RESOURCE, name, "", timeout=session.timeout)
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
        await client.update(document, subresource="approval", timeout=session.timeout)
    print_line(f"certificatesigningrequest.certificates.k8s.io/{name} {kind.lower()}")


def _command(verb: str, text: str) -> None:
    @certificate.command(verb, help=f"{text}\n\n\b\nExamples:\n  steer certificate {verb} ann")
    @click.argument("names", nargs=-1, required=True, metavar="NAME…")
    @click.pass_obj
    def decide(session: Session, names: tuple[str, ...]) -> None:
        async def work(client: AsyncClient) -> None:
            for name in names:
                await _decide(session, client, name, verb)

        session.run(work)


_command("approve", "Approve a certificate signing request.")
_command("deny", "Deny a certificate signing request.")
