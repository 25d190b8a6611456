from pathlib import Path

import pytest

from steersman_lab import cgroups

PARENTS = ("", "steersman", "steersman/lab", "steersman/lab/node-1")


@pytest.mark.parametrize("in_container", [True, False])
def test_controllers_of_version_2_are_enabled_above_a_host_and_only_a_containers_processes_are_moved(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, in_container: bool
) -> None:
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    (tmp_path / "cgroup.procs").write_text("1\n")
    if in_container:
        (tmp_path / "cgroup.type").write_text("domain\n")
    (membership,) = cgroups.create("steersman/lab/node-1/host")
    assert membership == tmp_path / "steersman/lab/node-1/host/cgroup.procs"
    assert {path.parent for path in tmp_path.rglob("cgroup.subtree_control")} == {tmp_path / name for name in PARENTS}
    assert cgroups.processes("init") == ([1] if in_container else [])


def test_processes_of_other_pid_namespaces_are_not_listed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A signal for PID 0 would go to the caller's own process group."""
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    (membership,) = cgroups.create("lab")
    membership.write_text("0\n7\n")
    assert cgroups.processes("lab") == [7]


def test_a_signal_reaches_the_processes_of_frozen_descendants(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """With cgroup v1, a frozen process does not even die, and thawing its parent leaves it frozen."""
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    (tmp_path / "freezer").mkdir()
    frozen = ("lab/node-1", "lab/node-2/pods/web", "other/node-1")
    for group in frozen:
        cgroups.create(group)
        cgroups.freeze(group, frozen=True)

    cgroups.signal_all("lab")

    assert [group for group in frozen if cgroups.is_frozen(group)] == ["other/node-1"]
