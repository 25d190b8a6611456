"""Options and types of values that several commands share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

import click

F = TypeVar("F", bound=Callable[..., Any])


def list_option(*names: str, text: str, **options: Any) -> Callable[[F], F]:
    """An option that may be given repeatedly, or with commas between its values."""

    def split(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(part for value in values for part in value.split(",") if part)

    return click.option(*names, multiple=True, callback=split, help=text, **options)


def parse_pairs(text: str, expected: str = "string=string") -> dict[str, str]:
    """Parse `a=b,c=d` into a mapping. Raises click.ClickException."""
    pairs = {}
    for pair in filter(None, text.split(",")):
        key, equals, value = pair.partition("=")
        if not equals:
            raise click.ClickException(f"malformed pair {pair!r}, expect {expected}")
        pairs[key] = value
    return pairs
