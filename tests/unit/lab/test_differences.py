"""Each setting that a lab or the tests add to those of an installed host is listed with its reason.

A fault can hide in each of these differences, so add one only with a reason. Test what depends on one in
tests/provisioning/test_archive.py, which has only the differences of bare hosts.

The user's machine has no route to a lab's hosts:

- `--load-balancer-addresses` is a pool of loopback addresses, which nodes route (`STEERSMAN_LOOPBACK_BALANCER_CIDR`).
  An installed host has no pool.
- `--pod-network-allowed-sources` lets the switch connect to pods, because the machine's connections come from there.
- The API has one balancer on 127.0.0.1.

A lab's hosts share the user's machine:

- With `STEERSMAN_LAB_SHARED_PATHS`, a writable hostPath is below /var/lib/steersman/hostpaths/root.
- `STEERSMAN_EVICTION_HARD` has small absolute thresholds, so that a disk that is 90% full does not evict every pod.
- `--cgroup-parent` and `--node-cgroup` give each node a cgroup of its own.
- Each node has its own containerd, without CRI and unused snapshotters.
- The machine's kernel modules, sysctls and firewall are not changed.

A lab starts in seconds, from the user's installation, and needs no systemd:

- `--initial-join-token-file` has one token for all nodes, because all hosts boot at the same time.
- `steersman_lab.host_init` is the supervisor. The member has its unit's restrictions, with `HOME` set by the lab. The
  agent has no sandbox. The environment, limits and OOM scores are those of `steer lab up`.

A lab is for experiments:

- `STEERSMAN_EVICTION_PRESSURE_TRANSITION_PERIOD` is 10 seconds instead of 5 minutes, so that a node recovers from a
  drill while the user watches.
- With `STEERSMAN_IN_LAB`, claims without a backup raise an info instead of a warning.
- With `--offline`, pulls fail at once, and say why.
- With `--image-cache`, labs share downloads, because Docker Hub limits the pulls from one address.
- `--image-credential-provider-config` and `--image-credential-provider-bin-dir` pass on the user's Docker login.
- A lab has a stand-in for busybox, and samples under a registry name that only labs resolve. Examples must not name the
  samples.

The docstring of tests/conftest.py lists the settings of all tests and of shared labs. That of
tests/provisioning/bare_hosts.py lists how the hosts of the installer's tests differ.
"""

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

THIS_FILE = "tests/unit/lab/test_differences.py"
FIRST_START = {"--initial-cluster"}  # a unit reads it from a file


def unlisted(names: set[str], file: str = THIS_FILE) -> set[str]:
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
        assert unlisted(different - FIRST_START | set(server["env"])) == set(), "remove these, or list them above"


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
