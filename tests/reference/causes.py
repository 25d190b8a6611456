"""The codes of `steer why`, collected from the calls that declare them."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

CONTROL = Path(__file__).resolve().parents[2] / "control/steersman_control"


class Declaration(NamedTuple):
    """A call of `Cause` or `quoted`. The code and the wording are None if they are not literals."""

    place: str
    code: str | None
    wording: str | None
    call: ast.Call


def sources() -> Iterator[tuple[str, ast.Module]]:
    """Yield the modules of `why`, and others that import its causes."""
    for path in sorted(CONTROL.rglob("*.py")):
        text = path.read_text()
        if path.is_relative_to(CONTROL / "insight" / "why") or "insight.why.cause import" in text:
            yield str(path.relative_to(CONTROL)), ast.parse(text)


def literal(node: ast.expr) -> str | None:
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else None


def declarations() -> Iterator[Declaration]:
    for name, tree in sources():
        if name == "insight/why/cause.py":
            continue
        for node in ast.walk(tree):
            match node:
                case ast.Call(ast.Name("Cause"), [code]):
                    yield Declaration(f"{name}:{node.lineno}", literal(code), "", node)
                case ast.Call(ast.Name("Cause"), [code, wording]):
                    yield Declaration(f"{name}:{node.lineno}", literal(code), literal(wording), node)
                case ast.Call(ast.Name("quoted"), [code, _]):
                    yield Declaration(f"{name}:{node.lineno}", literal(code), "{message}", node)


def blocks() -> Iterator[str]:
    """One row for each code, with the first of its wordings that does more than quote a message."""
    wordings: dict[str, list[str]] = {}
    for declaration in declarations():
        wordings.setdefault(str(declaration.code), []).append(declaration.wording or "")
    rows = ["| Code | Example |", "|---|---|"]
    for code in sorted(wordings):
        example = min(wordings[code], key=lambda wording: (not wording, wording == "{message}"))
        example = example.replace("{{", "{").replace("}}", "}")
        rows.append(f"| `{code}` | {f'`{example}`' if example else 'No sentence'} |")
    yield "\n".join(rows)
