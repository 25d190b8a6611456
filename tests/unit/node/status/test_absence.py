"""What an agent reports about the time since its last heartbeat."""

from steersman.clock import ManualClock
from steersman.v1 import node_pb2
from steersman_node.host.stalls import Stalls
from steersman_node.status.absence import Absence


def test_only_the_first_report_includes_stalls_during_the_start() -> None:
    clock = ManualClock()
    stalls = Stalls(clock, lambda _: None)
    absence = Absence(clock, stalls, lock_wait_s=9)
    assert absence.report().disk_seconds == 9
    with stalls.waiting_for_disk():
        clock.advance(30)
    absence.begin_search()
    clock.advance(2)
    assert absence.report() == node_pb2.Absence(seconds=2, restarted=True, disk_seconds=30)
    absence.heard(clock.monotonic())
    clock.advance(20)
    assert absence.report() == node_pb2.Absence(seconds=20)
