"""Contract types for import-linter that also see the modules that are named by a string.

import-linter reads only `import` statements. These types first add an import for each of the following:

- a module's name in quotes, as in `module_command` and `import_module("steersman_node.envoy.serving")`, or its package
  at the start of an f-string;
- a group of entry points in pyproject.toml.
"""

import re
import tomllib
from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

from grimp import ImportGraph
from importlinter import ContractCheck
from importlinter.contracts.forbidden import ForbiddenContract
from importlinter.contracts.layers import LayersContract

from tests.unit.source.modules import ROOT, sources

QUOTED_MODULE = re.compile(r'(?<!getLogger\()"(\w+(?:\.\w+)+)(?:"|:\w+"|\.\{)')
PLUGIN_GROUP = re.compile(r'(?:group|extensions)="(steersman\.[\w.]+)"')


class StringImport(NamedTuple):
    importer: str
    imported: str
    line_number: int

    @property
    def is_within_package(self) -> bool:
        return self.importer.partition(".")[0] == self.imported.partition(".")[0]


@cache
def _plugins(group: str) -> list[str]:
    points = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"][group]
    return [target.partition(":")[0] for target in points.values()]


def named_modules(text: str) -> Iterator[tuple[str, int]]:
    """Yield each possible module that a source file names by a string, with its offset in the file."""
    for match in QUOTED_MODULE.finditer(text):
        yield match[1], match.start()
    for match in PLUGIN_GROUP.finditer(text):
        for module in _plugins(match[1]):
            yield module, match.start()


@cache
def string_imports() -> list[StringImport]:
    texts = dict(sources())
    imports = []
    for importer, text in texts.items():
        for imported, offset in named_modules(text):
            if imported in texts and imported != importer:
                imports.append(StringImport(importer, imported, text.count("\n", 0, offset) + 1))
    return imports


def _add_string_imports(graph: ImportGraph, *, between_packages: bool) -> None:
    for entry in string_imports():
        if between_packages or entry.is_within_package:
            graph.add_import(
                importer=entry.importer,
                imported=entry.imported,
                line_number=entry.line_number,
                line_contents="a string",
            )


class Layers(LayersContract):
    """Only the contract of the top-level directories sees strings that name another one, and lists the exceptions."""

    def check(self, graph: ImportGraph, verbose: bool, **options: Any) -> ContractCheck:
        _add_string_imports(graph, between_packages=not self.containers)
        return super().check(graph, verbose, **options)


class Forbidden(ForbiddenContract):
    def check(self, graph: ImportGraph, verbose: bool, **options: Any) -> ContractCheck:
        _add_string_imports(graph, between_packages=False)
        return super().check(graph, verbose, **options)
