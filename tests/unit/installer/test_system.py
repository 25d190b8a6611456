"""The clock timer stays only where it is needed and safe."""

import pytest

from installer import system
from installer.host import Host, Layout
from steersman.clock import SystemClock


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
