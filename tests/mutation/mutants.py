"""Draws a seeded sample of mutants, and plants one in the running process. No mutant is ever written to a file.

Listing every mutant would take minutes. So a function is drawn first, weighted by the size of its syntax tree, and
then one of mutmut's mutants of that function. Like mutmut, this leaves code outside functions alone.
"""

from __future__ import annotations

import ast
import difflib
import inspect
import random
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from types import CodeType, ModuleType
from typing import Any

from tests.check.machine import ROOT

Definition = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True, slots=True)
class Function:
    """A function or a method. `name` is its qualified name."""

    file: str
    name: str
    definition: Definition
    lines: tuple[str, ...]  # of the whole file

    @property
    def statements(self) -> list[ast.stmt]:
        """Those of the body, at any depth. Outer statements come first."""
        return [node for node in ast.walk(self.definition) if isinstance(node, ast.stmt)][1:]


@dataclass(frozen=True, slots=True)
class Mutant:
    function: Function
    line: int
    source: str  # of the whole file

    @property
    def file(self) -> str:
        return self.function.file

    @property
    def statement_line(self) -> int | None:
        """The first line of the innermost statement with the change, or None for a change in the signature."""
        around = [node for node in self.function.statements if node.lineno <= self.line <= (node.end_lineno or 0)]
        return around[-1].lineno if around else None

    def diff(self) -> str:
        lines = difflib.unified_diff(self.function.lines, self.source.splitlines(keepends=True), n=0)
        return "".join(line for line in list(lines)[2:] if not line.startswith("@@"))

    def code(self) -> CodeType:
        return compile(self.source, ROOT / self.file, "exec", dont_inherit=True)

    def plant(self, module: ModuleType) -> None:
        """Replace the function's code in the imported module, so that all references to the function get the mutant."""
        owner: Any = module
        for name in self.function.name.split("."):
            owner = vars(owner)[name]
        if isinstance(owner, property):
            owner = owner.fget
        elif isinstance(owner, cached_property):
            owner = owner.func
        function = inspect.unwrap(owner)
        function.__code__ = next(code for code in _nested(self.code()) if code.co_qualname == self.function.name)


def imported_module(file: str) -> ModuleType | None:
    path = str(ROOT / file)
    return next((module for module in list(sys.modules.values()) if vars(module).get("__file__") == path), None)


def _nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested(constant)


def functions_of(file: str) -> list[Function]:
    """Return a file's functions and methods, except for overloads and setters, whose names are ambiguous."""
    source = (ROOT / file).read_text()
    lines = tuple(source.splitlines(keepends=True))
    definitions = list(_definitions(ast.parse(source).body))
    names = [name for name, _ in definitions]
    return [Function(file, name, definition, lines) for name, definition in definitions if names.count(name) == 1]


def _definitions(body: Sequence[ast.stmt], prefix: str = "") -> Iterator[tuple[str, Definition]]:
    for node in body:
        if isinstance(node, ast.ClassDef):
            yield from _definitions(node.body, f"{prefix}{node.name}.")
        elif isinstance(node, Definition):
            yield prefix + node.name, node


def sample(files: Sequence[str], seed: int, size: int) -> list[Mutant]:
    """Return different mutants of the files: `size` of them, or all if there are fewer."""
    draw = random.Random(seed)
    functions = [function for file in files for function in functions_of(file)]
    weights = [sum(1 for node in function.definition.body for _ in ast.walk(node)) for function in functions]
    undrawn: dict[int, list[Any]] = {}
    mutants: list[Mutant] = []
    while len(mutants) < size and any(weights):
        (index,) = draw.choices(range(len(functions)), weights)
        function = functions[index]
        if index not in undrawn:
            undrawn[index] = list(_mutations(function)[1])
        if mutations := undrawn[index]:
            mutants.append(_mutant(function, mutations.pop(draw.randrange(len(mutations)))))
        else:
            weights[index] = 0
    return mutants


def _header(function: Function) -> list[str]:
    """Return the line that makes an indented method a valid module."""
    return ["class _:\n"] if function.definition.col_offset else []


@cache
def _mutations(function: Function) -> tuple[Any, list[Any]]:
    """Return the function as a module of libcst, and mutmut's mutations of it."""
    from mutmut.mutation.file_mutation import create_mutations

    lines = function.lines[function.definition.lineno - 1 : function.definition.end_lineno]  # without decorators
    module, mutations, *_ = create_mutations(function.file, "".join([*_header(function), *lines]))
    return module, mutations


def _mutant(function: Function, mutation: Any) -> Mutant:
    module, _ = _mutations(function)
    header = len(_header(function))
    changed = module.deep_replace(mutation.original_node, mutation.mutated_node).code.splitlines(keepends=True)
    before, after = function.lines[: function.definition.lineno - 1], function.lines[function.definition.end_lineno :]
    line = len(before) + mutation.source_span.start_line - header
    return Mutant(function, line, "".join([*before, *changed[header:], *after]))
