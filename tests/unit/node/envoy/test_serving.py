"""The event loop keeps running while Envoy's configuration is being built."""

import asyncio
import threading

from steersman.clock import ManualClock
from steersman_node.envoy.configuration import Configuration
from steersman_node.envoy.resources import ROUTES
from steersman_node.envoy.serving import ConfigurationServer
from steersman_node.envoy.trials import Trials
from steersman_node.state.assignments import Assignments
from tests.support.patience import PATIENCE_S
from tests.unit.node.envoy.conftest import service


async def test_changes_and_answers_during_a_build_take_effect_after_it(tmp_path, monkeypatch):
    loop = asyncio.get_running_loop()
    assignments = Assignments()
    outdated = asyncio.Event()
    serving = ConfigurationServer(tmp_path, assignments, lambda: None, ManualClock(), print, outdated.set)

    async def change_and_answer():
        assignments.services["default/web"] = service()
        serving._answered(ROUTES, {"table": "1"}, "rejected")

    def snapshot(_configuration, inputs):
        assert threading.current_thread() is not threading.main_thread()
        asyncio.run_coroutine_threadsafe(change_and_answer(), loop).result(PATIENCE_S)
        assert not inputs.services
        assert not outdated.is_set()
        return {}

    monkeypatch.setattr(Configuration, "snapshot", snapshot)
    monkeypatch.setattr(Trials, "answer", lambda *_: True)
    await serving.publish()
    assert outdated.is_set()
