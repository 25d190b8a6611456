"""Finds the PythonPolicies that use a module or a name that this release lacks.

The check runs with the new release's `steer`, so it looks each name up in its own installation. A policy is only parsed,
and only Steersman's own modules are imported.
"""

from __future__ import annotations

import ast
import builtins
import sys
from collections.abc import Iterator
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType
from typing import Final

from steersman_common.text.shell import shell_command
from steersman_installer.upgradecheck.state import Affected, Cluster

OWN_PACKAGES: Final = ("steersman", "steersman_cli", "steersman_common", "steersman_storage")
IMPORT_FUNCTIONS: Final = ("importlib.import_module", "importlib.__import__", "__import__")


def policy_imports(cluster: Cluster) -> Iterator[Affected]:
    for policy in cluster.all("pythonpolicies"):
        name = policy["metadata"]["name"]
        try:
            source = _Source(ast.parse(policy["spec"]["source"]))
        except (SyntaxError, ValueError) as error:  # the members may have a newer Python
            cluster.gaps.add(f"cannot parse pythonpolicy/{name}: {error}")
            continue
        edit = shell_command("steer edit pythonpolicy {}", name)
        missing = {part for used in source.used_names() if (part := _missing_part(used))}
        missing.update(source.undefined_names())
        if missing:
            yield Affected(f"pythonpolicy/{name} uses {', '.join(sorted(missing))}: {edit}", breaks=True)
        elif absent := ", ".join(sorted(source.absent_packages())):  # members that were installed by hand may keep them
            yield Affected(f"pythonpolicy/{name} imports {absent}, which this installation lacks: {edit}")
        elif None in source.imported_by_calls():
            yield Affected(f"pythonpolicy/{name} computes the name of an import, so check it yourself: {edit}")


class _Source:
    """The names in a policy's source. Scopes are ignored."""

    def __init__(self, tree: ast.Module) -> None:
        self._nodes = list(ast.walk(tree))
        self._imported: list[str] = []
        self._aliases: dict[str, str] = {}  # a variable that an import binds -> the full name that it stands for
        self._starred: list[str] = []
        self._assigned: set[str] = set()
        for node in self._nodes:
            self._add(node)

    def _add(self, node: ast.AST) -> None:
        match node:
            case ast.Import(aliases):
                for alias in aliases:
                    self._imported.append(alias.name)
                    target = alias.name if alias.asname else alias.name.partition(".")[0]
                    self._aliases[alias.asname or target] = target
            case ast.ImportFrom(str(module), [ast.alias("*")]):
                self._imported.append(module)
                self._starred.append(module)
            case ast.ImportFrom(str(module), aliases):
                for alias in aliases:
                    self._imported.append(f"{module}.{alias.name}")
                    self._aliases[alias.asname or alias.name] = f"{module}.{alias.name}"
            case ast.Name(name, ast.Store()) | ast.arg(name) | ast.MatchMapping(rest=str(name)):
                self._assigned.add(name)
            case ast.alias():
                pass
            case _ if isinstance(bound := getattr(node, "name", None), str):  # def, class, except … as, case
                self._assigned.add(bound)

    def _full_name(self, node: ast.AST) -> str | None:
        """Return the name that an expression stands for. It is unknown if its variable also holds other values."""
        match node:
            case ast.Name("__import__"):
                return "__import__"
            case ast.Name(name) if name not in self._assigned:
                return self._aliases.get(name)
            case ast.Attribute(value, attribute, ast.Load()) if owner := self._full_name(value):
                return f"{owner}.{attribute}"
        return None

    def imported_by_calls(self) -> Iterator[str | None]:
        """Yield the module of each call that imports one, or None if the source does not spell it out."""
        for node in self._nodes:
            if not isinstance(node, ast.Call) or self._full_name(node.func) not in IMPORT_FUNCTIONS:
                continue
            match [*node.args, *(keyword.value for keyword in node.keywords)]:
                case [ast.Constant(str(module))]:
                    yield module
                case [ast.Constant(str(module)), ast.Constant(str(package))] if module.startswith("."):
                    yield package + module
                case [ast.Constant(str(module)), *_]:  # `fromlist` can name further modules
                    yield from (module, None)
                case _:
                    yield None

    def used_names(self) -> Iterator[str]:
        yield from self._imported
        yield from filter(None, self.imported_by_calls())
        yield from filter(None, map(self._full_name, self._nodes))

    def absent_packages(self) -> set[str]:
        """Return the imported packages that are not installed here."""
        packages = {name.partition(".")[0] for name in self.used_names()} - {"", "__import__"}
        return {name for name in packages if name not in sys.modules and not find_spec(name)}

    def undefined_names(self) -> set[str]:
        """Return the variables that must have come from an `import *` of our modules, which no longer have them."""
        if not self._starred or not all(_is_own(module) and not _missing_part(module) for module in self._starred):
            return set()
        defined = {*self._assigned, *self._aliases, *vars(builtins)}
        for module in self._starred:
            defined.update(dir(import_module(module)))
        return {node.id for node in self._nodes if isinstance(node, ast.Name)} - defined


def _is_own(name: str) -> bool:
    return name.partition(".")[0] in OWN_PACKAGES


def _missing_part(name: str) -> str | None:
    """Return a full name up to its first part that this release lacks, or None if it lacks nothing."""
    if not _is_own(name):
        return None
    path, *parts = name.split(".")
    value: object = import_module(path)
    for part in parts:
        if not isinstance(value, ModuleType):
            break
        path = f"{path}.{part}"
        try:
            value = getattr(value, part) if hasattr(value, part) else import_module(path)
        except ImportError:
            return path
        if isinstance(value, ModuleType) and _is_own(value.__name__) and not value.__file__:
            return path  # Git leaves a deleted package's directory if it holds bytecode
    return None
