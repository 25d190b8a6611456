"""Flags survive the way into a systemd unit and back, also from the units that released playbooks wrote."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_installer import agent, member, preflight, units
from steersman_installer.flags import Flag, Flags
from steersman_installer.host import InstallError, Layout
from steersman_node.checks import servers

RELEASED_MEMBER = """[Service]
EnvironmentFile=/srv/etc/first-start
ExecStart=/srv/home/current/bin/steer-control run \\
  --name control-1 \\
  --data-dir /srv/data/control \\
  --pki-dir /srv/etc/pki \\
  $STEERSMAN_MEMBERS \\
  --log-level=DEBUG

Restart=always
"""


@pytest.mark.parametrize(
    "value", ["plain", "", "-", "--odd", "two words", "a\"b'c\\d", "memory.available<1Gi", ";", "é"]
)
def test_a_value_is_read_back_from_the_unit(value: str) -> None:
    flags = Flags((Flag("--name", "a"), Flag("--value", value), Flag("--switch")))
    assert units.command_of(units.member(Layout(), flags)) == (Path("/opt/steersman/current/bin/steer-control"), flags)


def test_a_value_cannot_add_lines_to_the_unit() -> None:
    with pytest.raises(InstallError, match="control character"):
        units.member(Layout(), Flags.of(name="a\nUser=root"))


def test_systemd_does_not_expand_the_command_lines_values() -> None:
    assert units.literal(Flags.of(eviction_hard="nodefs.available<5%", prefix="$a")).words == [
        "--eviction-hard=nodefs.available<5%%",
        "--prefix=$$a",
    ]


def test_flags_are_validated_as_the_agent_will_get_them() -> None:
    flags = agent.own_flags(Layout(), "a", "192.0.2.1", ["192.0.2.1:7443"], "sha256:00")
    preflight.check_agent_flags(flags + units.literal(Flags.of(eviction_hard="nodefs.available<5%")))
    with pytest.raises(InstallError, match="eviction-hard"):
        preflight.check_agent_flags(flags + Flags.of(eviction_hard="nodefs.available<many"))
    with pytest.raises(InstallError, match="registry-mirror"):
        preflight.check_agent_flags(flags + Flags.of(registry_mirror="http://192.0.2.2:5000"))


def test_with_cgroup_v2_the_agent_requires_the_unit_that_holds_the_pods() -> None:
    assert "\nRequires= steersman-pods.service\n" in units.agent(Layout(), Flags(), cgroup_v2=True)
    assert "steersman-pods" not in units.agent(Layout(), Flags(), cgroup_v2=False)
    assert f"cd /sys/fs/cgroup/{units.PODS_CGROUP} &&" in units.pods(units.PODS_CGROUP)


def test_the_members_unit_has_the_restrictions_of_labs_and_may_write_its_audit_log() -> None:
    text = units.member(Layout(), Flags.of(audit_log_path="/var/log/audit/api.log"))
    assert units.RESTRICTIONS.read_text() in text
    assert "ReadWritePaths=/var/lib/steersman/control /etc/steersman/pki /var/log/audit\n" in text


def test_the_doctor_finds_the_ports_in_the_unit() -> None:
    flags = member.own_flags(Layout(), "a", "192.0.2.1") + Flags.of(rest_listen="0.0.0.0:8443")
    server = servers.from_unit(units.member(Layout(), flags))
    assert sorted(port.number for port in server.ports) == member.ports(flags) == [7443, 7444, 7445, 8443]


def test_a_released_unit_gives_its_flags_and_directories(tmp_path: Path) -> None:
    default = Layout(units=tmp_path)
    default.unit(units.MEMBER).write_text(RELEASED_MEMBER)
    layout = units.installed_layout(default)
    assert (layout.home, layout.etc, layout.data) == (Path("/srv/home"), Path("/srv/etc"), Path("/srv/data"))
    assert units.installed_flags(layout, units.MEMBER).words[-2:] == ["--pki-dir=/srv/etc/pki", "--log-level=DEBUG"]


def test_directories_are_not_guessed_from_a_handwritten_unit(tmp_path: Path) -> None:
    """`uninstall` would delete in their parents."""
    layout = Layout(units=tmp_path)
    layout.unit(units.MEMBER).write_text(RELEASED_MEMBER.replace("/srv/data/control", "/data"))
    with pytest.raises(InstallError, match="was not written by Steersman's installer"):
        units.installed_layout(layout)


def test_given_flags_replace_all_values_of_their_names_and_their_opposites() -> None:
    installed = Flags.parse(["--a=1", "--mirror", "x", "--mirror=y", "--no-manage-firewall", "--z=1"])
    assert installed.updated(Flags.of(a="1")) == installed
    assert installed.updated(Flags.of(mirror=["n"], manage_firewall=True)).words == [
        "--a=1",
        "--mirror=n",
        "--z=1",
        "--manage-firewall",
    ]


def test_systemd_loads_the_module_for_ipvs_because_the_agent_may_not():
    assert units.agent(Layout(), Flags.of(proxy_mode="ipvs"), cgroup_v2=True).count(" modprobe@ip_vs.service\n") == 2
    assert "modprobe" not in units.agent(Layout(), Flags(), cgroup_v2=True)
