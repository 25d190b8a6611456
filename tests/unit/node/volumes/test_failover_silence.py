"""What a failover copy's node reports when the volume's node does not answer."""

from steersman_common.volumes import failover, local
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.failover.silence import Silence

COPY = failover.FailoverCopy("pvc", "/pvc", "epoch", 1, "2027-01-01T00:00:00Z")


def volume(problem: str = "") -> PersistentVolume:
    annotations = {
        local.PROVISIONED_BY: local.PROVISIONER,
        local.SELECTED_NODE: "a",
        local.LAYOUT: local.IMAGE,
        failover.REPLICATED: "true",
        failover.NODE: "b",
        failover.PROBLEM: problem,
    }
    return PersistentVolume.from_dict({"metadata": {"name": "pvc", "annotations": annotations}})


def test_the_age_is_reported_after_a_minute_without_an_answer() -> None:
    silence = Silence(0)
    silence.answered(100)
    assert not silence.news(volume(), COPY, 160)
    problem = silence.news(volume(), COPY, 161)
    assert COPY.time in problem
    assert not failover.is_stalled(volume(problem))


def test_the_reason_from_the_volumes_node_is_not_replaced_by_the_age() -> None:
    assert not Silence(0).news(volume("b is off"), COPY, 100)


def test_a_node_that_accepts_a_connection_after_a_timeout_is_stalled_until_it_answers() -> None:
    silence = Silence(0)
    silence.timed_out()
    silence.connected(70)
    assert not silence.news(volume("any other reason"), COPY, 72), "a link may just have healed"
    problem = silence.news(volume("any other reason"), COPY, 80)
    assert failover.is_stalled(volume(problem))
    assert not silence.news(volume(problem), COPY, 82)
    silence.answered(90)
    assert not silence.news(volume(), COPY, 92)


def test_a_link_that_breaks_during_a_request_is_no_stall() -> None:
    silence = Silence(0)
    silence.timed_out()
    assert not failover.is_stalled(volume(silence.news(volume(), COPY, 80)))
    silence.unreachable()
    silence.connected(81)
    assert not failover.is_stalled(volume(silence.news(volume(), COPY, 90)))
