"""Bare hosts for each file, and the release that is installed on them, packed once."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from steersman_lab import cgroups, network
from tests.provisioning.administrator import Administrator
from tests.provisioning.ansibles import ansible  # noqa: F401 (a fixture)
from tests.provisioning.plays import Site, build_release
from tests.provisioning.shop import Shop
from tests.support.claims import Claim, clear_abandoned


@pytest.fixture(scope="session")
def release() -> None:
    build_release()


@pytest.fixture(scope="module")
def site(
    request: pytest.FixtureRequest,
    release: None,
    ansible: None,  # noqa: F811
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Site]:
    """As many hosts as the file's HOSTS says; taking them down must leave nothing. The parameter is their IP family."""
    control, nodes = request.module.HOSTS
    family, devices = getattr(request, "param", "ipv4"), getattr(request.module, "DEVICES", ())
    made = Site(control, nodes, tmp_path_factory.mktemp("home"), ip_family=family, devices=devices)
    clear_abandoned()
    made.lab.down()
    claim = Claim(made.topology.name)
    try:
        made.lab.up(getattr(request.module, "PACKAGES", ()))
        yield made
    finally:
        made.lab.down()
        claim.release()
    assert network.namespaces(made.topology.name) == []
    assert cgroups.processes(made.topology.cgroup) == []
    assert not made.topology.directory.exists()


@pytest.fixture(scope="module")
def admin(site: Site) -> Administrator:
    """A user with sudo on all hosts, who has the release on the PATH."""
    administrator = Administrator(site)
    administrator.create_accounts()
    return administrator


@pytest.fixture(scope="module")
def shop(admin: Administrator) -> Shop:
    """The application of the runbooks. It is not deployed yet."""
    return Shop(admin)
