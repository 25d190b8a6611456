"""With two mistakes in an application, the answer names both above its evidence, whichever comes first."""

import itertools
import random

import pytest

from steersman_control.insight.health.pods import MAX_START_S
from tests.sim.why.mistakes import OTHERS, TYPOS, Application, install
from tests.support import depth
from tests.unit.control.insight.why.world import above_evidence

MISTAKES = TYPOS | OTHERS
ALWAYS = [("crash", "no-secret"), ("image", "too-large"), ("selector", "target-port")]
# Mistakes in one field replace each other.
SAME_FIELD = [
    {"node-label", "node-label-key", "other-label"},
    {"toleration", "no-toleration"},
    {"selector", "selector-key", "other-selector"},
    {"storage-class", "other-class", "claim"},
    {"key", "no-secret"},
]
OF_SCHEDULING = {"node-label", "node-label-key", "other-label", "toleration", "no-toleration", "too-large"}


def are_both_visible(pair):
    names = set(pair)
    if any(names <= group for group in SAME_FIELD):
        return False
    if "crash" in names:  # only a container that starts can be seen to crash
        return bool(names & {"key", "no-secret", "image-case", "selector", "target-port"})
    if "other-selector" in names:  # nothing shows which pods were meant
        return bool(names & {"backend", "backend-port"})
    if names & {"scheduler", "account"} and names & OF_SCHEDULING:
        return False  # the built-in scheduler never sees the pod
    if "account" in names:  # there is no pod
        return "scheduler" not in names and all(MISTAKES[name].shown_by != "Service" for name in names)
    return True


PAIRS = list(filter(are_both_visible, itertools.combinations(MISTAKES, 2)))
DRAWN = random.Random(depth.seed()).sample(PAIRS, min(depth.scaled(3), len(PAIRS)))


@pytest.mark.parametrize("pair", [*ALWAYS, *DRAWN], ids="+".join)
def test_both_mistakes_are_in_the_answer(simulate, pair):
    mistakes = [MISTAKES[name] for name in pair]
    kinds = {mistake.shown_by for mistake in mistakes}
    kind = next((kind for kind in ("Ingress", "Service") if kind in kinds), "Deployment")

    async def play(cluster, namespace):
        app = Application("deploy", namespace)
        for mistake in mistakes:
            mistake.make(app)
        await install(cluster, app)
        if "secret-volume" in pair:  # simulated nodes record no event about a failed mount
            await cluster.pause(MAX_START_S)
        answer = await cluster.client.why(kind, "web", namespace)
        assert [mistake.sign for mistake in mistakes if mistake.sign not in above_evidence(answer)] == [], answer.answer

    simulate(play)
