"""The SDK's reference, generated from its source text so that it is the same with every version of Python."""

from __future__ import annotations

import ast
import copy
import inspect
import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

from steersman import controller, models
from tests.reference.blocking import client_methods
from tests.reference.markdown import code_block, code_list, link_to_heading, prose, summary, table

SDK = Path(__file__).resolve().parents[2] / "sdk"

# What this page shows is promised to users. These modules are described in full.
MAIN_MODULES = tuple(
    f"steersman.{name}"
    for name in (
        "client",
        "sync",
        "models",
        "cache",
        "errors",
        "config",
        "streams",
        "quantity",
        "selectors",
        "controller",
        "policies",
        "testing",
        "simulation",
        "answers",
        "traces",
        "undoing",
    )
)
# Of these modules, only the names that a program needs with the client are described.
PARTS_OF_MODULES = {
    "steersman.document": (),  # `Document` is an alias, which the module's docstring describes
    "steersman.snapshots": ("save", "SnapshotFileError"),
    "steersman.transport": ("Transport", "Duplex"),
}
TYPE_MODULES = tuple(
    f"steersman.types.{name}"
    for name in ("apps", "autoscaling", "batch", "core", "ingress", "meta", "networking", "node", "policy", "storage")
)
SECTION = re.compile(r"(Args|Attributes|Raises|Returns|Yields):\n")
SIGNATURE_WIDTH = 110  # characters; a longer signature gets one parameter on each line

Function = ast.FunctionDef | ast.AsyncFunctionDef


def blocks() -> Iterator[str]:
    modules = _described_modules()
    yield "## Modules"
    yield table(("Module", "Description"), ((link_to_heading(name), _summary(modules[name])) for name in modules))
    for name, module in modules.items():
        yield f"## {name}"
        yield from _docstring_blocks(module)
        yield from _type_blocks(module) if name in TYPE_MODULES else _module_blocks(module)


def _described_modules() -> dict[str, ast.Module]:
    modules = {name: _parse(name) for name in (*MAIN_MODULES, *PARTS_OF_MODULES, *TYPE_MODULES)}
    _add_client_parts(modules["steersman.client"])
    modules["steersman.controller"] = _exports(controller, controller.__all__)
    modules["steersman.models"] = _exports(models, ["Model", "Resource", "field"])
    _add_testing_parts(modules["steersman.testing"])
    for name, described in PARTS_OF_MODULES.items():
        modules[name] = _part(modules[name], described)
    return modules


def _parse(name: str) -> ast.Module:
    path = SDK.joinpath(*name.split("."))
    return ast.parse((path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text())


def _part(module: ast.Module, names: tuple[str, ...]) -> ast.Module:
    """Return some of a module's definitions, under the first paragraph of its docstring."""
    introduction = (ast.get_docstring(module) or "").partition("\n\n")[0]
    definitions = [node for node in _definitions(module) if node.name in names]
    return ast.Module([ast.Expr(ast.Constant(introduction)), *definitions], [])


def _add_client_parts(module: ast.Module) -> None:
    """Add what `steersman.client` inherits or exports from its private modules."""
    (client,) = _definitions(module)
    client.body[1:] = client_methods()
    results = ast.parse((SDK / "steersman" / "_client" / "results.py").read_text())
    module.body += [node for node in results.body if isinstance(node, ast.ClassDef)]


def _add_testing_parts(module: ast.Module) -> None:
    """Add what `steersman.testing` exports from its private modules."""
    for file in ("cluster.py", "steering.py"):
        module.body += _definitions(ast.parse((SDK / "steersman" / "_testing" / file).read_text()))
    classes = {node.name: node for node in module.body if isinstance(node, ast.ClassDef)}
    cluster, steering = classes["Cluster"], classes["Steering"]
    cluster.body = [node for node in cluster.body if getattr(node, "name", "") != "__init__"]
    cluster.body += _definitions(steering)
    module.body.remove(steering)


def _exports(package: ModuleType, names: list[str]) -> ast.Module:
    """Return a package's source, followed by the definitions of some names that it exports."""
    return ast.parse("\n".join(map(inspect.getsource, (package, *(getattr(package, name) for name in names)))))


def _definitions(parent: ast.Module | ast.ClassDef) -> Iterator[ast.ClassDef | Function]:
    for node in parent.body:
        public = isinstance(node, ast.ClassDef | Function) and not node.name.startswith("_")
        if public and isinstance(node, ast.ClassDef | Function) and "overload" not in _decorators(node):
            yield node


def _module_blocks(module: ast.Module) -> Iterator[str]:
    for node in _definitions(module):
        yield f"### {node.name}"
        if not isinstance(node, ast.ClassDef):
            yield code_block(_signature(node, node.name), "python")
            yield from _docstring_blocks(node)
            continue
        for method in node.body:
            if isinstance(method, Function) and method.name == "__init__":
                yield code_block(_signature(method, node.name).removesuffix(" -> None"), "python")
        yield from _docstring_blocks(node)
        yield code_block("\n".join(map(_unparse, _fields(node))), "python") if _fields(node) else ""
        for method in _definitions(node):
            if isinstance(method, Function):
                yield code_block(_signature(method, f"{node.name}.{method.name}"), "python")
                yield from _docstring_blocks(method)


def _type_blocks(module: ast.Module) -> Iterator[str]:
    """Typed views follow Kubernetes' API, so the names of their fields are enough."""
    rows = []
    for node in _definitions(module):
        if isinstance(node, ast.ClassDef):
            fields = [ast.unparse(field.target) for field in _fields(node)]
            methods = [method.name if _is_property(method) else f"{method.name}()" for method in _definitions(node)]
            rows.append((f"`{node.name}`", code_list(fields), code_list(methods)))
    yield table(("Type", "Fields", "Properties and methods"), rows)


def _fields(node: ast.ClassDef) -> list[ast.AnnAssign]:
    return [
        field
        for field in node.body
        if isinstance(field, ast.AnnAssign) and not re.match(r"_|\w+: ClassVar", ast.unparse(field))
    ]


def _decorators(node: ast.ClassDef | Function) -> set[str]:
    return {ast.unparse(decorator) for decorator in node.decorator_list}


def _is_property(node: ast.ClassDef | Function) -> bool:
    return not _decorators(node).isdisjoint(("property", "cached_property"))


def _signature(function: Function, name: str) -> str:
    returns = _unparse(function.returns) if function.returns else "Any"
    if _is_property(function):
        return f"{name}: {returns}"
    arguments = copy.deepcopy(function.args)
    for positional in (arguments.posonlyargs, arguments.args):
        positional[:] = [argument for argument in positional if argument.arg not in ("self", "cls")]
    prefix = "async " if isinstance(function, ast.AsyncFunctionDef) else ""
    parameters = re.sub(r"(?<=[\w\]])=(?=[^=])", " = ", _unparse(arguments))
    line = f"{prefix}{name}({parameters}) -> {returns}"
    if len(line) <= SIGNATURE_WIDTH:
        return line
    one_per_line = re.sub(r", (?=\*|\w+: )", ",\n    ", parameters)
    return f"{prefix}{name}(\n    {one_per_line},\n) -> {returns}"


def _unparse(node: ast.AST) -> str:
    return ast.unparse(node).replace("'", '"')


def _summary(module: ast.Module) -> str:
    return summary(ast.get_docstring(module) or "")


def _docstring_blocks(node: ast.Module | ast.ClassDef | Function) -> Iterator[str]:
    # An indented block continues across blank lines.
    for paragraph in re.split(r"\n\n(?! )", ast.get_docstring(node) or ""):
        text, _, indented = paragraph.partition("\n\n")
        if section := SECTION.match(text):
            entries = re.split(r"\n(?=\S)", textwrap.dedent(text[section.end() :]))
            yield f"{section[1]}:"
            yield "\n".join(f"- {prose(entry)}" for entry in entries)
        elif text.startswith(">>>"):
            yield code_block(text, "pycon")
        elif re.search(r"^- ", text, re.MULTILINE):
            yield "\n".join(map(prose, re.split(r"\n(?=- )", text)))
        else:
            yield code_block(text) if "\n    " in text else prose(text)
        yield code_block(indented) if indented else ""
