"""Any cause becomes one short sentence, and every remedy in the source names an action. See also conftest.py."""

import ast
from pathlib import Path

from hypothesis import given, settings
from hypothesis import strategies as st

from steersman.types.core import ObjectReference
from steersman_control.insight import why
from steersman_control.insight.why.answer.offers import answer_of
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.explanation import wrong
from steersman_control.insight.why.wording import summarize
from tests.unit.control.insight.why.glance import VAGUE, names_action
from tests.unit.control.insight.why.world import Scene

# The position of the remedy among the arguments of the functions that take one.
REMEDY_ARGUMENTS = {
    "Advice": 0,
    "Fix": 0,
    "_fix": 0,
    "advise": 0,
    "fix_container": 0,
    "fix_spec": 0,
    "set_image": 0,
    "because": 1,
    "Fault": 1,
    "note": 2,
    "presumed": 2,
    "symptom": 2,
    "waiting": 2,
    "wrong": 2,
}
PARTS = st.sampled_from(["word ", "x" * 90, ". Next ", "; ", " (aside)", '"', "\n", ", "])


@settings(derandomize=True, max_examples=100)
@given(st.lists(PARTS, max_size=30).map("".join))
def test_any_cause_is_shortened_without_losing_a_word(cause):
    sentence, rest = summarize(cause)
    assert len(sentence) <= 160
    assert set(cause.replace(".", " ").split()) <= set(f"{sentence} {rest}".replace(".", " ").split())


def test_an_aside_goes_before_the_end_of_the_sentence():
    assert summarize(f"the disk ({'x' * 200}) is full")[0] == "the disk is full"


def test_the_root_of_a_long_nested_cause_stays_whole_and_is_said_once():
    root = "PersistentVolumeClaim data-my-zookeeper-0 uses StorageClass gp2, which does not exist"
    cause = Cause("no-class", root).wrapped("Pod my-zookeeper-0 is pending: {cause}")
    cause = cause.wrapped("StrimziPodSet my-zookeeper has a failing part: {cause}")
    answer = answer_of(Scene().view(), ObjectReference(), "Kafka my", wrong("is not ready", cause, "create it"), ())
    assert answer.cause == f"Pod my-zookeeper-0 is pending: {root}"
    assert [detail.text for detail in answer.details] == ["StrimziPodSet my-zookeeper has a failing part"]
    assert answer.answer.count(root) == 1


def text_of(node):
    if isinstance(node, ast.JoinedStr) and isinstance(node.values[0], ast.Constant):
        return "".join(part.value if isinstance(part, ast.Constant) else "X" for part in node.values)
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def nodes():
    for file in Path(why.__file__).parent.rglob("*.py"):
        yield from ast.walk(ast.parse(file.read_text()))


def test_every_remedy_in_the_source_names_an_action():
    remedies, vague = [], []
    for node in nodes():
        vague += VAGUE.findall(text_of(node))
        match node:
            case ast.Call(ast.Name(name) | ast.Attribute(attr=name), arguments) if name in REMEDY_ARGUMENTS:
                remedies += map(text_of, arguments[REMEDY_ARGUMENTS[name] :][:1])
            case ast.Assign([ast.Name("remedy")], value) | ast.AnnAssign(ast.Name("remedy"), value=value):
                remedies.append(text_of(value))
    assert len(remedies) > 200
    assert [*vague, *(remedy for remedy in remedies if remedy and not names_action(remedy))] == []
