"""Evaluates a Dockerfile's variables, and finds the stages and images that a build uses.

A variable is evaluated only when it is asked for. The base image is therefore inspected only if an instruction that must
be rewritten uses a variable that the Dockerfile does not set.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from steersman_cli.images.dockerfile.parser import Dockerfile, Instruction, Stage, mount_fields
from steersman_common.images.platforms import Platform

Lookup = Callable[[str], str | None]
Inspect = Callable[[str, Platform], Mapping[str, Any]]  # an image's `Env` and `WorkingDir`

_VARIABLE = r"\\(?P<escaped>.)|\$(?P<bare>\d+|\w+|[@*#?$!-])|\$\{(?P<name>\w+)(?P<rest>(?:[^{}]|\{[^{}]*\})*)\}"
_IN_TEXT = re.compile(_VARIABLE, re.DOTALL)
_IN_WORD = re.compile(rf"""'(?P<single>[^']*)'|"(?P<double>(?:\\.|[^"\\])*)"|{_VARIABLE}""", re.DOTALL)


def expand(text: str, lookup: Lookup, *, quotes: bool = True) -> str:
    """Replace the variables in a word, or in a here-document if `quotes` is off. Raises ValueError."""

    def replacement(match: re.Match[str]) -> str:
        parts = match.groupdict()
        if parts.get("double") is not None:  # in double quotes, a backslash escapes only $, " and itself
            return expand(
                re.sub(r'\\([$"\\])|\\', lambda escape: escape[0] if escape[1] else "\\\\", parts["double"]),
                lookup,
                quotes=False,
            )
        if parts["bare"] or parts["name"]:
            return _apply_modifier(parts["bare"] or parts["name"], parts["rest"] or "", lookup, quotes=quotes)
        return parts["escaped"] or parts.get("single") or ""

    return (_IN_WORD if quotes else _IN_TEXT).sub(replacement, text)


def _apply_modifier(name: str, modifier: str, lookup: Lookup, *, quotes: bool) -> str:
    value = lookup(name)
    if not modifier:
        return value or ""
    if modifier[0] in "#%/":
        return _edited(value or "", modifier, lookup)
    is_set = bool(value) if modifier.startswith(":") else value is not None
    operator, word = modifier.removeprefix(":")[:1], expand(modifier.removeprefix(":")[1:], lookup, quotes=quotes)
    if operator == "+":
        return word if is_set else ""
    if operator == "-" or (operator == "?" and is_set):
        return (value or "") if is_set else word
    if operator == "?":
        raise ValueError(f"{name}: {word or 'is not allowed to be unset'}")
    raise ValueError(f"${{{name}{modifier}}} is not a valid substitution")


def _edited(value: str, modifier: str, lookup: Lookup) -> str:
    """Apply `#prefix`, `%suffix` or `/pattern/replacement`. A doubled sign selects the longest match, or all matches."""
    sign, doubled = modifier[0], modifier[1:2] == modifier[0]
    text = modifier[1 + doubled :]
    if sign == "/":
        pattern, _, replacement = text.partition("/")
        regex = re.escape(expand(pattern, lookup)).replace(r"\*", ".*").replace(r"\?", ".")
        return re.sub(regex, lambda _: expand(replacement, lookup), value, count=0 if doubled else 1)
    splits = [(value[:size], value[size:]) for size in range(len(value) + 1)]
    candidates = splits if sign == "#" else [(end, start) for start, end in reversed(splits)]
    remainders = [remainder for removed, remainder in candidates if fnmatchcase(removed, expand(text, lookup))]
    return remainders[-doubled] if remainders else value


def platform_arguments(target: Platform) -> dict[str, str]:
    """The arguments that BuildKit defines before the first FROM."""
    return {
        f"{prefix}{suffix}": value
        for prefix, platform in (("BUILD", Platform.local()), ("TARGET", target))
        for suffix, value in zip(("PLATFORM", "OS", "ARCH", "VARIANT"), (str(platform), *platform), strict=True)
    }


def _definitions(instruction: Instruction) -> dict[str, str | None]:
    """The names that an ARG or ENV defines, with their unevaluated values."""
    if instruction.keyword not in ("ARG", "ENV") or not instruction.words:
        return {}
    if instruction.keyword == "ENV" and "=" not in instruction.words[0]:
        name = instruction.words[0]
        return {name: instruction.text.removeprefix(name).strip()}
    parts = (word.partition("=") for word in instruction.words)
    return {name: value if equals else None for name, equals, value in parts}


@dataclass(frozen=True, slots=True)
class Evaluator:
    """A Dockerfile together with the arguments and the target platform of one build."""

    dockerfile: Dockerfile
    arguments: Mapping[str, str]
    target: Platform
    inspect: Inspect = lambda _image, _platform: {}

    def global_value(self, name: str, preamble: Sequence[Instruction] | None = None) -> str | None:
        """The value of a variable in FROM."""
        preamble = self.dockerfile.preamble if preamble is None else preamble
        predefined = platform_arguments(self.target)
        if name in self.arguments:
            return self.arguments[name]
        for index in reversed(range(len(preamble))):
            definitions = _definitions(preamble[index])
            if (default := definitions.get(name)) is not None:
                return expand(default, lambda other: self.global_value(other, preamble[:index]))  # noqa: B023
        return predefined.get(name)

    def lookup(self, stage: Stage, before: Instruction | None) -> Lookup:
        """The variables that an instruction sees, or those at the end of the stage."""

        def value_of(name: str) -> str | None:
            for instruction in self._earlier(stage, before):
                definitions = _definitions(instruction)
                if name not in definitions:
                    continue
                if instruction.keyword == "ARG" and name in self.arguments:
                    return self.arguments[name]
                if (default := definitions[name]) is not None:
                    return expand(default, self.lookup(stage, instruction))
                if (value := self.global_value(name)) is not None:
                    return value
            if parent := self.parent(stage):
                return self.lookup(parent, None)(name)
            entries = (entry.partition("=") for entry in self._base_config(stage).get("Env") or ())
            return {key: value for key, _, value in entries}.get(name)

        return value_of

    def working_directory(self, stage: Stage, before: Instruction | None) -> str:
        for instruction in self._earlier(stage, before):
            if instruction.keyword == "WORKDIR":
                path = expand(instruction.text, self.lookup(stage, instruction))
                return (
                    path if path.startswith("/") else posixpath.join(self.working_directory(stage, instruction), path)
                )
        if parent := self.parent(stage):
            return self.working_directory(parent, None)
        return str(self._base_config(stage).get("WorkingDir") or "/")

    def base(self, stage: Stage) -> str:
        """The image or stage that a stage starts from."""
        return expand("".join(stage.start.words[:1]), self.global_value)

    def parent(self, stage: Stage) -> Stage | None:
        earlier = self.dockerfile.stages[: self.dockerfile.stages.index(stage)]
        return next((other for other in earlier if other.name and other.name == self.base(stage).lower()), None)

    def platform(self, stage: Stage) -> Platform:
        if parent := self.parent(stage):
            return self.platform(parent)
        stated = "".join(expand(value, self.global_value) for value in stage.start.flag_values("--platform"))
        return Platform.parse(stated) if "/" in stated else Platform.local(stated) if stated else self.target

    def used_stages(self, target: str = "") -> list[Stage]:
        """The stages that are needed for the stage `target`, or for the last stage."""
        stages = self.dockerfile.stages
        needed = [stage for stage in stages if not target or stage.name == target.lower()][-1:]
        for stage in needed:  # the list grows meanwhile
            others = (self.parent(stage), *map(self.stage_named, self._sources(stage)))
            needed += [other for other in dict.fromkeys(others) if other and other not in needed]
        return [stage for stage in stages if stage in needed]

    def images(self, stages: Sequence[Stage]) -> set[str]:
        """The images that these stages start from, copy from or mount."""
        bases = {self.base(stage) for stage in stages if not self.parent(stage)}
        sources = {source for stage in stages for source in self._sources(stage) if not self.stage_named(source)}
        return (bases | sources) - {"scratch"}

    def mounted(self, stage: Stage) -> Iterator[str]:
        """The stages and images that a stage's RUN instructions bind-mount."""
        for instruction in stage.instructions:
            for value in instruction.flag_values("--mount"):
                mount = mount_fields(expand(value, self.lookup(stage, instruction)))
                if mount.get("type", "bind") == "bind" and mount.get("from"):
                    yield mount["from"]

    def _sources(self, stage: Stage) -> Iterator[str]:
        for instruction in stage.instructions:
            mounted = (mount_fields(mount).get("from") for mount in instruction.flag_values("--mount"))
            for source in filter(None, (*instruction.flag_values("--from"), *mounted)):
                yield expand(source, self.lookup(stage, instruction))

    def stage_named(self, name: str) -> Stage | None:
        numbered = enumerate(self.dockerfile.stages)
        return next((stage for number, stage in numbered if name.lower() in (stage.name, str(number))), None)

    def _base_config(self, stage: Stage) -> Mapping[str, Any]:
        return {} if self.base(stage) == "scratch" else self.inspect(self.base(stage), self.platform(stage))

    @staticmethod
    def _earlier(stage: Stage, before: Instruction | None) -> Iterator[Instruction]:
        return (other for other in reversed(stage.instructions) if not before or other.lines.start < before.lines.start)
