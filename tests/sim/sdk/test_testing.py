"""Controllers in `simulated_cluster`, and the example."""

import asyncio
import runpy
from pathlib import Path
from typing import Any

import pytest

from steersman import types
from steersman.controller import Context, controller, manifests
from steersman.models import Namespace
from steersman.testing import simulated_cluster
from tests.sim.sdk.widgets import Widget, widget
from tests.support.patience import PATIENCE_S

EXAMPLE = Path(__file__).resolve().parents[3] / "examples" / "controller"


def test_the_example_is_short_and_works_with_its_own_permissions(monkeypatch: pytest.MonkeyPatch) -> None:
    assert sum(len(path.read_text().splitlines()) for path in (*EXAMPLE.glob("*.py"), EXAMPLE / "Dockerfile")) < 80
    monkeypatch.syspath_prepend(EXAMPLE)
    runpy.run_path(str(EXAMPLE / "test_website.py"))["test_a_website_has_a_deployment_until_it_is_deleted"]()


@controller("divider", Widget, resync=60)
def divider(obj: Widget, context: Context) -> None:
    obj.status.note += "x" * (1 // obj.spec.size)


def test_time_is_simulated_and_a_controllers_error_fails_the_test() -> None:
    with simulated_cluster(controllers=[divider]) as cluster:
        cluster.client.create(widget())
        cluster.pause(61)
        assert cluster.client.get(Widget, "w").status.note == "xx"
        cluster.client.patch(Widget, "w", {"spec": {"size": 0}})
        with pytest.raises(ZeroDivisionError):
            cluster.settle()


def test_an_error_during_a_wait_is_raised_at_the_end() -> None:
    def wait_in_vain() -> None:
        with simulated_cluster(controllers=[divider]) as cluster:
            cluster.client.create(widget(size=0))
            cluster.client.wait(Widget, "w", lambda obj: bool(obj.status))

    with pytest.raises(ZeroDivisionError):
        wait_in_vain()


@pytest.mark.parametrize(
    ("define", "message"),
    [
        (lambda: controller("My_Name", Widget), "invalid controller name"),
        (lambda: controller("a", "widgets"), "is not a model"),
        (lambda: controller("a", Widget, owns=[types.Pod]), "is not a model"),
        (lambda: controller("a", Widget, owns=[Namespace]), "cannot own"),
        (lambda: controller("a", Namespace, namespace="b"), "is cluster-scoped"),
        (lambda: controller("a", Widget, workers=0), "at least 1"),
        (lambda: manifests(print, image="i", namespace="n"), "decorated with @controller"),
        (lambda: manifests(divider, divider, image="i", namespace="n"), "the same name"),
    ],
)
def test_a_wrong_definition_fails_at_once(define: Any, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        define()


@pytest.mark.release
async def test_pauses_can_overlap_with_other_requests_and_be_cancelled():
    with simulated_cluster(nodes=1) as cluster:
        client = cluster.async_client
        async with asyncio.timeout(PATIENCE_S):
            for _ in range(3):
                cancelled = asyncio.ensure_future(client.pause(1))
                await asyncio.sleep(0)
                cancelled.cancel()
                node, *_ = await asyncio.gather(client.get("nodes", "node-1"), client.pause(1), client.pause(1))
                assert node["metadata"]["name"] == "node-1"
