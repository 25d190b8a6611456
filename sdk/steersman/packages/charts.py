"""Which chart and which values a command means."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from steersman import goyaml
from steersman.packages.repositories import repositories
from steersman.texts import read_text

Values = dict[str, Any]


class ChartError(Exception):
    """The chart or its values cannot be loaded; the message says why and what to do."""


@dataclass(frozen=True, slots=True)
class ChartName:
    """Attributes:
    reference: a path, the name of a chart in a repository, or an oci:// address.
    repository: its URL, where the reference is a name.
    """

    reference: str
    repository: str | None = None


def chart_name(text: str, repository: str = "") -> ChartName:
    """What a user means: a folder, an archive, REPOSITORY/CHART, oci://…, or a name in `repository`. Raises ChartError."""
    if repository:
        return ChartName(text, repository)
    if text.startswith(("oci://", "http://", "https://", "/", "./", "../")) or Path(text).exists():
        return ChartName(text)
    name, slash, chart = text.partition("/")
    known = {entry["name"]: entry["url"] for entry in repositories()}
    if slash and name in known:
        return ChartName(chart, known[name])
    names = ", ".join(known) or "none"
    raise ChartError(
        f"there is no chart {text}: name a folder, an archive, oci://…, or REPOSITORY/CHART of a repository that "
        f"`steer package repo add` has added ({names})"
    )


def merged(first: Mapping[str, Any], second: Mapping[str, Any]) -> Values:
    """Values with others over them: mappings are joined, everything else is replaced."""
    result = dict(first)
    for key, value in second.items():
        before = result.get(key)
        result[key] = merged(before, value) if isinstance(before, dict) and isinstance(value, dict) else value
    return result


def read_values(files: Sequence[str]) -> Values:
    """The values of files, the later over the earlier. Raises ChartError."""
    result: Values = {}
    for file in files:
        try:
            found = goyaml.load(read_text(Path(file))) or {}
        except (OSError, ValueError) as error:
            raise ChartError(f"{file}: {getattr(error, 'strerror', None) or error}") from None
        if not isinstance(found, dict):
            raise ChartError(f"{file} holds no values: it must be a mapping")
        result = merged(result, found)
    return result
