"""The state of one compilation, which the compiler shares with the modules that compile macros and literals."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from steersman_control.cel.budget import PATTERNS
from steersman_control.cel.closures import Code
from steersman_control.cel.library import Overload
from steersman_control.cel.syntax import Call, CompileError, Name, Tree
from steersman_control.cel.types import DYN, UNBOUND, Type


class Variable(NamedTuple):
    slot: int  # its index in the frame
    type: Type


class ResolvedCall(NamedTuple):
    """A call of a library function. `args` starts with a method's target, and `overloads` are those that fit."""

    name: str
    args: tuple[Tree, ...]
    overloads: tuple[Overload, ...]


class Context(ABC):
    """Variables in scope, and what is known about the nodes that have been compiled.

    Attributes:
        strict: whether the rules for new expressions apply. See `program`.
        has_bind: whether the macro `cel.bind` is available.
        unbound: the item type of an empty literal.
        types, calls: by id(node).
        size: the number of compiled nodes.
        in_format_call: whether the current node is inside a call of `format`, where literals may mix types.
    """

    def __init__(
        self,
        source: str,
        variables: Mapping[str, Type],
        constructs: Mapping[str, Type],
        *,
        strict: bool,
        has_bind: bool = False,
    ) -> None:
        self.source = source
        self.constructs = constructs
        self.strict = strict
        self.has_bind = has_bind
        self.unbound = UNBOUND if strict else DYN
        self.variables = {name: Variable(slot, variables[name]) for slot, name in enumerate(variables, PATTERNS + 1)}
        self.inputs = dict(self.variables)
        self.next_slot = len(variables) + PATTERNS + 1
        self.used: set[str] = set()
        self.types: dict[int, Type] = {}
        self.calls: dict[int, ResolvedCall] = {}
        self.size = 0
        self.in_format_call = False

    @abstractmethod
    def compile(self, tree: Tree) -> tuple[Type, Code]:
        """Return a node's type and its closure. Raises CompileError."""

    @abstractmethod
    def boolean(self, tree: Tree) -> Code:
        """Compile a node that must be a bool. Raises CompileError."""

    def error(self, tree: Tree, message: str) -> CompileError:
        return CompileError(self.source, tree.position, message)

    def refuse_if_new(self, tree: Tree, message: str) -> None:
        """Raise CompileError for something that only a stored expression may contain."""
        if self.strict:
            raise self.error(tree, message)

    def no_overload(self, call: Call, arg_types: Sequence[Type], *, method: bool = False) -> CompileError:
        return self.error(call, no_overload(call.function, arg_types, method=method))

    @contextmanager
    def declared(self, names: Sequence[Tree], kinds: Sequence[Type]) -> Iterator[list[int]]:
        """Declare a macro's variables for the block, and yield their slots."""
        outer = dict(self.variables)
        slots = []
        for name, kind in zip(names, kinds, strict=True):
            if not isinstance(name, Name):
                raise self.error(name, "argument must be a simple name")
            self.variables[name.name] = Variable(self.next_slot, kind)
            slots.append(self.next_slot)
            self.next_slot += 1
        yield slots
        self.variables = outer


def undeclared(name: str) -> str:
    return f"undeclared reference to '{name}' (in container '')"


def no_overload(function: str, arg_types: Sequence[Type], *, method: bool = False) -> str:
    receiver = f"{arg_types[0]}." if method else ""
    args = ", ".join(map(str, arg_types[1:] if method else arg_types))
    return f"found no matching overload for '{function}' applied to '{receiver}({args})'"
