"""The scheduler decides as kube-scheduler does. `tests/differential/scheduling` has the method."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.differential.scheduling.comparison import ERROR, UNLISTED, UNREPEATED, compare_all
from tests.support import depth
from tests.support.closednetwork import call_in_closed_network

pytestmark = [pytest.mark.release, pytest.mark.no_retry, pytest.mark.needs("kube-apiserver"), pytest.mark.timeout(1800)]

MAX_UNREPEATED_SHARE = 0.05


def test_generated_situations_have_no_unlisted_difference() -> None:
    results = call_in_closed_network(compare_all, depth.seeds(100))
    verdicts = Counter(result.verdict for result in results)
    print(dict(verdicts.most_common()))
    assert [result for result in results if result.verdict in (UNLISTED, ERROR)] == []
    assert verdicts[UNREPEATED] <= MAX_UNREPEATED_SHARE * len(results), "too many situations differed only once"
