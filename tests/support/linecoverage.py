"""Records line coverage in every process that imports this clone's source, for coverage.py's reports.

coverage.py's own tracer saves its data at exit, but a lab's processes are killed, and members cannot write to the
clone. So this module replaces the cached bytecode of each source file. Every statement sets one byte in a file that all
processes map into memory. A line is therefore recorded before it runs, and no process needs a setting or a clean exit.

Do not edit the source during a run. Installed copies on bare hosts and in guests are not recorded, nor are files that
run as scripts, or branches.
"""

from __future__ import annotations

import ast
import gc
import marshal
import mmap
import os
import re
import struct
import subprocess
import sys
import tempfile
from collections import defaultdict
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path
from types import CodeType
from typing import Any

import coverage

from steersman_lab.restrictions import BACKUP_DIRECTORY
from tests.check.machine import ROOT, source_files

SIZE = 1 << 20  # bytes, one for each statement
# The fallback is for sandboxes, and for bytecode that a killed measurement left behind.
PRELUDE = """
import builtins, mmap
if not hasattr(builtins, "__hits__"):
    try:
        with open({path!r}, "r+b") as file:
            builtins.__hits__ = mmap.mmap(file.fileno(), 0)
    except OSError:
        builtins.__hits__ = bytearray({size})
"""


class Recorder:
    """Instruments source files, and reads which of their lines have run."""

    def __init__(self, hits: Path) -> None:
        hits.write_bytes(bytes(SIZE))
        hits.chmod(0o666)
        self._hits = hits
        with hits.open("r+b") as file:
            self._memory = mmap.mmap(file.fileno(), 0)
        self._statements: list[tuple[Path, list[int]]] = []

    def compile(self, source: Path) -> CodeType:
        """Return a file's code with a probe before each statement."""
        tree = ast.parse(source.read_bytes(), source)
        self._add_probes(tree, source)
        return compile(tree, source, "exec", dont_inherit=True)

    def instrument(self, source: Path) -> None:
        """Replace a file's cached bytecode."""
        status = source.stat()
        header = MAGIC_NUMBER + struct.pack("<III", 0, int(status.st_mtime), status.st_size)  # PEP 552
        cache = Path(cache_from_source(source))
        cache.parent.mkdir(exist_ok=True)
        cache.write_bytes(header + marshal.dumps(self.compile(source)))

    def _add_probes(self, node: Any, source: Path) -> None:
        for clause in (*getattr(node, "handlers", ()), *getattr(node, "cases", ())):
            self._add_probes(clause, source)
        for block in (getattr(node, name, []) for name in ("body", "orelse", "finalbody")):
            statements, block[:] = block[:], []
            lines = []  # lines that can have no probe of their own share the next one
            if isinstance(node, ast.ExceptHandler | ast.match_case):
                lines.append(node.pattern.lineno if isinstance(node, ast.match_case) else node.lineno)
            needs_prelude = isinstance(node, ast.Module)
            for statement in statements:
                lines += [part.lineno for part in (statement, *getattr(statement, "decorator_list", ()))]
                if not _must_stay_first(statement):
                    if needs_prelude:
                        prelude = PRELUDE.format(path=str(self._hits), size=SIZE)
                        block += ast.parse(f"__import__('builtins').exec({prelude!r}, {{}})").body
                    block.append(_probe(len(self._statements), lines[-1]))
                    self._statements.append((source, lines))
                    lines, needs_prelude = [], False
                    self._add_probes(statement, source)
                block.append(statement)

    def lines(self) -> dict[str, set[int]]:
        executed: dict[str, set[int]] = defaultdict(set)
        for (source, lines), hit in zip(self._statements, self._hits.read_bytes(), strict=False):
            executed[str(source)].update(lines if hit else ())
        return executed

    def take(self) -> dict[str, set[int]]:
        """Return the lines that have run since the last call, for those files that have any."""
        executed: dict[str, set[int]] = defaultdict(set)
        for hit in re.finditer(b"\x01", self._memory[: len(self._statements)]):
            source, lines = self._statements[hit.start()]
            executed[str(source)].update(lines)
            self._memory[hit.start()] = 0
        return executed


def _must_stay_first(statement: ast.stmt) -> bool:
    match statement:
        case ast.Expr(ast.Constant(str())) | ast.ImportFrom("__future__"):
            return True
    return False


def _probe(index: int, line: int) -> ast.stmt:
    """Return the statement `__hits__[index] = 1`."""
    at: Any = {"lineno": line, "end_lineno": line, "col_offset": 0, "end_col_offset": 0}
    target = ast.Subscript(ast.Name("__hits__", ast.Load(), **at), ast.Constant(index, **at), ast.Store(), **at)
    return ast.Assign([target], ast.Constant(1, **at), **at)


def main(command: list[str]) -> int:
    """Run the command, write .coverage, and return the command's exit code."""
    gc.disable()  # the syntax trees have no cycles
    directories = (
        "cli",
        "common",
        "control",
        "installer",
        "lab",
        "monitoring",
        "net",
        "node",
        "sdk/steersman",
        "storage",
    )
    sources = [ROOT / file for file in source_files(*(f"{name}/*.py" for name in directories))]
    BACKUP_DIRECTORY.mkdir(parents=True, exist_ok=True)  # the only directory that the members of all labs can write to
    with tempfile.NamedTemporaryFile(prefix="coverage-", dir=BACKUP_DIRECTORY) as hits:
        recorder = Recorder(Path(hits.name))
        try:
            for source in sources:
                recorder.instrument(source)
            return subprocess.run(command, check=False).returncode
        finally:
            for source in sources:
                Path(cache_from_source(source)).unlink(missing_ok=True)
            coverage.CoverageData().add_lines(recorder.lines())
            print("Wrote .coverage. Read it with: .venv/bin/coverage report --show-missing")


if __name__ == "__main__":
    if not sys.argv[1:] or os.geteuid() != 0:
        sys.exit("usage: sudo .venv/bin/python -m tests.support.linecoverage COMMAND…")
    sys.exit(main(sys.argv[1:]))
