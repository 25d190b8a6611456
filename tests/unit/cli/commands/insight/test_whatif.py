"""How a forecast is printed."""

from __future__ import annotations

import json
from types import SimpleNamespace

import click
import pytest

from steersman.v1 import objects_pb2, simulation_pb2
from steersman_cli.commands.insight.whatif import forecast_rows, lines_of, whatif
from steersman_cli.main import steer
from steersman_control.registry import REGISTRY
from steersman_control.simulation import forecast as forecasts

Thing = simulation_pb2.Forecast.Thing


def forecast_pod(name: str, node: str = "", reason: str = "") -> Thing:
    return Thing(
        api_version="v1",
        kind="Pod",
        namespace="default",
        name=name,
        node=node,
        workload="deployment.apps/web",
        reason=reason,
    )


def test_pods_of_a_workload_are_shown_together() -> None:
    forecast = simulation_pb2.Forecast(revision=7, seconds=12, hidden=2, assumptions=["the webhook x allows it"])
    change = objects_pb2.FieldChange(path="spec.unschedulable", after="true")
    forecast.changed.add(api_version="v1", kind="Node", name="node-1", changes=[change])
    for number in range(3):
        forecast.moved.add(
            old=forecast_pod(f"a{number}", "node-1"), new=forecast_pod(f"b{number}", f"node-{2 + number % 2}")
        )
    forecast.pending.extend(
        [forecast_pod("c", reason="0/3 nodes are available"), forecast_pod("d", reason="0/3 nodes are available")]
    )
    forecast.removed.add(api_version="v1", kind="Pod", namespace="team", name="alone", node="node-1")
    assert list(lines_of(forecast, "default")) == [
        "changed    node/node-1                     spec.unschedulable: none → true",
        "removed    pod/alone in team               on node-1; will not be replaced",
        "replaced   3 pods of deployment.apps/web   on node-1 (3) by new pods on node-2 (2), node-3",
        "pending    2 pods of deployment.apps/web   0/3 nodes are available",
        "2 more objects would change, which you do not have permission to read.",
        "Assumed: the webhook x allows it.",
        "This is a forecast from revision 7, 12 s ahead. Nothing was changed.",
    ]


def test_a_pod_that_a_fix_creates_again_is_not_called_lost() -> None:
    forecast = simulation_pb2.Forecast()
    forecast.removed.add(api_version="v1", kind="Pod", namespace="team", name="alone", node="node-1")
    assert list(forecast_rows(forecast, "team", "pod/alone")) == [["removed", "pod/alone", "on node-1"]]


@pytest.mark.parametrize("words", ["scale deploy/web --replicas 3 -o json", "-o json scale deploy/web --replicas 3"])
def test_the_form_of_the_forecast_may_be_said_behind_the_command(words: str) -> None:
    context = click.Context(steer, info_name="steer")
    with whatif.make_context("whatif", words.split(), parent=context) as found:
        assert found.params["output"] == "json"


def test_an_unknown_command_is_a_usage_error() -> None:
    with pytest.raises(click.ClickException, match="nosuch"):
        whatif.main(["nosuch"], standalone_mode=False)


@pytest.mark.parametrize("replaced", [True, False])
def test_a_forecast_names_the_emptydirs_that_are_lost(replaced):
    def state(name):
        owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "web", "controller": True}
        metadata = {"name": name, "namespace": "shop", "uid": name, "ownerReferences": [owner]}
        spec = {"nodeName": "n1", "containers": [], "volumes": [{"name": "uploads", "emptyDir": {}}]}
        key = f"/core/pods/shop/{name}"
        return {
            key: SimpleNamespace(
                key=key, value=json.dumps({"kind": "Pod", "metadata": metadata, "spec": spec}).encode()
            )
        }

    result = forecasts.forecast(state("old"), state("new") if replaced else {}, REGISTRY, lambda *_: True)
    (row,) = forecast_rows(result, "shop")
    assert row[2].endswith("the files in emptyDir uploads are lost")
