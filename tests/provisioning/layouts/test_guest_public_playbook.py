"""Ansible installs two servers with only public addresses. It needs a kernel with WireGuard, so it runs in a guest."""

from __future__ import annotations

import pytest

from tests.provisioning.layouts import wire
from tests.provisioning.layouts.layout import Layout
from tests.provisioning.plays import COMMAND_S

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest"), pytest.mark.timeout(7200)]
HOSTS = (1, 1)
PACKAGES = ("ufw",)
PUBLIC = ("203.0.113.10", "203.0.113.11")


def test_a_new_cluster_encrypts_pod_traffic_and_the_next_run_keeps_that(layout: Layout) -> None:
    layout.list_as_public_nodes(*PUBLIC)
    layout.site.leave_out_monitoring()
    layout.site.must_play("site.yml")
    layout.use_playbooks_credentials()
    layout.deploy(*layout.hosts)
    layout.await_working(COMMAND_S)
    assert not wire.is_readable(layout, *layout.hosts)
    assert set(layout.site.must_play("site.yml", "--check").changed.values()) == {0}
