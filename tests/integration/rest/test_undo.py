"""`steer undo` against a real member: its confirmation, and its repetition after an interruption."""

import asyncio
import itertools
import os
import pty
import sys
from contextlib import contextmanager
from functools import partial
from unittest.mock import AsyncMock

import pytest

from steersman_cli.main import main
from steersman_control.api.simulations import Simulations, UndoForecast
from tests.interruptions import Scenario, interrupt_each_step, run


def agree_at_a_terminal(*arguments):
    keyboard, terminal = pty.openpty()
    os.write(keyboard, b"y\n")
    sys.stdin, sys.argv = os.fdopen(terminal), ["steer", *arguments]
    main()


@pytest.mark.release
async def test_a_claim_is_deleted_only_after_confirmation(rest, place, env):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    await rest.made(f"{place}/persistentvolumeclaims", {"metadata": {"name": "rows"}, "spec": spec})
    refused = await asyncio.to_thread(run, ["undo", "pvc/rows"], env)
    assert refused.status == 1
    assert "would delete:\n  persistentvolumeclaim/rows" in refused.output
    assert "persistentvolumeclaim/rows would be deleted" in refused.output
    assert "--yes" in refused.output
    assert "cannot predict" not in refused.output
    agreed = await asyncio.to_thread(run, partial(agree_at_a_terminal, "undo", "pvc/rows"), env)
    assert (agreed.status, "persistentvolumeclaim/rows deleted" in agreed.output) == (0, True), agreed.output


async def test_a_repeat_after_a_lost_reply_does_not_redo_the_change(env, monkeypatch):
    monkeypatch.setattr(Simulations, "forecast_undo", AsyncMock(return_value=UndoForecast()))
    names = (f"c{number}" for number in itertools.count())

    @contextmanager
    def prepare():
        name = next(names)
        assert run(["create", "configmap", name], env).status == 0
        yield Scenario(["undo", f"cm/{name}"], env=env, state=lambda: run(["get", f"cm/{name}"], env).status)

    await asyncio.to_thread(
        interrupt_each_step,
        prepare,
        sample=0,
        where=lambda point: point.step != "exit",  # the result has been printed, so a repeat is a redo
        always=["lost-reply at Objects.Undo #1"],
    )
