from __future__ import annotations

import pytest

from steersman_node.envoy.trials import Trials


class Host:
    def __init__(self, bad: bool = False) -> None:
        self.bad = bad


def served(trials: Trials[Host], hosts: dict[str, Host], offers: int = 60) -> dict[str, Host]:
    """What Envoy has in the end, that refuses a table with a bad host."""
    has: dict[str, Host] = {}
    for number in range(offers):
        offered = trials.choose("t", hosts)
        trials.offer("t", str(number), offered)
        bad = any(host.bad for host in offered.values())
        has = has if bad else offered
        if not trials.answer("t", str(number), "bad" if bad else ""):
            return has
    raise AssertionError("it does not end")


@pytest.mark.parametrize("bad", [{3}, {0, 99}, {5, 6, 7}])
def test_bad_hosts_are_found_and_all_others_served(bad):
    refused = []
    trials = Trials(lambda what, _why: refused.append(what))
    before = {str(number): Host() for number in range(100)}
    assert served(trials, before) == before
    after = before | {str(number): Host(number in bad) for number in range(0, 100, 1)}
    has = served(trials, after)
    assert {key for key, host in has.items() if host is before[key]} == {str(number) for number in bad}, (
        "they stay as they were"
    )
    assert sorted(refused) == sorted(str(number) for number in bad)
    mended = after | {str(number): Host() for number in bad}
    assert served(trials, mended) == mended


def test_removed_tables_and_hosts_are_forgotten():
    trials = Trials(lambda *_: None)
    good, bad = Host(), Host(bad=True)
    served(trials, {"kept": good})
    served(trials, {"kept": bad, "removed": Host(bad=True)})
    for table in map(str, range(150)):
        trials.offer(table, "1", {})
        trials.answer(table, "1", "")
    trials.retain({"t"}, lambda key: key == "kept")
    assert set(trials._offers) == set(trials._accepted) == {"t", *map(str, range(50, 150))}
    assert list(trials._refused) == ["kept"]
    assert trials.choose("t", {"kept": bad}) == {"kept": good}
