"""With the complete log of a real program, the answer quotes the decisive error, and states no cause that is not true.

A label has these fields:

    error       a regular expression for the decisive error. A healthy program has none.
    exit_code   the program has exited. Otherwise it runs, and is ready only if it is healthy.
    code        the cause that the pod confirms. Without it, the answer may only quote the program.
    container   the container's settings.
"""

import re

import pytest
import yaml

from steersman_common.nodes.inspections import ListSockets, MeasurePod, Sockets
from steersman_control.api.reads.logtails import LINES
from steersman_control.insight.why.answer import overview
from tests.e2e.diagnoses.cases import HERE
from tests.unit.control.insight.why.situations import RUNNING, failing
from tests.unit.control.insight.why.world import crashed

LABELS = yaml.safe_load((HERE / "logs" / "labels.yaml").read_text())
FAULTS = [name for name, label in LABELS.items() if "error" in label]
PROBE = {"readinessProbe": {"httpGet": {"path": "/ready", "port": 80}}}


def scene_of(name):
    label = LABELS[name]
    log = "\n".join((HERE / "logs" / f"{name}.txt").read_text().splitlines()[-LINES:])
    container = label.get("container", {})
    if "exit_code" in label:
        world = failing(log, container, crashed(label["exit_code"]))
    elif "error" in label:
        world = failing(log, container | PROBE, RUNNING)
        world.later(300)
        world.event("Pod", "web", "Unhealthy", "Readiness probe failed: statuscode: 500", container="c")
    else:
        world = failing(log, container, RUNNING, ready=True)
    if "code" in label:
        world.agents.replies[ListSockets] = Sockets()
        world.agents.replies[MeasurePod] = {"failed_lookups": dict.fromkeys(re.findall(r"\w+\.example\.test", log), 1)}
    return world


@pytest.mark.parametrize("name", FAULTS)
def test_the_decisive_error_is_quoted_above_the_evidence(name):
    answer = scene_of(name).why("Pod", "web")
    quotes = [answer.cause, *(detail.text for detail in answer.details if detail.kind == "log")]
    assert any(re.search(LABELS[name]["error"], quote) for quote in quotes), quotes


@pytest.mark.parametrize("name", ["postgres-buffered", "gunicorn-repeated"])
def test_what_a_program_prints_after_its_error_stays_out_of_the_cause(name):
    assert re.search(LABELS[name]["error"], scene_of(name).why("Pod", "web").cause)


def test_a_routine_line_with_the_words_of_an_error_stays_out_of_the_cause():
    assert 'last words are "Bad file format' in scene_of("redis-damaged-aof").why("Pod", "web").cause


@pytest.mark.parametrize("name", FAULTS)
def test_only_a_confirmed_cause_is_stated(name):
    answer = scene_of(name).why("Pod", "web")
    stated = "program-error" if answer.undecided else answer.code
    assert stated == LABELS[name].get("code", "program-error"), answer.cause


@pytest.mark.parametrize("name", [name for name in LABELS if name not in FAULTS])
def test_a_healthy_program_raises_no_alarm(name):
    world = scene_of(name)
    assert world.why("Pod", "web").state == "fine"
    problems = overview.answer(world.view(), "default", lambda: False).problems
    assert "web" not in [problem.object.name for problem in problems]
