"""The translation of an installed member's systemd settings for labs."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_lab import installation, restrictions
from steersman_lab.topology import LabError

DEFINITION = restrictions.DEFINITION.read_text()


def test_the_filter_has_systemds_meaning() -> None:
    denied = restrictions.denied_calls(restrictions.parse(DEFINITION)["SystemCallFilter"])
    assert {"mount", "ptrace", "fchown", "setuid", "sched_setaffinity"} <= denied
    assert not {"read", "execve", "prlimit64", "setpriority", "landlock_restrict_self"} & denied


@pytest.mark.parametrize("line", ["MemoryDenyWriteExecute=true", "ProtectHome=read-only"])
def test_a_setting_that_labs_would_not_apply_is_an_error(line: str) -> None:
    with pytest.raises(LabError, match=line.partition("=")[0]):
        restrictions.parse(f"{DEFINITION}{line}\n")


def test_members_stay_root_only_for_paths_that_they_could_not_use(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installation, "private_file", lambda: None)
    assert not restrictions.obstacle(["--audit-log-path=/var/lib/steersman/audit.log", "--cluster-cidr=10.0.0.0/16"])
    assert "/srv/audit.log" in restrictions.obstacle(["--audit-log-path=/srv/audit.log"])
    assert "/home/me/policy.yaml" in restrictions.obstacle(["--audit-policy-file", "/home/me/policy.yaml"])
    monkeypatch.setattr(installation, "private_file", lambda: Path("/opt/venv"))
    assert "other users cannot read /opt/venv" in restrictions.obstacle([])


def test_all_of_a_members_own_packages_are_checked_for_private_files() -> None:
    packages = {"steersman_control", "steersman", "steersman_common", "steersman_storage"}
    assert packages <= {path.parent.name for path in installation._sources()}
