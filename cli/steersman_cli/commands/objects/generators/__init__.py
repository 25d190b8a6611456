"""Objects generated from command-line arguments: the subcommands of `steer create`.

A generator is a function that builds a manifest from a name and options. The manifest matches kubectl's for the same
arguments, including its empty fields. `generator` turns the function into a command. A generator that needs data from
the cluster returns an async function (`AsyncBuilder`) that builds the manifest.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.framework.session import Session

AsyncBuilder = Callable[[Session, AsyncClient], Awaitable[Document]]


def generator(
    name: str, *, failure: str = "", command: bool = False, namespaced: bool = True
) -> Callable[[Callable[..., Any]], click.Command]:
    """Turn a generator into a command. The options declared below this decorator become its arguments.

    Args:
        name: the subcommand's name.
        failure: a prefix for the server's error message. Without it, the ApiError is raised unchanged.
        command: accept a container command after NAME, and pass it as `command`.
        namespaced: whether the kind is namespaced.
    """

    def decorate(generate: Callable[..., Document | AsyncBuilder]) -> click.Command:
        @click.argument("words", nargs=-1, metavar="NAME [-- COMMAND…]" if command else "NAME")
        @write_options("steer-create", save_config=True, validate=True)
        @click.pass_obj
        def run(session: Session, /, words: tuple[str, ...], write_flags: WriteOptions, **options: Any) -> None:
            if not words or (len(words) > 1 and not command):
                raise click.UsageError(f"exactly one NAME is required, got {len(words)}")
            if command:
                options["command"] = list(words[1:])
            generated = generate(words[0], **options)
            if isinstance(generated, dict) and write_flags.dry_run == "client":
                write_flags.print_result(write_flags.prepared(with_namespace(session, generated)), "created")
                return

            async def create(client: AsyncClient) -> None:
                document = generated if isinstance(generated, dict) else await generated(session, client)
                try:
                    await write_flags.create(session, client, with_namespace(session, document))
                except ApiError as error:
                    if not failure:
                        raise
                    raise click.ClickException(f"{failure}: {error.message}") from error

            session.run(create)

        def with_namespace(session: Session, document: Document) -> Document:
            if namespaced and session.explicit_namespace:
                document["metadata"]["namespace"] = session.namespace
            return document

        parameters = getattr(generate, "__click_params__", [])
        run.__click_params__ += parameters  # type: ignore[attr-defined]  # set by click's decorators
        return click.command(name, help=generate.__doc__)(run)

    return decorate


def meta(name: str, **fields: Any) -> Document:
    """Build the metadata of a new object, with kubectl's null creation time."""
    return {"creationTimestamp": None, "name": name, **fields}
