"""The condition for a pod that is not scraped asks for the annotation only if the pod lacks it."""

from types import SimpleNamespace

import pytest

from steersman.types.autoscaling import HorizontalPodAutoscaler, MetricSpec
from steersman_control.autoscale.steps import Step, StepError
from steersman_control.controllers.workloads.podautoscaler import HorizontalPodAutoscalerController
from steersman_control.views.kinds import Pod

AUTOSCALER = HorizontalPodAutoscaler.from_dict({"metadata": {"name": "web", "namespace": "shop"}})
METRIC = MetricSpec.from_dict({"type": "Pods", "pods": {"metric": {"name": "orders"}, "target": {"type": "Value"}}})


@pytest.mark.parametrize(
    ("annotations", "words"), [({}, "needs the annotation"), ({"prometheus.io/scrape": "true"}, "not scraped")]
)
async def test_an_annotated_pod_is_only_not_scraped_yet(annotations, words):
    async def pods(*_):
        raise StepError(Step.NOT_SCRAPED, "a pod needs the annotation")

    controller = SimpleNamespace(_sources=SimpleNamespace(pods=pods))
    pod = Pod.from_dict({"metadata": {"name": "web", "annotations": annotations}})
    measured = await HorizontalPodAutoscalerController._measure(controller, AUTOSCALER, None, METRIC, [pod])
    assert (measured.step, words in measured.problem) == (Step.NOT_SCRAPED, True)
