"""A test runs each command that `steer why` or the code for volume data advises. See tests/e2e/advice.py."""

import ast
import re
from functools import cache

from tests.unit.source.modules import ROOT, modules

DATA_MODULES = re.compile(
    r"volume|trash|gate\.|backup|migrat|recreation|package\.claims|compose\.\w+\._(removal|claims)"
)


def suggestions():
    for name, tree in modules("shell_command"):
        if DATA_MODULES.search(name) and ".why." not in name:
            for node in ast.walk(tree):
                match node:
                    case ast.Call(args=[ast.Constant(str(text)), *_]) if re.match(r"steer (?!why ).*{}", text):
                        yield f"{'.'.join(name.split('.')[-2:])}: {text}"


@cache
def following_tests():
    return [text for path in (ROOT / "tests").rglob("*.py") if "e2e.advice import" in (text := path.read_text())]


def test_the_suggested_commands_are_exactly_those_that_tests_follow():
    texts = following_tests()
    assert set(suggestions()) == {name for text in texts for name in re.findall(r'"(\w+\.\w+: steer [^"]+)"', text)}


def commands_of_why():
    for name, tree in modules("steer "):
        if ".insight.why." in name:
            for node in ast.walk(tree):
                if isinstance(node, ast.Constant) and str(node.value).startswith("steer "):
                    yield node.value


def test_a_test_runs_each_command_that_why_advises():
    """Add a new one to tests/integration/rest/test_why_advice.py, or else to tests/e2e/insight/test_why_advice.py."""
    followed = {command for text in following_tests() for command in re.findall(r'"[\w.]+: (steer [^"]+)"', text)}
    assert set(commands_of_why()) - followed == set()
