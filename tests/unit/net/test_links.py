"""Looking up links by name."""

from __future__ import annotations

import resource
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from steersman_net.kernel.links import HostLinks, NetworkError
from steersman_net.kernel.netns import NamespaceThread


def test_detach_ignores_a_missing_link_but_reports_a_failed_lookup():
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with closing(NamespaceThread("test")) as thread, closing(HostLinks(thread)) as links:
        links.detach(["st-missing"])

        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        try:
            with pytest.raises(NetworkError, match="cannot remove the pods' network interfaces: Too many open files"):
                links.detach(["st-missing"])
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def test_a_vanished_link_is_not_removed_because_the_kernel_rejects_index_zero():
    host = SimpleNamespace(_route=Mock(), _index={"vanished": 7})
    HostLinks._remove_link(host, SimpleNamespace(name="vanished"))
    host._route.link.assert_not_called()
    assert host._index == {}
