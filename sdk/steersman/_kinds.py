"""Resolves the name of a kind in every spelling that kubectl accepts, for `steer` and for the SDK's requests."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol, TypeVar


class _Names(Protocol):
    @property
    def api_version(self) -> str: ...
    @property
    def kind(self) -> str: ...
    @property
    def plural(self) -> str: ...
    @property
    def singular(self) -> str: ...
    @property
    def short_names(self) -> Iterable[str]: ...


N = TypeVar("N", bound=_Names)


def find_kind(spelling: str, kinds: Iterable[N], api_version: str = "") -> N | None:
    """Return the first kind that NAME, NAME.GROUP or NAME.VERSION.GROUP stands for, ignoring case.

    NAME is a plural, singular, short name or Kind. GROUP may be cut short, but a complete group takes precedence.
    """
    name, _, rest = spelling.lower().partition(".")
    abbreviated = None
    for kind in kinds:
        if api_version not in ("", kind.api_version):
            continue
        if name not in (kind.plural, kind.singular, kind.kind.lower(), *kind.short_names):
            continue
        group, _, version = kind.api_version.rpartition("/")
        if rest in ("", group, version, f"{version}.", f"{version}.{group}"):
            return kind
        if abbreviated is None and group.startswith(rest.removeprefix(f"{version}.")):
            abbreviated = kind
    return abbreviated
