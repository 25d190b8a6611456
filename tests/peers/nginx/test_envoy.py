"""Envoy answers as nginx does, except for the differences that the cases list."""

from __future__ import annotations

import pytest

from tests.peers.nginx import compare
from tests.peers.nginx.cases import SCENARIOS
from tests.support.closednetwork import call_in_closed_network

pytestmark = pytest.mark.release


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_envoy_answers_like_nginx(scenario: str) -> None:
    surprises = call_in_closed_network(compare.run, scenario, addresses=["192.0.2.9/32"])
    assert not surprises, "\n".join(surprises)
