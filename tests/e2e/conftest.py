"""The labs that modules share: raised when a test first needs one, gone when its process needs another.

A module runs in one process; several processes take one module after the other, each with labs of its own. So a module
finds a lab that is well and holds nothing of others, in any order, and leaves it so. One that takes hosts down has a
lab of its own (`labs.raised`).

With STEERSMAN_E2E_STORE=etcd the control planes are on etcd; what is about the embedded store's own disk is left out.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from steersman.clock import SystemEntropy
from tests.e2e.installed import installed
from tests.e2e.labs import STORE, Shared, assert_no_traceback, assert_nothing_left, raised
from tests.e2e.raised import GUEST, Lab

EMBEDDED_ONLY = (  # about the members' own disks and logs
    "test_secrets_are_on_no_disk_and_their_key_can_be_changed",
    "test_a_member_without_disk_space_steps_down_says_so_and_comes_back",
)
EVERY_SECOND = ("--node-flag=--metrics-interval=1s", "--control-flag=--autoscaler-sync-period=1s")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if STORE != "embedded" and item.name in EMBEDDED_ONLY:
            item.add_marker(pytest.mark.skip(reason="this is about the embedded store"))


@pytest.fixture(scope="module")
def lab(request: pytest.FixtureRequest, shared: Shared, tmp_path_factory: pytest.TempPathFactory) -> Lab:
    """Three nodes; one member, or three for a module with the marker `three_members`."""
    if GUEST in os.environ:
        return shared.lab("installed", lambda: installed(tmp_path_factory.mktemp("installed")))
    kind, members = ("t", 3) if request.node.get_closest_marker("three_members") else ("e", 1)
    # The labs of the fault tests cover three members whose sessions are with the leader.
    flags = ("--control-flag=--follower-sessions-from=0",) if members == 3 else ()

    @contextmanager
    def raising() -> Iterator[Lab]:
        with raised(kind, members, 3, tmp_path_factory.mktemp("steersman"), *flags) as found:
            yield found
            assert_nothing_left(found)
            assert_no_traceback(found)

    return shared.lab(kind, raising)


@pytest.fixture(scope="module")
def quick(shared: Shared, tmp_path_factory: pytest.TempPathFactory) -> Lab:
    """A small one that looks every second at what is used, instead of every fifteen, with Prometheus."""
    return shared.lab("q", lambda: raised("q", 1, 1, tmp_path_factory.mktemp("quick"), *EVERY_SECOND, monitored=True))


@pytest.fixture
def namespace(lab: Lab) -> Iterator[str]:
    """A namespace of the test's own; what is in it goes with it."""
    name = f"test-{SystemEntropy().token(6)}"
    lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    yield name
    lab.client.delete("namespaces", name)
