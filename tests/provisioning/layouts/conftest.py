"""Each module's hosts are on an internet of their own. Its tests follow each other."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from steersman_installer.packing import Release
from tests.provisioning.layouts.internet import NAMESERVERS
from tests.provisioning.layouts.layout import Layout, unpacked_release
from tests.provisioning.plays import Site


@pytest.fixture(scope="session")
def release() -> None:
    """`layout` builds the release only if it needs one."""


@pytest.fixture(scope="module")
def layout(site: Site) -> Iterator[Layout]:
    layout = Layout(site)
    unpacked = unpacked_release(site.topology.directory / "release")
    layout.link_release(unpacked, Release.read(unpacked).id)
    for host in layout.hosts:
        layout.on(host, f"sed -i s/^{host.address}/127.0.1.1/ /etc/hosts")
        layout.on(host, f"echo nameserver {NAMESERVERS[0]} >/etc/resolv.conf")
    with layout.internet.nameservers():
        yield layout
