"""Root recovers a member that runs as another user."""

import os

from steersman_control.store import recovery
from tests.unit.control.store.conftest import log  # noqa: F401 - a fixture


def test_the_new_log_belongs_to_the_members_user(log):  # noqa: F811
    directory = log("a", [1], commit=1)
    os.chown(directory, 1234, 1234)
    recovery.recover(recovery.inspect(directory), "a", "a:1", "new")
    assert {path.stat().st_uid for path in (directory / "raft", *(directory / "raft").iterdir())} == {1234}
