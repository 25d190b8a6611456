"""The JSONPaths of a CustomResourceDefinition (printer columns, scale paths, selectable fields), with their limits."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any, Final

from steersman_common.text.jsonpath import Budget, BudgetError, JsonPathError, Path, parse_path

LENGTH_LIMIT: Final = 1024  # characters of a path; public CRDs have fewer than 100
STEP_LIMIT: Final = 100_000  # values visited for one object: about 30 ms

# In a definition, `[*]` means `[:]`: it selects the items of a list, but not the fields of an object.
_STAR_OR_QUOTED: Final = re.compile(r"""\[\*\]|(?P<quoted>"[^"]*"|'[^']*')""")


@lru_cache(1024)
def parse(path: str) -> Path:
    """Parse a path. Raises ValueError."""
    if len(path) > LENGTH_LIMIT:
        raise ValueError(f"the JSONPath has {len(path)} characters: at most {LENGTH_LIMIT} are accepted")
    return parse_path(_STAR_OR_QUOTED.sub(lambda match: match["quoted"] or "[:]", path))


def find(document: Any, path: str, budget: Budget | None = None) -> list[Any]:
    """Return the values at a path. As in Kubernetes, there are none if the path does not fit the document.

    Raises:
        ValueError: the path is malformed, or visits too many values.
    """
    parsed = parse(path)
    try:
        return parsed.find(document, budget or Budget(STEP_LIMIT))
    except BudgetError:
        raise
    except JsonPathError:
        return []


def simple_path(path: str) -> list[str] | None:
    """Split a path such as `.spec.replicas` into field names. Return None if it uses any other JSONPath syntax."""
    parts = re.findall(r"\.([A-Za-z0-9_\-$]+)", path)
    return parts if parts and "".join(f".{part}" for part in parts) == path else None
