"""`steer cluster` and `steer token`: the same answer for people and, with `-o json`, for programs."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import click
import pytest
from click.testing import CliRunner

from steersman.v1 import cluster_pb2 as pb
from steersman.v1 import encryption_pb2
from steersman_cli.commands.admin import encryption, members
from steersman_cli.commands.admin.cluster import cluster, token
from steersman_cli.framework.session import Session


class Answering:
    """A session whose calls are all answered alike."""

    timeout = 1.0

    def __init__(self, answer: Any) -> None:
        self.answer = answer

    call = Session.call

    def run(self, _work: Any) -> Any:
        return self.answer


def output_of(command: click.Command, answer: Any, *words: str) -> str:
    done = CliRunner().invoke(command, words, obj=Answering(answer), catch_exceptions=False)
    assert done.exit_code == 0
    return done.output


def commands(group: click.Group, path: str) -> Iterator[tuple[str, click.Command]]:
    for name, command in group.commands.items():
        if isinstance(command, click.Group):
            yield from commands(command, f"{path} {name}")
        else:
            yield f"{path} {name}", command


def test_every_command_answers_programs_too() -> None:
    found = dict((*commands(cluster, "cluster"), *commands(token, "token")))
    assert {"cluster encryption", "cluster snapshot save", "token revoke"} <= set(found)
    for name, command in found.items():
        options = [option for option in command.params if option.name == "output"]
        assert options, f"{name} has no -o"
        assert isinstance(options[0].type, click.Choice)
        assert "json" in options[0].type.choices, name


def test_keys_and_rotation_are_printed_as_json() -> None:
    reports = [
        encryption_pb2.MemberEncryption(name="m1", keys=["n", "o"], seals_with="n", on_disk=["n"], rewritten=7),
        encryption_pb2.MemberEncryption(name="m2", keys=["n", "o"], seals_with="n", on_disk=["n", "o"], problem="full"),
    ]
    answer = encryption_pb2.EncryptionStatusResponse(members=reports, requested=7)
    status = json.loads(output_of(encryption.encryption, answer, "-o", "json"))
    assert [(member["rewritten"], member["diskNeeds"]) for member in status["members"]] == [
        (True, ["n"]),
        (False, ["n", "o"]),
    ]
    assert (status["requested"], status["done"], status["droppable"]) == (7, False, [])
    assert "full" in output_of(encryption.encryption, answer)
    answer.done = True
    answer.droppable.append("o")
    assert json.loads(output_of(encryption.rotate_encryption, answer, "-o", "json"))["droppable"] == ["o"]
    advice = output_of(encryption.rotate_encryption, answer)
    assert "key o is no longer needed" in advice
    assert "Older snapshots still need it, so save a copy" in advice.partition("--drop o")[0]


def test_where_the_state_is_in_etcd_its_members_decide_what_may_be_lost() -> None:
    answer = pb.MembersResponse(
        leader="control-1",
        members=[pb.Member(name="control-1", role=pb.Member.LEADER, reachable=True)],
        etcd=[
            pb.EtcdMember(
                id="a1", name="e0", address="h:2379", leader=True, reachable=True, version="3.4.30", db_size=3 << 20
            ),
            pb.EtcdMember(id="a2", name="e1", address="i:2379", reachable=True),
            pb.EtcdMember(id="a3", name="e2", address="j:2379", problem="etcd at j:2379: UNAVAILABLE"),
        ],
        voters=3,
        majority=2,
        well=2,
    )
    text = output_of(members.members, answer)
    assert "3.0Mi" in text
    assert "UNAVAILABLE" in text
    assert "2 of 3 etcd voters are healthy, quorum is 2: no further failure is tolerated" in text
    status = json.loads(output_of(members.members, answer, "-o", "json"))
    assert [server["role"] for server in status["etcd"]] == ["leader", "follower", "follower"]
    answer.ClearField("etcd")
    assert "2 of 3 voters are healthy" in output_of(members.members, answer)
    for command, words in (
        (members.add, ("d", "h:7444")),
        (members.promote, ("d",)),
        (members.remove, ("d",)),
    ):
        status = json.loads(output_of(command, answer, *words, "-o", "json"))
        assert (status["well"], status["members"][0]["name"]) == (2, "control-1")


def test_an_etcd_snapshot_is_distinguished_from_a_damaged_one(tmp_path: Path) -> None:
    file = tmp_path / "etcd.db"
    file.write_bytes(bytes(16) + (0xED0CDAED).to_bytes(4, "little") + bytes(4096))
    done = CliRunner().invoke(cluster, ["snapshot", "verify", str(file)])
    assert done.exit_code == 1
    assert "etcdctl snapshot status" in done.output


@pytest.mark.parametrize("output", ["text", "json"])
def test_tokens_are_listed_without_their_secret_half(output: str) -> None:
    answer = pb.ListJoinTokensResponse(
        tokens=[pb.JoinToken(token="abcdef.0123456789abcdef", expires="2026-01-01T00:00:00Z", uses_left=-1)]
    )
    text = output_of(token.commands["list"], answer, "-o", output)
    assert "abcdef" in text
    assert "0123456789" not in text
    if output == "json":
        assert json.loads(text)["tokens"][0]["usesLeft"] is None


def test_a_token_is_revoked_by_its_id_and_its_secret_is_not_shown() -> None:
    session = Mock()
    result = CliRunner().invoke(token.commands["revoke"], ["abc123.secret"], obj=session, catch_exceptions=False)
    session.call.assert_called_once_with("Cluster", "RevokeJoinToken", pb.RevokeJoinTokenRequest(id="abc123"))
    assert result.output == "token/abc123 revoked\n"
