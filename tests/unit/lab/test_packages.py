"""What `steer lab up` says when programs are missing."""

from __future__ import annotations

import os
import platform
from pathlib import Path

import pytest

from steersman_cli.machine import packages
from steersman_lab import preflight
from steersman_lab.preflight import missing_programs
from steersman_lab.topology import Topology


@pytest.mark.parametrize(
    ("release", "advice"),
    [
        ({"ID": "debian"}, "sudo apt-get install --no-install-recommends --no-remove busybox-static iproute2"),
        ({"ID": "linuxmint", "ID_LIKE": "ubuntu debian"}, "sudo apt-get install "),
        ({"ID": "rocky", "ID_LIKE": "rhel centos fedora"}, "sudo dnf install busybox iproute"),
        ({"ID": "arch"}, "run this distribution's equivalent of `sudo apt-get install "),
    ],
)
def test_missing_programs_come_with_the_distributions_command(
    monkeypatch: pytest.MonkeyPatch, release: dict[str, str], advice: str
) -> None:
    monkeypatch.setattr(platform, "freedesktop_os_release", lambda: release)
    monkeypatch.setattr(packages, "find", lambda program, _: None if program in ("busybox", "ip") else program)
    finding = preflight._programs(Topology("a"))
    assert finding.status == "error"
    assert finding.message.endswith("not installed: busybox, ip")
    assert finding.fix.startswith(advice)
    assert finding.fix.endswith(("iproute2", "iproute", "iproute2`"))


def test_only_a_lab_with_etcd_and_monitoring_needs_them(tmp_path: Path) -> None:
    usual = missing_programs(Topology("a"), path=str(tmp_path))
    more = missing_programs(Topology("a", store="etcd", prometheus_port=9090), path=str(tmp_path))
    assert set(more) - set(usual) == {"etcd", "prometheus"}


def test_a_containerd_that_no_package_installed_is_used(tmp_path: Path) -> None:
    def missing() -> set[str]:
        return set(packages.packages_of(missing_programs(Topology("a"), path=str(tmp_path))))

    assert {"containerd", "runc"} & missing() == {"containerd"}
    (tmp_path / "containerd").touch(0o755)
    assert {"containerd", "runc"} & missing() == {"runc"}


def test_programs_for_root_alone_are_found_after_su(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/usr/local/bin:/usr/bin")
    packages.complete_path()
    assert os.environ["PATH"] == "/usr/local/bin:/usr/bin:/usr/local/sbin:/usr/sbin:/sbin"
