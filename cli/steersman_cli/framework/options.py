"""Options that several commands share."""

from __future__ import annotations

from collections.abc import Callable
from functools import reduce
from typing import Any, Final, TypeVar

import click

F = TypeVar("F", bound=Callable[..., Any])
DRY_RUN_MODES: Final = ("none", "server", "client")
container_option = click.option(
    "-c", "--container", default="", help="Container name.  [default: the pod's default container, or its first]"
)


def option_group(*options: Callable[[F], F]) -> Callable[[F], F]:
    """Several options as one decorator."""
    return lambda command: reduce(lambda decorated, option: option(decorated), reversed(options), command)


def dry_run_flag(text: str) -> Callable[[F], F]:
    """Add `--dry-run` to a command that has one kind of preview. `arguments.py` lets it take the `DRY_RUN_MODES`."""
    return click.option("--dry-run", is_flag=True, help=text)


def dry_run_option(*, client: bool = True) -> Callable[[F], F]:
    """Add kubectl's `--dry-run=MODE`. Set `client` if the command can compute its result without the server."""
    return click.option(
        "--dry-run",
        type=click.Choice(DRY_RUN_MODES),
        default="none",
        callback=lambda _context, _option, mode: "server" if mode == "client" and not client else mode,
        help="With server, send the request without persisting it. With client or no value, "
        + ("only print the result." if client else "do the same."),
    )


def list_option(*names: str, text: str, **options: Any) -> Callable[[F], F]:
    """An option that may be given repeatedly, or with commas between its values."""

    def split(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(part for value in values for part in value.split(",") if part)

    return click.option(*names, multiple=True, callback=split, help=text, **options)


def ignored_option(name: str, *, is_flag: bool = False, warning: str = "") -> Callable[[F], F]:
    """Accept a flag that tunes how kubectl works. If it can change kubectl's result, it needs a `warning`.

    The guide lists these flags.
    """

    def warn(_context: click.Context, _option: click.Parameter, value: object) -> None:
        if value and warning:
            click.echo(f"Warning: {name} has no effect: {warning}", err=True)

    text = "Accepted for compatibility with kubectl. It has no effect."
    return click.option(name, is_flag=is_flag, hidden=True, expose_value=False, callback=warn, help=text)


chunk_size_option = ignored_option("--chunk-size")


def parse_pairs(text: str) -> dict[str, str]:
    """Parse `a=b,c=d` into a mapping. Raises click.ClickException."""
    pairs = {}
    for pair in filter(None, text.split(",")):
        key, equals, value = pair.partition("=")
        if not equals:
            raise click.ClickException(f"malformed pair {pair!r}, expect string=string")
        pairs[key] = value
    return pairs
