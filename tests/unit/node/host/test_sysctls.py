from __future__ import annotations

from pathlib import Path

import pytest

from node.host import sysctls

WANTED = (("net.ipv4.tcp_syncookies", "0"), ("kernel.shm_rmid_forced", "1"))


@pytest.mark.parametrize(
    ("new", "written"),
    [
        (("net", "ipc", "uts"), {"tcp_syncookies": "0", "shm_rmid_forced": "1"}),
        (("ipc", "uts"), {"shm_rmid_forced": "1"}),
        ((), {}),
    ],
    ids=["a new pod", "one whose network is there already", "one that was made before"],
)
def test_parameters_are_set_in_new_namespaces_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, new: tuple[str, ...], written: dict[str, str]
) -> None:
    for folder in ("net/ipv4", "kernel"):
        (tmp_path / folder).mkdir(parents=True)
    monkeypatch.setattr(sysctls, "ROOT", tmp_path)
    sysctls.write(WANTED, new)
    assert {path.name: path.read_text() for path in tmp_path.rglob("*") if path.is_file()} == written
