"""Every regular expression in the product takes linear time, so that no text can stall a server or a command."""

import ast
import importlib
import re
import runpy
from collections import defaultdict
from itertools import product
from unittest import mock

import pytest

from tests.unit.source.backtracking import is_linear
from tests.unit.source.modules import modules

FLAGS_POSITION = {"compile": 1, "split": 3, "sub": 4, "subn": 4}
FLAGS_POSITION |= dict.fromkeys(("match", "fullmatch", "search", "findall", "finditer"), 2)
# These modules read only the flags and build files of the user who runs `steer`, who can stall nobody else.
OWN_INPUT = tuple(
    f"steersman_cli.{name}" for name in ("formats.columns", "formats.gotemplate", "images.dockerfile", "images.ignore")
)
OWN_INPUT += ("steersman_common.text.jsonpath",)  # a member passes it at most 1,024 characters
# For each pattern that is a variable, an expression for its possible values.
TABLES = {
    ("steersman_control.cel.formats", "pattern"): "compiled_by(__file__)",
    ("steersman_control.registry.custom.formats", "pattern"): "compiled_by(__file__)",
    ("steersman_cli.compose.loading.project", "valid"): "[RESTART_POLICY, RESTART_CONDITION]",
    ("steersman_control.ingress.nginx.paths", "f'(?<={pattern})'"): "[]",  # compiled, but never matched
    (
        "steersman_control.insight.why.observe.objects.configuration",
        "trap.symptom",
    ): "[trap.symptom for trap in valuetraps.TRAPS.values()]",
    ("steersman_control.insight.why.clues.mentions", "phrases"): "[*GOVERNING, *EXPECTED]",
    ("steersman_control.insight.why.clues.mentions", "pattern"): "GOVERNING.values()",
    ("steersman_cli.commands.admin.backup", "CLAIM_NAME if of_claim else DNS_LABEL"): "[CLAIM_NAME, DNS_LABEL]",
    ("steersman_common.backups.job", "form"): "SFTP_FORMS",
    ("steersman_common.foreign", "row.pattern"): "[row.pattern for rows in table.KEYS.values() for row in rows]",
    ("steersman_common.foreign", "row.values"): "[row.values for rows in table.KEYS.values() for row in rows]",
    ("steersman_common.valuetraps", "trap.keys"): "[trap.keys for trap in TRAPS.values()]",
    ("steersman_common.valuetraps", "trap.value"): "[trap.value for trap in TRAPS.values()]",
}


class WithoutEscapedText(ast.NodeTransformer):
    def visit_Call(self, node):
        return ast.Constant("text") if "re.escape" in ast.unparse(node) else self.generic_visit(node)


def compiled_by(path):
    """Return the patterns that a module compiles when it is imported."""
    with mock.patch("re.compile", wraps=re.compile) as spy:
        runpy.run_path(path)
    return [call.args[0] for call in spy.call_args_list]


def evaluate(node, module):
    if isinstance(node, ast.Constant):
        return node.value
    return eval(
        ast.unparse(WithoutEscapedText().visit(node)),
        vars(importlib.import_module(module)),
        {"compiled_by": compiled_by},
    )


def uses():
    """Yield each call of `re`, with the methods that are used on its pattern. A search is assumed if none is found."""
    methods, names, calls = defaultdict(set), {}, []
    for module, tree in modules("import re\n", "from re ", *(f".{name}" for name in FLAGS_POSITION)):
        for node in ast.walk(tree):
            match node:
                case ast.ImportFrom(module="re"):
                    pytest.fail(f"{module}: write `import re`, so that this test finds the patterns")
                case ast.Call(func=ast.Attribute(ast.Name("re"), function)) if function in FLAGS_POSITION:
                    calls.append((module, node))
                case ast.Attribute(receiver, method) if method in FLAGS_POSITION:
                    for option in (receiver.body, receiver.orelse) if isinstance(receiver, ast.IfExp) else (receiver,):
                        name = getattr(option, "id", "") or getattr(option, "attr", "")
                        methods[(name, module if name.startswith("_") else "") if name else option].add(method)
                case ast.Assign([ast.Name(name)], ast.Call()) | ast.AnnAssign(ast.Name(name), value=ast.Call()):
                    names[node.value] = name, module if name.startswith("_") else ""
    for module, call in calls:
        yield (
            module,
            call,
            methods[names.get(call, call)] or {"search"} if call.func.attr == "compile" else {call.func.attr},
        )


def problems():
    for module, call, methods in uses():
        if module.startswith(OWN_INPUT):
            continue
        flags = call.args[FLAGS_POSITION[call.func.attr] :] + [key.value for key in call.keywords if key.arg == "flags"]
        flags = evaluate(flags[0], module) if flags else 0
        table = TABLES.get((module, ast.unparse(call.args[0])))
        try:
            patterns = evaluate(ast.parse(table), module) if table else [evaluate(call.args[0], module)]
        except NameError:
            yield f"{module}:{call.lineno}: neither constant nor in TABLES: {ast.unparse(call.args[0])}"
            continue
        for pattern, method in product(patterns, methods):
            if not is_linear(pattern, flags, method):
                yield f"{module}:{call.lineno}: {method}: {pattern}"


def test_every_pattern_is_linear():
    found = "\n".join(problems())
    assert not found, f"bound the repetitions, or use RE2 (control.cel.patterns.regex):\n{found}"


@pytest.mark.parametrize(
    ("pattern", "method", "linear"),
    [
        (r"(a+)+b", "match", False),
        (r"(\w|\d\d)*", "fullmatch", False),
        (r"\d+\.?\d*", "fullmatch", False),
        (r"\d+(\.\d*)?", "fullmatch", True),
        (r"\s+$", "search", False),
        (r"\s+$", "match", True),
        (r"(?<!\s)\s+$", "search", True),
        (r"\s{1,80}$", "search", True),
        (r"\s+", "search", True),
        (r"a(?=.*b)", "search", False),
        (r"(?m)^\s*x", "search", False),
        (r"(?m)^ *x", "search", True),
        (r"(?<![\w/:.])/[\w./-]*\w", "findall", False),
    ],
)
def test_the_analysis(pattern, method, linear):
    assert is_linear(pattern, re.NOFLAG, method) is linear
