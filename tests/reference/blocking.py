"""Generates the methods of the blocking `Client` from those of `AsyncClient`.

They are written out as source, because type checkers and editors lose overloads and generics in a wrapper.
"""

from __future__ import annotations

import ast
import inspect
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from steersman.client import AsyncClient

PATH = Path(__file__).resolve().parents[2] / "sdk" / "steersman" / "_blocking.py"
# These are written in `steersman.sync`, or need an event loop in the caller.
NOT_GENERATED = ("connect", "acting_as", "over", "exec", "attach")
# These were released with `**options`, and still pass unknown keywords on, for example to a subclass of AsyncClient.
FORWARD_KEYWORDS = (
    "apply",
    "batch",
    "changes",
    "cluster_status",
    "copy_from",
    "copy_to",
    "create",
    "create_join_token",
    "delete",
    "get",
    "history",
    "list",
    "moment",
    "patch",
    "problems",
    "run",
    "trace",
    "undo",
    "update",
    "watch",
    "why",
    "why_url",
)
NO_OPTIONS = '''class NoOptions(TypedDict):
    """Makes type checkers reject every keyword that a method does not list."""
'''
RETURN_TYPES = {
    "AsyncIterator": "Iterator",
    "streams_pb2.LogsResponse": "bytes",
    "Forwarding": "AbstractContextManager[int]",
}
HEADER = '''"""The methods of the blocking client. Generated from `AsyncClient` by scripts/generate-reference: do not edit."""
# ruff: noqa: A002

from __future__ import annotations
from collections.abc import Iterator
from contextlib import AbstractContextManager
from steersman._client.thread import LoopThread
from steersman.client import AsyncClient
'''

Function = ast.FunctionDef | ast.AsyncFunctionDef


def client_methods() -> Iterator[Function]:
    """Yield the definitions of `AsyncClient`'s methods, including the inherited ones."""
    for owner in AsyncClient.__mro__[:-1]:
        definition = ast.parse(inspect.getsource(owner)).body[0]
        yield from (node for node in ast.iter_child_nodes(definition) if isinstance(node, Function))


def class_source() -> str:
    methods = [node for node in client_methods() if not node.name.startswith("_") and node.name not in NOT_GENERATED]
    overloaded = {node.name for node in methods if "overload" in map(ast.unparse, node.decorator_list)}
    lines = (f"    {line}\n" for node in methods for line in _method(node, overloaded=node.name in overloaded))
    return "class BlockingCalls:\n    _client: AsyncClient\n    _thread: LoopThread\n" + "".join(lines)


def _method(node: Function, *, overloaded: bool) -> Iterator[str]:
    decorators = [ast.unparse(decorator) for decorator in node.decorator_list]
    assert node.returns is not None
    returns = ast.unparse(node.returns)
    for asynchronous, blocking in RETURN_TYPES.items():
        returns = returns.replace(asynchronous, blocking)
    yield from (f"@{decorator}" for decorator in decorators)
    forwards = node.name in FORWARD_KEYWORDS and "overload" not in decorators
    yield f"def {node.name}({ast.unparse(node.args)}{', **options: Unpack[NoOptions]' if forwards else ''}) -> {returns}:"
    if "overload" in decorators:
        yield "    ..."
        return
    arguments = [each.arg for each in node.args.args[1:]] + [f"{each.arg}={each.arg}" for each in node.args.kwonlyargs]
    arguments += ["**options"] if forwards else []
    client = "cast(Any, self._client)" if overloaded else "self._client"
    call = f"{client}.{node.name}({', '.join(arguments)})"
    if node.name in ("get", "list"):
        call = f"read_directly(self._client, self._thread, lambda client: {call.replace('self._client', 'client')})"
    elif isinstance(node, ast.AsyncFunctionDef):
        call = f"self._thread.run({call})"
    elif returns.startswith("Iterator"):
        call = f"self._thread.iterate({call})"
    elif returns.startswith("AbstractContextManager"):
        call = f"self._thread.enter({call})"
    yield f'    """{ast.get_docstring(node, clean=False)}"""'
    yield f"    return {call}"


def write() -> None:
    """Write the module with all imports of the client's modules. Ruff removes the unused ones."""
    imports = {"from typing import TypedDict, Unpack, cast\n", "from steersman._directreads import read_directly\n"}
    for owner in AsyncClient.__mro__[:-1]:
        for node in ast.parse(inspect.getsource(sys.modules[owner.__module__])).body:
            if isinstance(node, ast.Import | ast.ImportFrom) and "__future__" not in ast.unparse(node):
                imports.add(f"{ast.unparse(node)}\n")
            elif isinstance(node, ast.AnnAssign):  # a constant, which may be a parameter's default
                imports.add(f"from {owner.__module__} import {ast.unparse(node.target)}\n")
    PATH.write_text(HEADER + "".join(sorted(imports)) + NO_OPTIONS + class_source())
    for command in ("check --fix --select I", "check --fix --select I,F401", "format"):
        subprocess.run([sys.executable, "-m", "ruff", *command.split(), "--quiet", PATH], check=True)
