"""Each setting that a lab or the tests add to those of an installed host is listed with its reason."""

import re

import pytest

from steersman_installer import agent, member
from steersman_installer.flags import Flags
from steersman_installer.host import Layout
from steersman_lab import hosts
from steersman_lab.topology import Topology
from steersman_lab.uplink import nodes
from tests.provisioning.bare_hosts import BareLab
from tests.support.manual import ROOT

PAGE = "docs/internals/test-differences.md"
FIRST_START = {"--initial-cluster"}  # a unit reads it from a file


def unlisted(names: set[str], file: str = PAGE) -> set[str]:
    return names - set(re.findall(r"`([\w-]+)`", (ROOT / file).read_text()))


@pytest.mark.parametrize("offline", [True, False])
def test_the_flags_and_variables_of_a_labs_servers_are_listed(offline, monkeypatch):
    monkeypatch.setattr(nodes, "environment", lambda _topology: {})
    topology = Topology("lab", 1, 1, offline=offline)
    installed = {
        "control": member.own_flags(Layout(), "control-1", "192.0.2.1"),
        "node": agent.own_flags(Layout(), "node-1", "192.0.2.2", ["192.0.2.1:7443"], "sha256:0"),
    }
    for host in (*topology.controls, *topology.workers):
        (server,) = (s for s in hosts._services(topology, host, {"ca_hash": "sha256:0"}) if s["name"] == host.role)
        flags = Flags.parse(server["argv"][server["argv"].index("run") + 1 :])
        different = set(flags.names) ^ set(installed[host.role].names)
        assert unlisted(different - FIRST_START | set(server["env"])) == set(), f"remove these, or add them to {PAGE}"


def test_the_settings_of_all_tests_and_of_shared_labs_are_listed():
    source = "".join((ROOT / "tests" / path / "conftest.py").read_text() for path in ("", "e2e", "peers/kubectl"))
    variables = re.findall(r'os\.environ(?:\[|\.setdefault\()"(\w+)"', source)
    flags = re.findall(r"--(?:node|control)-flag=(--[\w-]+)", source)
    missing = unlisted({*variables, *flags}, "tests/conftest.py")
    assert missing == {"PATH", "PYTEST_TIMEOUT"}, "remove the others, or add them to the docstring of tests/conftest.py"


def test_the_settings_that_bare_hosts_add_to_the_example_inventory_are_listed():
    variables = BareLab(Topology("lab", 1, 1)).inventory()["all"]["vars"]
    settings = {name for name in variables if not name.startswith("ansible_")}
    missing = unlisted(settings, "tests/provisioning/bare_hosts.py")
    assert missing == {"steersman_cluster"}, "remove the others, or add them to the docstring of bare_hosts.py"
