"""A test runs each remedy that the code for volume data builds as advice. See tests/e2e/advice.py."""

import ast
import re

from tests.unit.source.modules import ROOT, modules

DATA_MODULES = re.compile(r"volume|trash|gate\.|backup|migrat|recreation|package\.claims|compose\._(removal|claims)")


def suggestions():
    for name, tree in modules("shell_command"):
        if DATA_MODULES.search(name) and ".why." not in name:
            for node in ast.walk(tree):
                match node:
                    case ast.Call(args=[ast.Constant(str(text)), *_]) if re.match(r"steer (?!why ).*{}", text):
                        yield f"{'.'.join(name.split('.')[-2:])}: {text}"


def test_the_suggested_commands_are_exactly_those_that_tests_follow():
    texts = [text for path in (ROOT / "tests").rglob("*.py") if "e2e.advice import" in (text := path.read_text())]
    assert set(suggestions()) == {name for text in texts for name in re.findall(r'"(\w+\.\w+: steer [^"]+)"', text)}
