"""A cause of `steer why` is a value. Its declaration is complete, and no code reads the sentence that it becomes."""

import ast
import re
from string import Formatter

import pytest

from tests.reference.causes import declarations, literal, sources

SOURCES = dict(sources())
DECLARATIONS = list(declarations())
SENTENCES = {"answer", "cause", "fix", "problem", "remedy", "state", "text", "title", "wording"}  # attributes
PARSERS = {
    "count",
    "endswith",
    "find",
    "index",
    "lower",
    "partition",
    "removeprefix",
    "removesuffix",
    "replace",
    "rpartition",
    "rsplit",
    "split",
    "startswith",
}
SEARCHES = {"findall", "finditer", "fullmatch", "match", "quoted_in", "search", "words"}


def is_sentence(node):
    """Whether an expression is, or is formatted from, one of our own sentences."""
    match node:
        case ast.Attribute(ast.Name("trap"), _):
            return False
        case ast.Attribute(attr=name):
            return name in SENTENCES
        case ast.Name(name):
            return name in ("cause", "remedy")
        case ast.Call(ast.Name("str"), [value]) | ast.FormattedValue(value):
            return is_sentence(value)
        case ast.Call(ast.Attribute(attr="sentence")):
            return True
        case ast.JoinedStr(parts):
            return any(map(is_sentence, parts))
    return False


def parses_sentence(node):
    match node:
        case ast.Call(ast.Attribute(attr="removesuffix"), [ast.Constant(".")]):
            return False  # punctuation
        case ast.Call(ast.Attribute(value, method)) if method in PARSERS:
            return is_sentence(value)
        case ast.Call(ast.Attribute(attr=function) | ast.Name(function), arguments) if function in SEARCHES:
            return any(map(is_sentence, arguments))
        case ast.Compare(_, [ast.In() | ast.NotIn()], [container]):
            return is_sentence(container)
        case ast.Compare(ast.Attribute(attr="state" | "remedy"), [ast.Eq() | ast.NotEq()]):
            return True
    return False


@pytest.mark.parametrize(
    "code",
    [
        "problem.cause.endswith(KEEPS_POD)",
        "str(problem.cause).partition(': ')",
        "f'Service {name}' in str(problem.cause)",
        "errors.words(f'{problem.cause} {problem.error}')",
        "re.search('refused', problem.cause.sentence())",
        "finding.text.partition(': ')",
        "fault.state == INVALID",
    ],
)
def test_the_check_notices_parsing(code):
    assert any(map(parses_sentence, ast.walk(ast.parse(code))))


def test_no_code_parses_our_sentences():
    places = [
        f"{name}:{node.lineno}: {ast.unparse(node)}"
        for name, tree in SOURCES.items()
        if name not in ("insight/why/cause.py", "insight/why/wording.py")  # they build the sentences
        for node in ast.walk(tree)
        if parses_sentence(node)
    ]
    assert places == []


def test_every_code_is_a_literal_in_lower_case():
    assert len(DECLARATIONS) > 300
    assert [entry.place for entry in DECLARATIONS if not re.fullmatch(r"[a-z0-9-]+", entry.code or "")] == []


def placeholders(wording):
    return {name for _, name, _, _ in Formatter().parse(wording) if name}


def test_every_wording_is_a_literal_and_has_its_facts():
    """An f-string would hide the facts, and would fail on a value with a brace."""
    incomplete = []
    for name, tree in SOURCES.items():
        for node in ast.walk(tree):
            match node:
                case ast.Call(ast.Name("Cause"), [_, wording]) if name != "insight/why/cause.py":
                    required, facts = set(), {keyword.arg for keyword in node.keywords}
                case ast.Call(ast.Attribute(attr="wrapped"), [wording]):
                    required, facts = {"cause"}, {"cause", *(keyword.arg for keyword in node.keywords)}
                case _:
                    continue
            if literal(wording) is None or not required <= placeholders(literal(wording)) <= facts:
                incomplete.append(f"{name}:{node.lineno}")
    assert incomplete == []


def test_every_code_that_is_compared_is_declared():
    compared = set()
    for tree in SOURCES.values():
        for node in ast.walk(tree):
            match node:
                case ast.Compare(ast.Attribute(attr="code"), _, [ast.Tuple(codes)] | [*codes]):
                    compared.update(map(literal, codes))
    assert "port-hangs" in compared
    assert compared - {None} <= {entry.code for entry in DECLARATIONS}
