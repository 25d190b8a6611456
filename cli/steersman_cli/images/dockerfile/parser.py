"""Parses a Dockerfile into stages and instructions, as far as Steersman needs to inspect and rewrite it.

Only a here-document without an end raises ValueError. Other mistakes are left for the builder to report.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

_DIRECTIVE = re.compile(r"#\s*(syntax|escape|check)\s*=\s*(.+?)\s*", re.IGNORECASE)
_WORD = re.compile(r"""(?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|\S)+""")
_HEREDOC = re.compile(r"\d*<<(-?)([^<]*)")


class Heredoc(NamedTuple):
    """A here-document. `marker` is the word that starts it, such as `<<-"EOT"`, and `raw` has its leading tabs."""

    marker: str
    name: str
    raw: str

    @property
    def content(self) -> str:
        return re.sub(r"(?m)^\t+", "", self.raw) if "<<-" in self.marker else self.raw

    @property
    def expands(self) -> bool:
        return not any(quote in self.marker for quote in "'\"")


@dataclass(frozen=True, slots=True)
class Instruction:
    """One instruction.

    Attributes:
        lines: the indexes of its lines, from 0, including those of its here-documents.
        flags: as they are written, such as `--chmod=755`.
        text: what follows the flags, on one line.
    """

    lines: range
    keyword: str
    flags: tuple[str, ...]
    text: str
    heredocs: tuple[Heredoc, ...] = ()

    @property
    def json_form(self) -> list[str] | None:
        with suppress(ValueError):
            parsed = json.loads(self.text)
            if isinstance(parsed, list) and all(isinstance(item, str) for item in parsed):
                return parsed
        return None

    @property
    def words(self) -> list[str]:
        """The arguments, with their quotes and variables."""
        return self.json_form or _WORD.findall(self.text)

    def flag_values(self, name: str) -> list[str]:
        """The values of a flag such as `--from`. A flag without a value gives `true`."""
        parts = (flag.partition("=") for flag in self.flags)
        return [value if equals else "true" for flag, equals, value in parts if flag == name]

    def __str__(self) -> str:
        return " ".join((self.keyword, *self.flags, self.text))


@dataclass(slots=True, eq=False)
class Stage:
    """A FROM instruction, and the instructions that follow it."""

    start: Instruction
    instructions: list[Instruction] = field(default_factory=list)

    @property
    def name(self) -> str:
        words = self.start.text.lower().split()
        return words[2] if len(words) > 2 else ""


@dataclass(frozen=True, slots=True)
class Dockerfile:
    """A parsed file. `preamble` has the instructions before the first FROM."""

    lines: list[str]
    directives: dict[str, str]
    preamble: list[Instruction]
    stages: list[Stage]


def parse(text: str) -> Dockerfile:
    lines = text.replace("\r\n", "\n").split("\n")
    directives = {}
    for line in lines:
        if not (directive := _DIRECTIVE.fullmatch(line)):
            break
        directives[directive[1].lower()] = directive[2]
    dockerfile = Dockerfile(lines, directives, [], [])
    for instruction in _instructions(lines, directives.get("escape", "\\")):
        if instruction.keyword == "FROM":
            dockerfile.stages.append(Stage(instruction))
        else:
            (dockerfile.stages[-1].instructions if dockerfile.stages else dockerfile.preamble).append(instruction)
    return dockerfile


def mount_fields(value: str) -> dict[str, str]:
    """The fields of a `--mount` flag's value. A field without a value gives `true`."""
    parts = (part.strip("\"'").partition("=") for part in value.split(","))
    aliases = {"src": "source", "dst": "target", "destination": "target"}
    return {aliases.get(key, key): text.strip("\"'") if equals else "true" for key, equals, text in parts}


def _instructions(lines: list[str], escape: str) -> Iterator[Instruction]:
    continuation = re.compile(rf"{re.escape(escape)}[ \t]*$")
    numbered = enumerate(lines)
    first, joined = 0, ""
    for index, line in numbered:
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        first = first if joined else index
        part, continued = continuation.subn("", line)
        joined += part
        if continued or not joined.strip():
            continue
        keyword, flags, text = _split(joined)
        heredocs, last = [], index
        for marker in _markers(keyword, text):
            name = re.sub(r"""^\d*<<-?\s*|['"\\]""", "", marker)
            body: list[str] = []
            for last, body_line in numbered:  # noqa: B007 - the instruction ends at the last line that is read
                if (body_line.lstrip("\t") if "<<-" in marker else body_line) == name:
                    heredocs.append(Heredoc(marker, name, "".join(body)))
                    break
                body.append(f"{body_line}\n")
            else:
                raise ValueError(
                    f"line {first + 1}: the here-document {marker} does not end: add a line with only {name}"
                )
        yield Instruction(range(first, last + 1), keyword, flags, text, tuple(heredocs))
        joined = ""


def _split(line: str) -> tuple[str, tuple[str, ...], str]:
    keyword, *rest = line.split(maxsplit=1)
    text, flags = "".join(rest).strip(), []
    while text.startswith("--") and (flag := _WORD.match(text)):
        flags.append(flag[0])
        text = text[flag.end() :].lstrip()
    return keyword.upper(), tuple(flags), text


def _markers(keyword: str, text: str) -> Iterator[str]:
    if keyword not in ("RUN", "COPY", "ADD", "ONBUILD") or text.startswith('["'):
        return
    words = _WORD.findall(text)
    for word, following in zip(words, [*words[1:], ""], strict=False):
        match = _HEREDOC.fullmatch(word)
        if match and match[2]:
            yield word
        elif match and re.fullmatch(r"""['"]?[A-Za-z_]\w*['"]?""", following) and "((" not in text:
            yield f"{word} {following}"
