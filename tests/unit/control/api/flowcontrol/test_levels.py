"""Who has a seat, and who comes next."""

from __future__ import annotations

from steersman.clock import ManualClock
from steersman_control.api.flowcontrol.levels import Flow, PriorityLevels, Tally


def level(name, shares, lendable=0, **queuing):
    response = {"type": "Queue", "queuing": queuing} if queuing else {"type": "Reject"}
    limited = {"nominalConcurrencyShares": shares, "lendablePercent": lendable, "limitResponse": response}
    return {"metadata": {"name": name}, "spec": {"type": "Limited", "limited": limited}}


def flow(levels, name, who):
    return Flow(levels, levels.by_name[name], "schema", who, Tally(), ManualClock().monotonic)


def test_who_asks_much_does_not_keep_others_waiting():
    levels = PriorityLevels(1)
    levels.configure([level("one", 1, queues=64, handSize=4, queueLengthLimit=50)])
    elephant, mouse = flow(levels, "one", "elephant"), flow(levels, "one", "mouse")
    assert elephant.enter()
    served = []
    for _ in range(100):
        assert elephant.join(lambda: served.append("elephant"))
    assert mouse.join(lambda: served.append("mouse"))
    for _ in range(5):
        (mouse if served and served[-1] == "mouse" else elephant).leave(0.0)
    assert "mouse" in served  # after one of each of the elephant's four queues, not after a hundred


def test_full_queues_take_nobody_and_who_gives_up_makes_room():
    levels = PriorityLevels(1)
    levels.configure([level("one", 1, queues=1, handSize=1, queueLengthLimit=2)])
    one = flow(levels, "one", "a")
    assert one.enter()
    assert not one.enter()
    first, second = one.join(lambda: None), one.join(lambda: None)
    assert one.join(lambda: None) is None
    first.withdraw()
    assert one.join(lambda: None)
    one.leave(0.0)
    assert second.seated
    assert levels.waiting == 1


def test_unused_seats_are_lent_and_their_owner_has_them_at_once():
    levels = PriorityLevels(10)
    levels.configure([level("lender", 5, lendable=40), level("borrower", 5)])
    lender, borrower = flow(levels, "lender", "a"), flow(levels, "borrower", "b")
    assert [borrower.enter() or borrower.borrow() for _ in range(8)] == [True] * 7 + [False]
    assert all(lender.enter() for _ in range(5))
    assert not lender.enter()
    assert not lender.borrow()


def test_who_waits_at_a_level_that_is_deleted_is_served():
    levels = PriorityLevels(1)
    levels.configure([level("one", 1, queues=1, handSize=1, queueLengthLimit=2)])
    one = flow(levels, "one", "a")
    assert one.enter()
    ticket = one.join(lambda: None)
    levels.configure([level("other", 1)])
    assert ticket.seated
    ticket.leave(0.0)
    one.leave(0.0)
    assert (levels.waiting, one.level.executing) == (0, 0)
