"""Which hosts `steer cluster upgrade --ssh` visits and in which order, and which flags a rollback restores."""

from __future__ import annotations

import sys
from functools import partial
from itertools import product
from unittest.mock import Mock

import msgspec
import pytest

from steersman.errors import not_found
from steersman.types import Lease, Node
from steersman.v1 import cluster_pb2 as pb
from steersman.version import VERSION
from steersman_common.text.terminal import printable
from steersman_installer import member, sshupgrade, units
from steersman_installer.flags import Flags
from steersman_installer.host import InstallError, Layout
from steersman_installer.rollback import SAVED_FILE, Configuration, flags_for, report_changes
from steersman_installer.sshupgrade import hosts_in_order, not_upgraded, over_ssh

OLD, NEW = "192.0.2.1", "192.0.2.2"


@pytest.mark.parametrize(("holder", "upgrade", "rollback"), [("", "bcan", "nacb"), ("c", "cban", "ncab")])
def test_the_leader_is_upgraded_last_and_an_interrupted_member_goes_first(holder, upgrade, rollback) -> None:
    members = [
        pb.Member(name=name, grpc_address=f"{name}:1", role=pb.Member.FOLLOWER, reachable=True) for name in "abc"
    ]
    node = Node.from_dict({"metadata": {"name": "n"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
    lease = Lease.from_dict({"metadata": {}, "spec": {"holderIdentity": holder}}) if holder else not_found("Lease", "")
    client = Mock(members=lambda: pb.MembersResponse(members=members, leader="a"), list=lambda _: [node])
    client.get.side_effect = [lease, lease]
    assert ["".join(hosts_in_order(client, rollback=back)) for back in (False, True)] == [upgrade, rollback]


def test_the_steps_and_the_error_of_each_host_are_shown_under_its_name(capsys) -> None:
    host = f"""case $1 in
        *--rollback*) printf 'restarting\\033\\n' >&2; [ $0 = a ] || exit 3; echo '{{"name": "a"}}';;
        *VERSION*) printf '{VERSION}\\npython3.11 x86_64\\nid\\n';;
        *) echo banner >&2; echo new old;;
    esac"""
    ssh, progress = ["sh", "-c", host, "{name}"], partial(print, file=sys.stderr)
    with pytest.raises(InstallError, match=r"^b failed with exit status 3: .* Finished hosts: a$"):
        over_ssh(dict.fromkeys("abc", ""), ssh, None, 1, progress, Mock(), [])
    step = printable("restarting\033")
    assert capsys.readouterr().err.splitlines() == ["rolling back a", f"a: {step}", "rolling back b", f"b: {step}"]


def test_the_reason_is_shown_if_a_host_cannot_be_reached(capsys) -> None:
    with pytest.raises(InstallError, match=r"^a failed with exit status 255: .* Finished hosts: none$"):
        over_ssh({"a": ""}, ["sh", "-c", "echo no route >&2; exit 255"], None, 1, print, Mock(), [])
    assert capsys.readouterr().err == "a: no route\n"


def test_the_login_does_not_outlive_the_command(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr(sshupgrade, "printable", Mock(side_effect=SystemExit))
    upgraded = tmp_path / "upgraded"
    login = f"import os, time; os.write(2, b'connected\\n'); time.sleep(60); os.mkdir('{upgraded}')"
    with pytest.raises(SystemExit):
        over_ssh({"a": ""}, [sys.executable, "-c", login], None, 1, print, Mock(), [])
    assert not upgraded.exists()


def test_a_host_that_the_upgrade_did_not_reach_is_not_rolled_back() -> None:
    assert not_upgraded({"a": ["v3", "v2"], "b": ["v3", "v2"]}) == set()
    assert not_upgraded({"a": ["v3", "v2"], "b": ["v2", "v1"]}) == {"b"}
    assert not_upgraded({"a": ["v2", "v2"], "b": ["v2", "v1"]}) == {"b"}  # the rollback is repeated
    with pytest.raises(InstallError, match="disagree"):
        not_upgraded({"a": ["v3", "v2"], "b": ["v2", "v3"]})


def member_flags(address, advertised=""):
    flags = Flags.of(advertise_grpc=advertised and f"{advertised}:{member.GRPC_PORT}")
    return member.own_flags(Layout(), "a", address) + flags


def save(directory, flags):
    saved = Configuration({units.MEMBER: units.member(Layout(), flags)})
    (directory / SAVED_FILE).write_bytes(msgspec.json.encode(saved))


def test_a_rollback_keeps_the_members_address_and_profile(tmp_path):
    cases = [member_flags(address, advertised) for address in (OLD, NEW) for advertised in ("", OLD, NEW)]
    for earlier, current in product(cases, repeat=2):
        save(tmp_path, earlier)
        flags = flags_for(tmp_path, {units.MEMBER: current + Flags.of(profile="hardened")})[units.MEMBER]
        assert member.grpc_address(flags) == member.grpc_address(current), (earlier.words, current.words)
        assert flags.get("--profile") == "hardened"


def test_a_rollback_restores_the_default_of_advertise_grpc_without_a_warning(tmp_path):
    earlier, current, host = member_flags(OLD, advertised=OLD), member_flags(OLD), Mock()
    save(tmp_path, earlier)
    assert flags_for(tmp_path, {units.MEMBER: current}) == {units.MEMBER: earlier}
    save(tmp_path, current)
    report_changes(host, tmp_path, {units.MEMBER: earlier})
    host.warn.assert_not_called()
