"""Which hosts `steer cluster upgrade --rollback --ssh` leaves alone."""

from __future__ import annotations

import pytest

from installer.host import InstallError
from installer.upgrade import not_upgraded


def test_a_host_that_the_upgrade_did_not_reach_is_not_rolled_back() -> None:
    assert not_upgraded({"a": ["v3", "v2"], "b": ["v3", "v2"]}) == set()
    assert not_upgraded({"a": ["v3", "v2"], "b": ["v2", "v1"]}) == {"b"}
    assert not_upgraded({"a": ["v2", "v2"], "b": ["v2", "v1"]}) == {"b"}  # the rollback is repeated
    with pytest.raises(InstallError, match="disagree"):
        not_upgraded({"a": ["v3", "v2"], "b": ["v2", "v3"]})
