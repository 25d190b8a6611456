"""The command-line flags of a member or an agent, as a value that can be merged and written to a systemd unit."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from steersman_installer.host import InstallError


class Flag(NamedTuple):
    """A flag and its value. The value is None for a boolean flag."""

    name: str
    value: str | None = None

    def __str__(self) -> str:
        return self.name if self.value is None else f"{self.name}={self.value}"


@dataclass(frozen=True, slots=True)
class Flags:
    """Flags in order. A name may be repeated: the servers then use the last value, or all values of a repeatable flag."""

    items: tuple[Flag, ...] = ()

    @classmethod
    def of(cls, **values: object) -> Flags:
        """Build flags from keywords: `data_dir` becomes --data-dir.

        A list repeats its flag, and empty values are left out.
        """
        return cls(
            tuple(
                Flag(f"--{name.replace('_', '-')}", None if value is True else str(value))
                for name, given in values.items()
                for value in (given if isinstance(given, list | tuple) else [given])
                if value
            )
        )

    @classmethod
    def parse(cls, words: Iterable[str]) -> Flags:
        """Read `--name=value`, `--name value` and `--switch`. Raises InstallError."""
        flags: list[Flag] = []
        for word in words:
            if word.startswith("--"):
                name, equals, value = word.partition("=")
                flags.append(Flag(name, value if equals else None))
            elif flags and flags[-1].value is None:
                flags[-1] = Flag(flags[-1].name, word)
            else:
                raise InstallError(f"{word!r} is not a flag: write --NAME=VALUE")
        return cls(tuple(flags))

    @classmethod
    def from_lines(cls, lines: Iterable[str]) -> Flags:
        """Read flags with a shell's quoting, as an inventory has them. Raises InstallError."""
        try:
            return cls.parse(word for line in lines for word in shlex.split(line))
        except ValueError as error:
            raise InstallError(f"cannot read the flags: {error}") from None

    def __iter__(self) -> Iterator[Flag]:
        return iter(self.items)

    def __add__(self, other: Flags) -> Flags:
        return Flags(self.items + other.items)

    def __bool__(self) -> bool:
        return bool(self.items)

    @property
    def names(self) -> set[str]:
        return {flag.name for flag in self}

    @property
    def words(self) -> list[str]:
        return [str(flag) for flag in self]

    def get(self, name: str, default: str = "") -> str:
        return next((flag.value or "" for flag in reversed(self.items) if flag.name == name), default)

    def values(self, name: str) -> list[str]:
        return [flag.value or "" for flag in self if flag.name == name]

    def without(self, names: Collection[str]) -> Flags:
        return Flags(tuple(flag for flag in self if flag.name not in names))

    def updated(self, given: Flags) -> Flags:
        """Replace the values of the flags in `given`. Names keep their places, so equal values change nothing."""
        opposites = {_opposite(flag.name) for flag in given if flag.value is None} - given.names
        kept = self.without(opposites)
        order = dict.fromkeys(flag.name for flag in kept + given)
        return Flags(
            tuple(flag for name in order for flag in (given if name in given.names else kept) if flag.name == name)
        )


def _opposite(switch: str) -> str:
    return f"--{switch.removeprefix('--no-')}" if switch.startswith("--no-") else f"--no-{switch.removeprefix('--')}"
