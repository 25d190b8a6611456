"""What makes an answer readable at a glance: a cause of one short sentence, and a fix that names an action."""

import re

from steersman.answers import Answer

ACTIONS = """
    add adopt allow ask bind build change check choose configure connect convert copy correct create decode define delete
    enable encode find free get give increase install keep label let link list listen load lower make mount move narrow point
    push put raise read recreate rejoin relax release remove rename repair repeat replace request restart restore resume reuse
    revert run scale select set start stop store switch try uncordon use wait write
"""
ACTION = re.compile(rf"(?:^|[,:.] (?:so )?)(?:{'|'.join(ACTIONS.split())})\b", re.IGNORECASE)
VAGUE = re.compile(r"(?<!a )\bfix (?:that|this|it)\b|message (?:says|is about|names)|change that setting")


def names_action(fix: str) -> bool:
    """Whether a fix has a clause that starts with an imperative, and does more than point at the cause."""
    return bool(ACTION.search(fix)) and not VAGUE.search(fix)


def assert_readable(answer: Answer) -> None:
    assert len(answer.cause) <= 160, answer.cause
    assert not re.search(r"\n|\. [A-Z]|\(see ", re.sub(r'".*"$|"[^"]*"', "", answer.cause)), answer.cause
    if answer.fix.startswith("did you mean"):
        return
    if answer.fix or (answer.state == "wrong" and answer.cause):
        assert names_action(answer.fix), f"the fix names no action: {answer.answer}"
