"""The command line of a Go program, which remembers the flags that nothing has read."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

TRUE: Final = ("1", "t", "T", "true", "TRUE", "True")  # Go's strconv.ParseBool
FALSE: Final = ("0", "f", "F", "false", "FALSE", "False")


class UsageError(Exception):
    """An argument is invalid. The message names it."""


class Arguments:
    """Flags in the forms --name=value, --name value and --name. Reading a flag removes it from `unread`."""

    def __init__(self, arguments: Sequence[str]) -> None:
        self._values: dict[str, list[str]] = {}
        remaining = list(arguments)
        while remaining:
            argument = remaining.pop(0)
            if not argument:  # envtest's templates produce empty arguments
                continue
            if not argument.startswith("-"):
                raise UsageError(f"unexpected argument {argument!r}: write flags as --name=value")
            name, has_value, value = argument.lstrip("-").partition("=")
            if not has_value:
                is_followed = remaining and remaining[0] and not remaining[0].startswith("-")
                value = remaining.pop(0) if is_followed else "true"
            self._values.setdefault(name.replace("_", "-"), []).append(value)

    def repeated(self, name: str) -> list[str]:
        """Return the value of each occurrence."""
        return self._values.pop(name, [])

    def text(self, name: str, default: str = "") -> str:
        """Return the last value."""
        return (self.repeated(name) or [default])[-1] or default

    def items(self, name: str) -> list[str]:
        """Return the comma-separated items of all occurrences."""
        return [item.strip() for value in self.repeated(name) for item in value.split(",") if item.strip()]

    def number(self, name: str, default: int) -> int:
        text = self.text(name, str(default))
        if not text.isdecimal():
            raise UsageError(f"--{name}={text} is not a number")
        return int(text)

    def accept(self, name: str, *values: str) -> None:
        """Read a flag only if it asks for what happens anyway."""
        if name in self._values and self._values[name][-1] in values:
            del self._values[name]

    @property
    def unread(self) -> list[str]:
        return [f"--{name}" for name in self._values]
