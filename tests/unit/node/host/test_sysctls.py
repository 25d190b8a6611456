from __future__ import annotations

from pathlib import Path

import pytest

from steersman.types import Pod
from steersman_common.pods.sysctls import forbidden, parse_allowed
from steersman_node.host import sysctls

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


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("net.ipv4.tcp_syncookies", ""),
        ("net/ipv4/ip_forward", ""),
        ("net.ipv4.conf.all.src_valid_mark", ""),
        ("net.ipv4.ip_forward_use_pmtu", "--allowed-unsafe-sysctls=net.ipv4.ip_forward_use_pmtu"),
        ("vm.max_map_count", "on the host"),
    ],
)
def test_a_node_admits_the_safe_and_the_allowed_sysctls(name: str, advice: str) -> None:
    pod = Pod.from_dict({"spec": {"securityContext": {"sysctls": [{"name": name, "value": "1"}]}}})
    message = forbidden(pod, parse_allowed(["kernel.msg*,net.ipv4.ip_forward", "net/ipv4/conf/*"]))
    assert advice in message if advice else not message


@pytest.mark.parametrize("pattern", ["*", "kernel.*", "kernel.core_pattern", "net.*.forwarding"])
def test_only_namespaced_sysctls_can_be_allowed(pattern: str) -> None:
    with pytest.raises(ValueError, match="not known to be namespaced"):
        parse_allowed([pattern])
