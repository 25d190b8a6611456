"""A member answers the same requests as kube-apiserver does, and its controllers do the same work.

A sequence ends when the clusters hold different objects, so a frequent difference hides others. An unlisted difference
counts only if it repeats, at once and again after the other sequences. The report counts the rest as "unrepeated". They
usually mean that Kubernetes' caches or controllers were too slow. The run still fails if more than 5% of the sequences
are unrepeated, or on a single dropped connection or 5xx response that only Steersman gives.

Run the sequences on an idle machine. Without enough CPU time, the member's controllers seem to be quiet before they have
finished.
"""

from __future__ import annotations

import pytest

from tests.differential import ipfamilies, live, results
from tests.differential.serialization import compare
from tests.support import depth
from tests.support.closednetwork import call_in_closed_network

pytestmark = [pytest.mark.release, pytest.mark.no_retry, pytest.mark.needs("kube-apiserver"), pytest.mark.timeout(1800)]


@pytest.mark.needs("helm4")
def test_generated_sequences_have_no_unlisted_difference() -> None:
    options = live.Options()
    finished = call_in_closed_network(live.run, options, depth.seeds(300))
    has_passed = results.passed(finished)
    assert has_passed, f"see the report. To run only the failures: python -m tests.differential replay {options.output}"


def test_every_kind_is_serialized_as_in_kubernetes() -> None:
    assert call_in_closed_network(compare.run) == []


def test_services_get_the_same_ip_families() -> None:
    assert call_in_closed_network(ipfamilies.run) == []
