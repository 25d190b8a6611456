"""The clock timer and optional packages are installed only where they are needed and safe."""

import re
import shutil
import subprocess

import pytest

from steersman.clock import SystemClock
from steersman_installer import system
from steersman_installer.host import FILES, Host, Layout


@pytest.mark.parametrize(
    ("hypervisor", "vagrant", "offset_s", "kept"),
    [
        ("kvm", True, 0, True),
        ("kvm", True, 3600, False),
        ("kvm", False, 0, False),
        ("oracle", True, 0, False),
        ("microsoft", False, 7200, False),
    ],
)
def test_the_timer_of_an_earlier_release(tmp_path, monkeypatch, hypervisor, vagrant, offset_s, kept):
    host, commands = Host(Layout(units=tmp_path, run=tmp_path / "run")), []
    for name in ("steersman-clock.timer", "steersman-clock.service"):
        (tmp_path / name).touch()
    (tmp_path / "rtc").write_text(f"{SystemClock().now().timestamp() + offset_s:.0f}\n")
    monkeypatch.setattr(system, "HARDWARE_CLOCK", tmp_path / "rtc")
    monkeypatch.setattr(system, "VAGRANT_HOME", tmp_path if vagrant else tmp_path / "missing")
    monkeypatch.setattr(system, "run", lambda *words, **_: commands.append(words) or hypervisor)
    system.update(host, runs_pods=False)
    assert len(list(tmp_path.glob("steersman-clock.*"))) == (2 if kept else 0)
    assert ("systemctl", "enable" if kept else "disable", "--quiet", "--now", "steersman-clock.timer") in commands

    host.changes.clear()
    system.update(host, runs_pods=False)
    assert not host.changes


@pytest.mark.parametrize(("wrong_s", "suspended_s"), [(0, 0), (7200, 0), (0, 900), (7200, 900)])
def test_the_clock_moves_only_by_the_length_of_a_suspension(tmp_path, wrong_s, suspended_s):
    script = (FILES / "steersman-clock.service").read_text().partition("ExecStart=")[2].split("'")[1]
    script = re.sub(r"/(\w+/)+", "", script).replace("$$", "$").replace("%%", "%")
    output = ""
    for uptime, lost in ((20, 0), (40, suspended_s), (60, suspended_s)):
        (tmp_path / "uptime").write_text(f"{uptime}.50 1.00\n")
        (tmp_path / "since_epoch").write_text(f"{uptime + wrong_s + lost}\n")
        date = f'date() {{ [ "$1" = +%s ] && echo {uptime} || echo "$1"; }};'
        output += subprocess.check_output(["sh", "-ec", date + script], cwd=tmp_path, text=True)
    assert output == (f"--set=+{suspended_s} seconds\n" if suspended_s else "")


@pytest.mark.parametrize(
    ("version", "manager", "expected"),
    [
        ("containerd github.com/containerd/containerd/v2 2.1.9+unknown", "apt", ["--optional", "isal"]),
        ("containerd containerd.io v2.1.4 75cb2b71", "dnf", ["--optional", "isa-l-tools"]),
        ("containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+b1", "apt", []),
        ("", "apt", []),  # a dry run has not installed containerd
    ],
)
def test_igzip_is_installed_only_for_a_containerd_that_uses_it(monkeypatch, version, manager, expected):
    arguments = []
    monkeypatch.setattr(system, "run", lambda *_words, **_: version)
    monkeypatch.setattr(system.packages, "find", lambda _program: None)
    monkeypatch.setattr(system.packages, "package_manager", lambda: manager)
    monkeypatch.setattr(system.debian, "install", lambda *words: arguments.extend(words))
    system._install_igzip(Host(Layout()))
    assert arguments == expected


def test_the_agents_unit_lets_btrfs_mount_images_and_confine_itself():
    denied = re.findall(r"(?m)^\w+=~(.*)$", (FILES / "steersman-node.service").read_text())
    needed = {"CAP_MKNOD", "CAP_SETFCAP", "CAP_SYS_ADMIN", "CAP_SYS_CHROOT", "@mount", "@privileged", "@sync"}
    assert denied
    assert needed.isdisjoint(" ".join(denied).split())


@pytest.mark.skipif(not shutil.which("perl"), reason="Perl is not installed")
def test_needrestart_spares_the_pods_and_keeps_the_hosts_own_exemptions(tmp_path):
    host = Host(Layout(units=tmp_path / "systemd/system", run=tmp_path / "run"))
    system._configure_needrestart(host)
    script = """
        use strict; my %nrconf = (blacklist_rc => [qr(^own)]); eval join "", <STDIN>; die $@ if $@;
        for my $unit (@ARGV) { print "$unit " if grep { $unit =~ $_ } @{$nrconf{blacklist_rc}} }
    """
    units = ("own.service", "steersman-pods.service", "steersman-node.service")
    settings = (tmp_path / "needrestart/conf.d/steersman.conf").read_text()
    assert subprocess.check_output(["perl", "-e", script, *units], input=settings, text=True).split() == [*units[:2]]


def test_a_runtime_that_came_with_docker_is_protected_from_autoremove(monkeypatch):
    commands = []
    monkeypatch.setattr(system, "run", lambda *words, **_: commands.append(words) or "containerd\ndocker-cli\nrunc\n")
    system._keep_packages(Host(), runs_pods=True)
    assert commands[-1] == ("apt-mark", "manual", "containerd", "runc")


@pytest.mark.parametrize(
    ("python_status", "expected"),
    [(0, ["make", "steersman-node.service", "withdraw"]), (1, ["make", "steersman-node.service"])],
    ids=["announced", "after a rollback"],
)
def test_needrestart_announces_the_agents_restart(tmp_path, python_status, expected):
    host = Host(Layout(home=tmp_path / "my home", units=tmp_path / "systemd/system", run=tmp_path / "run"))
    system._configure_needrestart(host)
    programs = host.layout.current / "bin"
    programs.mkdir(parents=True)
    print_action = 'for last; do :; done; case $last in import*) ;; *) echo "$last" ;; esac'
    for name, status in (("python3", python_status), ("systemctl", 0)):
        (programs / name).write_text(f"#!/bin/sh\n{print_action}; exit {status}\n")
        (programs / name).chmod(0o755)
    hook = tmp_path / "needrestart/restart.d/steersman-node.service"
    assert subprocess.check_output([hook], env={"PATH": str(programs)}, text=True).split() == expected


def test_fedora_44_has_its_ca_certificates(monkeypatch):
    bundle = "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
    monkeypatch.setattr("steersman_common.strictpath.exists", lambda path: str(path) == bundle)
    assert "ca-certificates" not in system._missing_optional_packages(runs_pods=False, runs_member=False)
