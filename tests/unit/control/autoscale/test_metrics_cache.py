"""What agents report, as readers find it."""

from __future__ import annotations

import datetime as dt

from steersman import selectors
from steersman.clock import ManualClock
from steersman.v1 import node_pb2
from steersman_control.autoscale.metrics_cache import MetricsCache

LABELS = {("shop", "web"): {"app": "web"}, ("shop", "db"): {"app": "db"}, ("bank", "web"): {"app": "web"}}


def sample(cpu_milli: int, memory: int = 1 << 20, window_ms: int = 15_000) -> node_pb2.UsageSample:
    return node_pb2.UsageSample(
        cpu_ns=10**12, memory_bytes=memory, window_ms=window_ms, window_cpu_ns=cpu_milli * 1000 * window_ms
    )


def message(
    *pods: tuple[str, str, dict[str, node_pb2.UsageSample]], interval_ms: int = 15_000, age_ms: int = 0
) -> node_pb2.ResourceSamples:
    samples = node_pb2.ResourceSamples(interval_ms=interval_ms, age_ms=age_ms, node=sample(700, 1 << 30))
    for namespace, name, containers in pods:
        pod = samples.pods.add(namespace=namespace, name=name, uid=f"uid-{name}")
        for container, usage in containers.items():
            pod.containers.add(name=container, usage=usage)
    return samples


def metrics_cache(clock: ManualClock) -> MetricsCache:
    return MetricsCache(clock, lambda namespace, name: LABELS.get((namespace, name)))


def test_readers_find_pods_by_namespace_and_labels() -> None:
    clock = ManualClock()
    taken = metrics_cache(clock)
    taken.update("node-1", message(("shop", "web", {"a": sample(250), "b": sample(50, 2 << 20)})))
    taken.update("node-2", message(("shop", "db", {"a": sample(1)}), ("bank", "web", {"a": sample(2)})))
    assert [(pod.namespace, pod.name) for pod in taken.usage()] == [("bank", "web"), ("shop", "db"), ("shop", "web")]
    (web,) = taken.usage("shop", selectors.parse("app=web"))
    assert (web.cpu_milli, web.memory_bytes, web.window) == (300, 3 << 20, dt.timedelta(seconds=15))
    assert web.at == clock.now()
    assert {name: usage.cpu_milli for name, usage in web.containers.items()} == {"a": 250, "b": 50}
    assert [pod.name for pod in taken.usage("shop", selectors.parse("!app"))] == []
    found = taken.pod_usage("bank", "web")
    assert found is not None
    assert found.cpu_milli == 2
    assert [(node.name, node.usage.cpu_milli) for node in taken.nodes()] == [("node-1", 700), ("node-2", 700)]


def test_a_message_replaces_the_one_before() -> None:
    taken = metrics_cache(ManualClock())
    taken.update("node-1", message(("shop", "web", {"a": sample(250)}), ("shop", "db", {"a": sample(5)})))
    taken.update("node-1", message(("shop", "web", {"a": sample(100)})))
    assert [(pod.name, pod.cpu_milli) for pod in taken.usage("shop")] == [("web", 100)]


def test_a_pod_that_moved_is_reported_once_by_its_newest_node() -> None:
    clock = ManualClock()
    taken = metrics_cache(clock)
    for node, used in (("node-2", 1), ("node-1", 250), ("node-2", 30)):
        taken.update(node, message(("shop", "web", {"a": sample(used)})))
        clock.advance(1.0)
    assert [pod.cpu_milli for pod in taken.usage("shop")] == [30]
    found = taken.pod_usage("shop", "web")
    assert found is not None
    assert found.cpu_milli == 30


def test_half_a_pod_is_no_answer() -> None:
    """A load that is only known in part would look like less load, and an autoscaler would take pods away."""
    taken = metrics_cache(ManualClock())
    taken.update("node-1", message(("shop", "web", {"a": sample(250), "new": sample(0, window_ms=0)})))
    assert taken.usage("shop") == []
    assert taken.pod_usage("shop", "web") is None


def test_a_silent_node_no_longer_counts() -> None:
    clock = ManualClock()
    taken = metrics_cache(clock)
    taken.update("node-1", message(("shop", "web", {"a": sample(250)})))
    clock.advance(45.0)
    assert [pod.name for pod in taken.usage("shop")] == ["web"]
    clock.advance(0.5)
    assert taken.usage("shop") == []
    assert taken.node_usage("node-1") is None
    assert taken.nodes() == []


def test_samples_reported_again_are_as_old_as_they_are() -> None:
    clock = ManualClock()
    taken = metrics_cache(clock)
    taken.update("node-1", message(("shop", "web", {"a": sample(250)}), age_ms=12_000))
    (web,) = taken.usage("shop")
    assert web.at == clock.now() - dt.timedelta(seconds=12)
    ((age,),) = (family.samples for family in taken.collect())
    assert (age.name, age.labels, age.value) == ("steersman_usage_age_seconds", {"node": "node-1"}, 12.0)
    clock.advance(34.0)
    assert taken.usage("shop") == []


def test_a_fast_interval_forgives_a_busy_agent() -> None:
    clock = ManualClock()
    taken = metrics_cache(clock)
    taken.update("node-1", message(("shop", "web", {"a": sample(250)}), interval_ms=500))
    clock.advance(9.0)
    assert len(taken.usage("shop")) == 1


def test_cpu_is_rounded_up_once_for_a_whole_pod() -> None:
    taken = metrics_cache(ManualClock())
    tiny = node_pb2.UsageSample(window_ms=1000, window_cpu_ns=100_000, memory_bytes=1)  # a tenth of a millicore
    taken.update("node-1", message(("shop", "web", {"a": tiny, "b": tiny})))
    (web,) = taken.usage("shop")
    assert web.cpu_milli == 1
    assert web.containers["a"].cpu_milli == 1


def test_a_sample_a_minute_is_kept_for_an_hour() -> None:
    clock = ManualClock()
    taken = metrics_cache(clock)
    for count in range(300):
        taken.update("node-1", message(("shop", "web", {"a": sample(count), "b": sample(1)})))
        clock.advance(15)
    taken.update("node-2", message(age_ms=7_200_000))  # a stale report does not affect the history
    past = taken.history.totals(("shop", "uid-web"))
    assert [round(used.cpu_nano / 1e6) - 1 for used in past] == list(range(63, 300, 4))
    assert len(taken.history.totals(("", "node-1"))) == 60
    clock.advance(3600)
    taken.update("node-1", message())
    assert not taken.history.totals(("shop", "uid-web"))


def test_a_silent_node_is_forgotten_even_if_nobody_reads_usage() -> None:
    clock = ManualClock()
    cache = metrics_cache(clock)
    cache.update("deleted", message())
    clock.advance(86400)
    cache.update("node-1", message())
    assert [age.labels["node"] for family in cache.collect() for age in family.samples] == ["node-1"]
    assert not cache.history.totals(("", "deleted"))
