"""Kubernetes' library `semver`."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any, Final

from steersman_control.cel.library.overloads import add, is_convertible, method
from steersman_control.cel.types import BOOL, INT, SEMVER, STRING
from steersman_control.cel.values import UINT_MAX, EvaluationError

_NUMBER: Final = re.compile(r"0|[1-9][0-9]{0,19}")
_VERSION: Final = re.compile(r"([0-9]+)\.([0-9]+)\.([0-9]+)(?:-([0-9A-Za-z.-]+))?(?:\+([0-9A-Za-z.-]+))?")
_LEADING_ZEROS: Final = re.compile(r"^0+(?=[0-9])")


@dataclass(frozen=True, slots=True, order=True)
class Semver:
    """A semantic version, compared by semver.org's rules: build metadata does not count."""

    major: int
    minor: int
    patch: int
    is_release: bool
    pre_release: tuple[Any, ...]  # a sort key for each identifier
    CEL = "semver"


def _parse(text: str, normalize: bool = False) -> Semver:
    """Parse a version. `normalize` accepts a leading "v", leading zeros and missing parts."""
    invalid = EvaluationError(f'"{text[:60]}" is not a semantic version')
    match = _VERSION.fullmatch(_normalized(text) if normalize else text)
    if match is None:
        raise invalid
    core = match.groups()[:3]
    pre_release = match[4].split(".") if match[4] else []
    build = match[5].split(".") if match[5] else []
    if "" in pre_release or "" in build:
        raise invalid
    for part in (*core, *pre_release):
        if part.isdecimal() and not (_NUMBER.fullmatch(part) and int(part) <= UINT_MAX):
            raise invalid
    keys = tuple((0, int(part)) if part.isdecimal() else (1, part) for part in pre_release)
    major, minor, patch = map(int, core)
    return Semver(major, minor, patch, not pre_release, keys)


def _normalized(text: str) -> str:
    parts = [_LEADING_ZEROS.sub("", part) for part in text.removeprefix("v").split(".", 2)]
    return ".".join([*parts, "0", "0"][:3])


for _params in ((STRING,), (STRING, BOOL)):
    add("semver", _params, SEMVER, _parse)
    add("isSemver", _params, BOOL, is_convertible(_parse))
method("major", (SEMVER,), INT, lambda version: version.major)
method("minor", (SEMVER,), INT, lambda version: version.minor)
method("patch", (SEMVER,), INT, lambda version: version.patch)
method("isLessThan", (SEMVER, SEMVER), BOOL, lambda a, b: a < b)
method("isGreaterThan", (SEMVER, SEMVER), BOOL, lambda a, b: b < a)
method("compareTo", (SEMVER, SEMVER), INT, lambda a, b: int(b < a) - int(a < b))
