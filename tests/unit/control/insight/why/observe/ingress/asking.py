"""Ask `why` about a URL."""

from __future__ import annotations

from steersman.answers import Answer
from steersman_common.nodes.inspections import Url
from steersman_control.insight.why.answer import questions
from tests.unit.control.insight.why.world import Scene


def ask(world: Scene, url: str = "https://shop.example/cart") -> Answer:
    return questions.answer_url(world.view(), Url.parse(url), "default")
