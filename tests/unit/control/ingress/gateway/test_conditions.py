from __future__ import annotations

from steersman_control.ingress.gateway.conditions import condition, dated, same


def test_a_time_changes_with_the_status_alone():
    first = dated([condition("Accepted", True, "Accepted")], (), 1, "1")
    again = dated([condition("Accepted", True, "Other")], first, 2, "2")
    assert (again[0]["lastTransitionTime"], again[0]["observedGeneration"]) == ("1", 2)
    assert dated([condition("Accepted", False, "No")], again, 2, "3")[0]["lastTransitionTime"] == "3"


def test_conditions_of_others_stay_and_order_does_not_matter():
    theirs = {**condition("example.com/Seen", True, "Yes"), "lastTransitionTime": "0"}
    held = dated([condition("A", True, "A"), condition("B", True, "B")], [theirs], 1, "1")
    assert theirs in held
    assert same({"conditions": held}, {"conditions": held[::-1]})
    assert not same({"conditions": held}, {"conditions": held[1:]})
