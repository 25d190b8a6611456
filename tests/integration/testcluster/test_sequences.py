"""`apply`, `diff` and `delete -f` of generated manifests give what a call for each object gives, in fewer calls."""

from __future__ import annotations

import asyncio
import json
import random
from collections import Counter

import pytest

from steersman.clock import ManualClock
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman.v1 import objects_pb2 as pb
from steersman_cli import main
from steersman_cli.framework import roundtrips
from steersman_control.api.grpc import sequences
from tests.support.testclusters import definition, named


def config_map(name, namespace="", **fields):
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, **fields}


def generated(chance, namespace):
    """Objects that repeat, depend on earlier ones, and fail in several ways."""
    documents = []
    for _ in range(30):
        name, value = f"c{chance.randrange(8)}", {"key": str(chance.randrange(2))}
        choices = [
            config_map(name, data=value),
            config_map(name, data=value),
            config_map(f"fixed-{name}", data=value, immutable=True),
            config_map(name, misspelt=value),
            config_map(name, "elsewhere"),
            config_map(name.upper()),
        ]
        documents.append(chance.choice(choices))
    documents.insert(chance.randrange(5), {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
    return documents


@pytest.fixture
def calls(monkeypatch):
    counted = Counter()
    unary = GrpcTransport.unary

    async def counting(transport, service, method, request, **options):
        counted[method] += 1
        return await unary(transport, service, method, request, **options)

    monkeypatch.setattr(GrpcTransport, "unary", counting)
    return counted


@pytest.fixture
def steer(cluster, tmp_path, capsys):
    def run(namespace, documents, *command):
        path = tmp_path / "manifest.json"
        path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": documents}))
        status = main.run(["--config", str(cluster.kubeconfig), "-n", namespace, *command, "-f", str(path)])
        output = capsys.readouterr()
        return status, output.out.replace(namespace, "NAMESPACE"), output.err.replace(namespace, "NAMESPACE")

    return run


@pytest.mark.sample(1)
@pytest.mark.parametrize("flags", [("--force",), (), ("--server-side",), ("--validate=warn",), ("--dry-run=server",)])
def test_sequences_give_the_output_and_objects_of_single_calls(cluster, steer, monkeypatch, flags):
    def outcomes(namespace):
        chance = random.Random(str(flags))
        seen = []
        for _ in range(2):
            documents = generated(chance, namespace)
            seen.append(steer(namespace, documents, "apply", *flags))
            stored = sorted(cluster.client.list("configmaps", namespace), key=revision_of)
            seen.append(
                [
                    (each["metadata"]["name"], each.get("data"))
                    for each in stored
                    if "ca.crt" not in each.get("data", ())
                ]
            )
        own = [each for each in documents if each["kind"] == "ConfigMap" and "namespace" not in each["metadata"]]
        seen.append(steer(namespace, own, "delete"))
        return seen

    in_sequences = outcomes("space-1")
    monkeypatch.setattr(roundtrips, "SEQUENCE_WRITES", 1)
    assert in_sequences == outcomes("space-2")


def revision_of(document):
    return int(document["metadata"]["resourceVersion"])


def test_objects_are_stored_in_order_as_one_change_without_a_call_for_each(cluster, steer, calls):
    documents = [config_map(f"c{number}", data={"key": "1"}) for number in range(20)]
    steer("default", documents[:5], "apply")
    start = cluster.client.moment().revision
    calls.clear()
    assert steer("default", documents, "apply")[0] == 0
    assert calls["Sequence"] >= 2
    assert calls["Apply"] <= 1  # the last object may be left alone
    revisions = [revision_of(cluster.client.get("configmaps", f"c{number}", "default")) for number in range(20)]
    assert revisions == sorted(revisions)
    assert [change.revision for change in cluster.client.changes() if change.revision > start] == [revisions[5]]


def test_a_member_without_sequences_gets_single_calls(steer, calls, monkeypatch):
    unary = GrpcTransport.unary

    async def refusing(transport, service, method, request, **options):
        if method == "Sequence":
            raise ApiError("MethodNotAllowed", "Method not found!")
        return await unary(transport, service, method, request, **options)

    monkeypatch.setattr(GrpcTransport, "unary", refusing)
    status, output, _ = steer("default", [config_map("a"), config_map("b")], "apply")
    assert (status, output) == (0, "configmap/a created\nconfigmap/b created\n")


@pytest.mark.parametrize("flags", [(), ("--server-side",)])
def test_a_definition_and_its_object_can_be_in_one_manifest(steer, flags):
    documents = []
    for kind in ("Anvil", "Bolt"):  # the first definition opens the change, and so ends its sequence
        documents += [definition(kind), named(kind, "one", "example.com/v1")]
    status, _, errors = steer("default", documents, "apply", *flags)
    assert (status, errors) == (0, "")


def lose_reply(monkeypatch, number, *, is_performed=True):
    """Break the connection during the sequence with this number. Return the requests that are sent afterwards."""
    unary, sent, later = GrpcTransport.unary, Counter(), []

    async def losing(transport, service, method, request, **options):
        if sent["Sequence"] >= number:
            later.append(request)
        sent[method] += 1
        if method != "Sequence" or sent[method] != number:
            return await unary(transport, service, method, request, **options)
        if is_performed:
            await unary(transport, service, method, request, **options)
        raise ApiError("ServiceUnavailable", "Socket closed")

    monkeypatch.setattr(GrpcTransport, "unary", losing)
    return later


@pytest.mark.parametrize(("number", "is_performed"), [(1, True), (2, True), (2, False)])
def test_a_lost_reply_changes_no_result_of_a_deletion(cluster, steer, monkeypatch, number, is_performed):
    documents = [config_map(name) for name in "abcd"]
    documents[2]["metadata"]["finalizers"] = ["example.com/kept"]
    steer("default", documents, "apply")
    start = cluster.client.moment().revision
    later = lose_reply(monkeypatch, number, is_performed=is_performed)
    status, output, errors = steer("default", [*documents, config_map("missing")], "delete", "--no-wait")
    assert (status, output) == (1, "".join(f'configmap "{name}" deleted\n' for name in "abcd"))
    assert errors.count("NotFound") == errors.count('"missing" not found') == 1
    assert sum(change.revision > start for change in cluster.client.changes()) == 1
    if is_performed:  # a controller may have created an object of that name meanwhile
        assert "ab"[number - 1] not in [each.name for each in later if isinstance(each, pb.DeleteRequest)]
    cluster.client.patch("configmaps", "c", {"metadata": {"finalizers": None}}, "default")
    assert not {"a", "b", "c", "d"} & {
        each["metadata"]["name"] for each in cluster.client.list("configmaps", "default")
    }


def test_a_lost_reply_does_not_make_applied_objects_unchanged(steer, monkeypatch):
    steer("default", [config_map("changed")], "apply")
    lose_reply(monkeypatch, 2)
    documents = [config_map("first"), config_map("changed", data={"key": "1"}), config_map("new")]
    status, output, _ = steer("default", documents, "apply")
    assert (status, output.split()[1::2]) == (0, ["created", "configured", "created"])


def test_diff_reports_the_first_error_of_the_manifest(steer):
    documents = [config_map("fine"), *(config_map(f"Bad{number}") for number in range(10))]
    status, _, errors = steer("default", documents, "diff")
    assert status == 2
    assert "Bad0" in errors
    assert "Bad1" not in errors


def caused_applies(count):
    return pb.SequenceRequest(writes=[{"apply": {"options": {"cause": {"revision": 7}}}}] * count)


async def test_a_sequence_ends_after_its_turn():
    clock = ManualClock()

    async def slow(_method, _request):
        clock.advance(sequences.TURN_S * 0.6)
        return pb.WriteResponse(outcome=pb.WriteResponse.CREATED)

    assert len((await sequences.run(caused_applies(5), slow, clock)).results) == 2
    assert len((await sequences.run(caused_applies(5), slow, clock, timeout_s=sequences.TURN_S)).results) == 1


async def test_writes_that_never_wait_let_other_tasks_run():
    clock, other, seen = ManualClock(), asyncio.ensure_future(asyncio.sleep(0)), []

    async def refusing(_method, _request):
        clock.advance(0.01)
        seen.append(other.done())
        raise ApiError("Forbidden", "no role")

    await sequences.run(caused_applies(10), refusing, clock)
    assert seen[-1]


async def test_a_write_that_no_leader_took_is_left_to_the_client():
    answers = [pb.WriteResponse(outcome=pb.WriteResponse.CREATED)]

    async def leaderless(_method, _request):
        if not answers:
            raise ApiError("ServiceUnavailable", "no leader")
        return answers.pop()

    assert len((await sequences.run(caused_applies(3), leaderless, ManualClock())).results) == 1
    with pytest.raises(ApiError, match="no leader"):
        await sequences.run(caused_applies(2), leaderless, ManualClock())
