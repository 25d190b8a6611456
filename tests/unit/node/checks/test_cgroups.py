from dataclasses import replace

import pytest

from steersman_node.checks.cgroups import Hierarchy, judge
from steersman_node.checks.system import System

PI = System("Debian", ("debian",), "6.12.25+rpt-rpi-2712", "aarch64", cmdline_file="/boot/firmware/cmdline.txt")
NO_MEMORY = Hierarchy(2, frozenset({"cpu"}), cmdline="cgroup_disable=memory rootwait", next_cmdline="rootwait\n")


@pytest.mark.parametrize(
    ("cmdline_txt", "running", "fix"),
    [
        ("rootwait\n", "", "sudo sed -i '1 s"),
        ("rootwait\ncgroup_enable=memory\n", "", "sudo sed -i '1 s"),  # https://github.com/k3s-io/k3s/issues/3283
        ("rootwait cgroup_enable=memory\n", "", "sudo reboot"),
        ("rootwait cgroup_enable=memory\n", " cgroup_enable=memory", "sudo apt-get update"),
    ],
)
def test_a_raspberry_pi_gets_the_step_that_is_still_missing(cmdline_txt, running, fix):
    (finding,) = judge(replace(NO_MEMORY, next_cmdline=cmdline_txt, cmdline=NO_MEMORY.cmdline + running), PI)
    assert finding.status == "warning"
    assert finding.fix.startswith(fix)


@pytest.mark.parametrize(
    ("distribution", "program"), [("fedora", "grubby"), ("ubuntu", "update-grub"), ("arch", "remove")]
)
def test_other_machines_remove_the_argument_with_their_boot_loader(distribution, program):
    (finding,) = judge(NO_MEMORY, System(distributions=(distribution,)))
    assert program in finding.fix
    assert "cgroup_disable=memory" in finding.fix


def test_the_firmwares_argument_is_no_problem_once_it_is_overridden():
    assert judge(replace(NO_MEMORY, controllers=frozenset({"cpu", "memory"})), PI)[0].status == "ok"


@pytest.mark.parametrize(
    "hierarchy",
    [
        Hierarchy(2, frozenset({"memory"})),
        Hierarchy(2, frozenset({"cpu", "memory"}), read_only=True),
        Hierarchy(1, frozenset({"cpu", "cpuacct", "devices", "pids", "memory"})),
        Hierarchy(1, frozenset()),
    ],
)
def test_what_keeps_every_container_from_starting_is_an_error(hierarchy):
    assert [finding.status for finding in judge(hierarchy, System())] == ["error"]
