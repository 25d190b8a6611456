"""The work of `steer why -n` grows no faster than the namespace. Work is counted in calls, which no load changes."""

import cProfile
import pstats

import pytest

from steersman_control.insight.why.answer import overview
from tests.unit.control.insight.why.namespaces import APPLICATIONS, namespace_of
from tests.unit.control.insight.why.world import node

pytestmark = pytest.mark.release

FEW, MANY = 20, 60
MAX_GROWTH = 1.045  # at this rate, 200 applications cost 12 times as much as 20


def profile(add, count):
    world = namespace_of(add, count)
    view = world.view()
    world.put(node())  # as in any busy cluster, the store's indexes have moved on
    with cProfile.Profile() as profiler:
        answer = overview.answer(view, "default", lambda: False)
    assert "could not be examined" not in str(answer)
    return pstats.Stats(profiler)


@pytest.mark.parametrize("name", APPLICATIONS)
def test_an_application_costs_the_same_beside_many(name):
    add = APPLICATIONS[name]
    profile(add, 1)  # imports, and fills caches
    few, many = profile(add, FEW).total_calls / FEW, profile(add, MANY).total_calls / MANY
    assert many < MAX_GROWTH * few
