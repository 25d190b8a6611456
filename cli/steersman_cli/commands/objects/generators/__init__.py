"""Objects generated from command-line arguments: the subcommands of `steer create`.

A generator is a function from a name and options to a document, the same that kubectl makes of the same arguments, down
to the fields that it leaves empty. `generator` makes a command of it. Where the cluster must be asked first, the
function returns another one that does (`Ask`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import click

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.manifests import Document
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.framework.session import Session

Ask = Callable[[Session, AsyncClient], Awaitable[Document]]


def generator(
    name: str, *, failure: str = "", command: bool = False, namespaced: bool = True
) -> Callable[[Callable[..., Any]], click.Command]:
    """Make a command of a function; options that are declared below it are handed to it.

    Args:
        name: as it is called.
        failure: printed before the server's error; without it, the error is reported as the server's.
        command: whether words after NAME are a command, handed on as `command`.
        namespaced: whether the object lives in a namespace.
    """

    def decorate(make: Callable[..., Document | Ask]) -> click.Command:
        @click.argument("words", nargs=-1, metavar="NAME [-- COMMAND…]" if command else "NAME")
        @write_options("steer-create", save_config=True)
        @click.pass_obj
        def run(session: Session, /, words: tuple[str, ...], how: WriteOptions, **options: Any) -> None:
            if not words or (len(words) > 1 and not command):
                raise click.UsageError(f"exactly one NAME is required, got {len(words)}")
            if command:
                options["command"] = list(words[1:])
            made = make(words[0], **options)
            if isinstance(made, dict) and how.dry_run == "client":
                how.print_result(how.prepared(placed(session, made)), "created")
                return

            async def create(client: AsyncClient) -> None:
                document = made if isinstance(made, dict) else await made(session, client)
                try:
                    await how.create(session, client, placed(session, document))
                except ApiError as error:
                    if not failure:
                        raise
                    raise click.ClickException(f"{failure}: {error.message}") from error

            session.run(create)

        def placed(session: Session, document: Document) -> Document:
            if namespaced and session.explicit_namespace:
                document["metadata"]["namespace"] = session.namespace
            return document

        own = getattr(make, "__click_params__", [])
        run.__click_params__ += own  # type: ignore[attr-defined]  # what click's decorators leave on a function
        return click.command(name, help=make.__doc__)(run)

    return decorate


def meta(name: str, **more: Any) -> Document:
    """An object's metadata as kubectl writes it before anybody created the object."""
    return {"creationTimestamp": None, "name": name, **more}
