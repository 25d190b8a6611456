"""Which surges replace an autoscaler's averages."""

import datetime as dt

from steersman.clock import ManualClock
from steersman.v1 import node_pb2
from steersman_control.autoscale.proposals import Measurement
from steersman_control.autoscale.replicas import PodMetricsInfo, Sample
from steersman_control.autoscale.surges import Surges, without_start_ups


def test_a_terminating_pods_surge_does_not_make_the_others_look_idle():
    clock = ManualClock()
    start = clock.now() - dt.timedelta(hours=1)
    pods = tuple(
        PodMetricsInfo(name, deleting=name == "old", ready_changed=start, started=start, uid=name, node="node")
        for name in ("old", "new")
    )
    measured = Measurement({pod.name: Sample(50, clock.now()) for pod in pods}, pods=pods)
    surges = Surges(clock)
    surges.watch(("default", "web"), {"old/": 75})
    surges.report("node", node_pb2.CpuRates(millicores={"old/": 900}))
    assert surges.applied(measured, "") == measured


def test_a_pod_has_its_warm_up_after_a_slow_pull():
    now, second = ManualClock().now(), dt.timedelta(seconds=1)
    pod = PodMetricsInfo("web", started=now - 110 * second, ready_changed=now - 20 * second)
    assert not without_start_ups(Measurement({"web": Sample(900, now, 15 * second)}, pods=(pod,)), 15).samples
