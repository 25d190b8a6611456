"""The labs that modules share: raised when a test first needs one, gone when its process needs another.

A module runs in one process; several processes take one module after the other, each with labs of its own. So a module
finds a lab that is well and holds nothing of others, in any order, and leaves it so. One that takes hosts down has a
lab of its own (`labs.raised`).

A test with a shared lab runs on each store, unless it is marked `labs.embedded_only`. `-k etcd` selects those on etcd.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

import pytest

from steersman.clock import SystemEntropy
from tests.e2e.installed import installed
from tests.e2e.labs import EMBEDDED, STORES, Shared, assert_no_traceback, assert_nothing_left, raised
from tests.e2e.raised import GUEST, Lab

EVERY_SECOND = ("--node-flag=--metrics-interval=1s", "--control-flag=--autoscaler-sync-period=1s")


@pytest.fixture(scope="session", params=[EMBEDDED] if GUEST in os.environ else STORES)
def store(request: pytest.FixtureRequest) -> str:
    """Where the control plane keeps its state."""
    return request.param


@pytest.fixture(scope="module")
def lab(request: pytest.FixtureRequest, shared: Shared, store: str, tmp_path_factory: pytest.TempPathFactory) -> Lab:
    """Three nodes; one member, or three for a module with the marker `three_members`."""
    if GUEST in os.environ:
        return shared.lab("installed", lambda: installed(tmp_path_factory.mktemp("installed")))
    kind, members = ("t", 3) if request.node.get_closest_marker("three_members") else ("e", 1)
    # The labs of the fault tests cover three members whose sessions are with the leader.
    flags = ("--control-flag=--follower-sessions-from=0",) if members == 3 else ()

    @contextmanager
    def raising() -> Iterator[Lab]:
        with raised(kind, members, 3, tmp_path_factory.mktemp("steersman"), *flags, store=store) as found:
            yield found
            assert_nothing_left(found)
            assert_no_traceback(found)

    return shared.lab(f"{kind} on {store}", raising)


@pytest.fixture(scope="module")
def quick(shared: Shared, store: str, tmp_path_factory: pytest.TempPathFactory) -> Lab:
    """A small one that looks every second at what is used, instead of every fifteen, with Prometheus."""

    def raising() -> AbstractContextManager[Lab]:
        return raised("q", 1, 1, tmp_path_factory.mktemp("quick"), *EVERY_SECOND, store=store, monitored=True)

    return shared.lab(f"q on {store}", raising)


@pytest.fixture
def namespace(lab: Lab) -> Iterator[str]:
    """A namespace of the test's own; what is in it goes with it."""
    name = f"test-{SystemEntropy().token(6)}"
    lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    yield name
    lab.client.delete("namespaces", name)
