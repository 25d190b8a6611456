"""Agent and session service over real gRPC with mutual TLS."""

from __future__ import annotations

import contextlib
from typing import Any

import msgspec
import pytest

from steersman.errors import ApiError
from steersman.types import ConfigMap, Event, Node
from steersman.types.meta import ObjectMeta
from steersman.v1 import streams_pb2
from steersman_node.controlplane import credentials
from steersman_node.controlplane.credentials import IdentityFile, JoinError
from steersman_node.controlplane.enrolment import Enrolment
from tests.support.patience import PATIENCE_S


async def node_ready(plane: Any, name: str = "node-1") -> Node | None:
    node = await plane.client.get(Node, name)
    return node if node.ready else None


async def gone(plane: Any, name: str) -> bool:
    try:
        await plane.pod(name)
    except ApiError as error:
        return error.reason == "NotFound"
    return False


async def test_a_node_joins_and_is_ready_with_labels_and_a_range(plane: Any, host: Any, until: Any) -> None:
    node = await until(lambda: node_ready(plane), "node-1 Ready")
    labels = node.metadata.labels
    assert labels["kubernetes.io/hostname"] == "node-1"
    assert labels["kubernetes.io/os"] == "linux"
    assert node.internal_ip == "127.0.0.1"
    assert node.spec.pod_cidr == host.network.cidr
    assert {"cpu", "memory", "pods", "ephemeral-storage"} <= node.status.allocatable.keys()
    assert plane.heartbeats.last("node-1") is not None
    assert (host.data / "identity.json").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("token", "pin", "words"),
    [
        ("aaaaaa.0123456789abcdef", "", "unknown join token"),
        ("nonsense", "", "must have the format"),
        ("", "sha256:" + "0" * 64, "--ca-hash is wrong"),
    ],
)
async def test_joining_with_a_wrong_token_or_ca_is_refused_in_words(
    plane: Any, tmp_path: Any, token: str, pin: str, words: str
) -> None:
    enrolment = Enrolment(IdentityFile(tmp_path), plane.clock, plane.entropy, patience_s=0.0)
    with pytest.raises(JoinError, match=words) as refused:
        await enrolment.enrol("node-9", [plane.address], token or plane.token, pin or plane.authority.hash)
    assert refused.value.final


async def test_a_living_nodes_name_cannot_be_taken(plane: Any, host: Any, until: Any) -> None:
    await until(lambda: node_ready(plane))
    with pytest.raises(JoinError, match='node "node-1" is already connected') as rejected:
        await credentials.join(plane.address, node_name="node-1", token=plane.token, ca_hash=plane.authority.hash)
    assert not rejected.value.final, "the agent retries, because the name is free once the other node is gone"


async def test_a_bound_pod_runs_and_its_status_comes_back(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web")
    pod = await until(lambda: plane.ready("web"), "web Ready")
    assert pod.status.phase == "Running"
    assert pod.status.pod_ip == host.network.attached[pod.uid]
    assert pod.status.container_statuses[0].container_id.startswith("containerd://")
    assert pod.condition("Ready").status == "True"
    assert pod.status.qos_class == "BestEffort"
    events = await until(lambda: plane.client.list(Event, "default"), "events")
    reasons = await until(lambda: _reasons(plane, {"Pulled", "Created", "Started"}), "Started event")
    assert {"Pulled", "Created", "Started"} <= reasons
    assert len(events)


async def _reasons(plane: Any, wanted: set[str]) -> set[str] | None:
    found = {event.reason for event in (await plane.client.list(Event, "default")).items}
    return found if wanted <= found else None


async def test_a_graceful_deletion_ends_when_the_agent_has_nothing_left(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    await plane.client.delete("pods", "web", "default", grace=5)
    await until(lambda: gone(plane, "web"), "web gone")
    assert await host.runtime.containers() == []
    assert host.network.attached == {}
    assert (len(host.runtime.signalled), host.runtime.stops) == (1, [])
    await until(lambda: not host.agent.parts.workers)
    await until(lambda: not any((host.data / "pods").iterdir()))


async def test_a_forced_deletion_kills_what_the_node_no_longer_should_run(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    await plane.client.delete("pods", "web", "default", grace=0)
    assert await gone(plane, "web")
    await until(lambda: not host.runtime._containers, "container gone")
    await until(lambda: host.network.attached == {}, "link gone")


async def test_a_config_map_reaches_the_pod_that_names_it_and_follows_changes(
    plane: Any, host: Any, until: Any
) -> None:
    volumes = [{"name": "conf", "configMap": {"name": "conf"}}]
    container = {"name": "main", "image": "busybox", "volumeMounts": [{"name": "conf", "mountPath": "/conf"}]}
    pod = await plane.run_pod("web", volumes=volumes, containers=[container])
    await until(lambda: pod.uid in host.agent.parts.workers, "the agent waits for the ConfigMap")
    await plane.client.create(ConfigMap(metadata=ObjectMeta(name="conf", namespace="default"), data={"a": "1"}))
    await until(lambda: plane.ready("web"), "web Ready once its ConfigMap is there")
    file = host.data / "pods" / pod.uid / "volumes" / "conf" / "a"
    assert file.read_text() == "1"
    await plane.client.patch(ConfigMap, "conf", {"data": {"a": "2"}}, "default")
    await until(lambda: file.read_text() == "2", "live update of the file")


async def test_a_killed_agent_comes_back_to_the_same_containers(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web")
    pod = await until(lambda: plane.ready("web"))
    (before,) = await host.running()
    await host.kill()
    await host.start(token="")
    await until(lambda: plane.sessions.nodes == ["node-1"])
    await plane.run_pod("other")
    await until(lambda: plane.ready("other"))
    assert before.id in {c.id for c in await host.running()}
    assert (await plane.pod("web")).status.pod_ip == pod.status.pod_ip
    assert (await plane.pod("web")).status.container_statuses[0].restart_count == 0
    assert len(host.runtime.specs) == 2


async def test_what_was_deleted_while_the_agent_was_away_is_cleaned_up(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    await host.kill()
    await plane.client.delete("pods", "web", "default", grace=0)
    await host.start()
    await until(lambda: not host.runtime._containers, "container gone")
    await until(lambda: not any((host.data / "pods").iterdir()), "record gone")


@pytest.mark.parametrize("plane", [2.0], indirect=True)
async def test_pods_run_on_without_a_leader_but_for_those_that_ask_to_be_fenced(
    plane: Any, host: Any, until: Any
) -> None:
    at_once = {
        "key": "node.kubernetes.io/unreachable",
        "operator": "Exists",
        "effect": "NoExecute",
        "tolerationSeconds": 0,
    }
    await plane.run_pod("fenced", annotations={"steersman.io/fencing": "lease"}, tolerations=[at_once])
    await plane.run_pod("stays", tolerations=[at_once])
    await until(lambda: plane.ready("fenced"))
    await until(lambda: plane.ready("stays"))
    await plane.resign()
    await until(lambda: len([c for c in host.runtime._containers.values() if c.running]) == 1, "one is fenced")
    assert plane.clock.monotonic() - host.agent.parts.control.lease.acknowledged >= plane.lease_s
    (left,) = await host.running()
    assert left.key.pod == "stays"
    plane.lead()
    await until(lambda: _phase(plane, "fenced", "Failed"), "the fence is reported")


async def test_an_agent_that_starts_without_a_control_plane_goes_on_from_what_was_said_last(
    plane: Any, host: Any, until: Any
) -> None:
    from_config = {"name": "GREETING", "valueFrom": {"configMapKeyRef": {"name": "conf", "key": "a"}}}
    from_secret = {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "key", "key": "k"}}}
    container = {"name": "main", "image": "busybox", "env": [from_config, from_secret]}
    await plane.client.create(ConfigMap(metadata=ObjectMeta(name="conf", namespace="default"), data={"a": "hello"}))
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key", "namespace": "default"}}
    await plane.client.create({**secret, "stringData": {"k": "hidden"}})
    port = {"port": 80}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": "default"}}
    await plane.client.create({**service, "spec": {"selector": {"a": "b"}, "ports": [port]}})
    await plane.run_pod("web", containers=[container])
    await until(lambda: plane.ready("web"))
    kept = [
        host.data / name for name in ("secrets/Secret/default/key", "objects/Service/default/web", "objects/complete")
    ]
    await until(lambda: all(path.exists() for path in kept), "all is kept for the next agent")
    await plane.resign()
    await host.kill()
    host.network.view = None
    await host.start(token="")
    await until(lambda: host.network.view and "default/web" in host.network.view.services, "Services are as they were")
    (before,) = await until(host.running)
    host.runtime.exit(before.id, 1)
    await until(lambda: len(host.runtime.specs) == 2, "its container was started again")
    environment = dict(list(host.runtime.specs.values())[-1].env)
    assert (environment["GREETING"], environment["KEY"]) == ("hello", "hidden")


async def _phase(plane: Any, name: str, phase: str) -> bool:
    return (await plane.pod(name)).status.phase == phase


async def test_a_new_leader_is_sent_everything_again(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    await plane.resign()
    host.runtime.exit((await host.running())[0].id, 4)
    plane.lead()
    await until(lambda: _restarts(plane, 1), "the restart is reported to the new leader")


async def _restarts(plane: Any, count: int) -> bool:
    return (await plane.pod("web")).status.container_statuses[0].restart_count == count


async def test_conditions_of_others_survive_the_agents_reports(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    pod = await plane.pod("web")
    mine = {"type": "DisruptionTarget", "status": "True", "reason": "Test"}
    body = msgspec.json.decode(pod.encode())
    body["status"]["conditions"].append(mine)
    await plane.client.update(body, subresource="status")
    host.runtime.exit((await host.running())[0].id, 1)
    await until(lambda: _restarts(plane, 1))
    assert (await plane.pod("web")).condition("DisruptionTarget").status == "True"


@pytest.mark.parametrize(
    "mark",
    [
        {"conditions": [{"type": "Ready", "status": "False", "reason": "NodeNotReady"}]},
        {"reason": "NodeNotReady"},
        {"reason": "NodeUnreachable"},
    ],
    ids=["unready", "unknown", "superseded"],
)
async def test_a_pod_that_is_marked_after_its_node_has_returned_is_reported_again(
    plane: Any, host: Any, until: Any, mark: dict[str, Any]
) -> None:
    async def is_unmarked() -> bool:
        return bool(await plane.ready("web")) and not (await plane.pod("web")).status.reason

    await plane.run_pod("web")
    await until(is_unmarked)
    await plane.client.patch(
        "pods", "web", {"status": mark}, namespace="default", subresource="status", format="strategic"
    )
    await until(is_unmarked)


async def test_what_becomes_of_a_node_is_reported_in_its_events(plane: Any, host: Any, until: Any) -> None:
    await until(lambda: _reasons(plane, {"Starting", "NodeHasSufficientMemory", "NodeReady"}))
    assert await _reasons(plane, {"NodeNotReady"}) is None


async def test_logs_and_exec_travel_through_the_leader(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    (container,) = await host.running()
    host.runtime.write(container.id, "one\ntwo\n")
    host.runtime.on_exec = lambda _c, argv: (7, b"out:" + argv[0].encode(), b"err")
    async with plane.user() as user:
        chunks = [c.data async for c in user.logs(streams_pb2.LogsRequest(namespace="default", pod="web"))]
        assert b"".join(chunks) == b"one\ntwo\n"
        stream = await user.exec(
            streams_pb2.ExecStart(namespace="default", pod="web", command=["id"], stdout=True, stderr=True)
        )
        frames = []
        while (frame := await stream.receive()) is not None:
            frames.append(frame)
        assert b"".join(f.stdout for f in frames) == b"out:id"
        assert b"".join(f.stderr for f in frames) == b"err"
        assert frames[-1].exit.code == 7
        with pytest.raises(ApiError, match="container nope is not valid for pod web"):
            async for _ in user.logs(streams_pb2.LogsRequest(namespace="default", pod="web", container="nope")):
                pass
        with pytest.raises(ApiError, match="not found"):
            async for _ in user.logs(streams_pb2.LogsRequest(namespace="default", pod="nope")):
                pass


async def test_a_command_in_a_terminal_begins_with_the_terminals_size(
    plane: Any, host: Any, until: Any, monkeypatch: Any
) -> None:
    monkeypatch.setattr("steersman_node.agent.relay.FIRST_SIZE_S", PATIENCE_S)
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    async with plane.user() as user:
        start = streams_pb2.ExecStart(namespace="default", pod="web", command=["top"], tty=True, stdout=True)
        stream = await user.exec(start)
        await stream.send(streams_pb2.StreamFrame(resize=streams_pb2.TerminalSize(width=101, height=33)))
        while await stream.receive() is not None:
            pass
    assert host.runtime.execs == [(("top",), True, False, (101, 33))]


async def test_followed_logs_come_as_they_are_written(plane: Any, host: Any, until: Any) -> None:
    await plane.run_pod("web", restartPolicy="Never")
    await until(lambda: plane.ready("web"))
    (container,) = await host.running()
    host.runtime.write(container.id, "one\n")
    async with plane.user() as user:
        stream = user.logs(streams_pb2.LogsRequest(namespace="default", pod="web", follow=True))
        assert (await anext(stream)).data == b"one\n"
        host.runtime.write(container.id, "two\n")
        assert (await anext(stream)).data == b"two\n"
        host.runtime.exit(container.id)
        with pytest.raises(StopAsyncIteration):
            await anext(stream)


async def test_only_nodes_may_open_sessions(plane: Any) -> None:
    from steersman.v1 import node_pb2

    async with plane.user() as user:
        duplex = user.transport.duplex("NodeGateway", "Session")
        with contextlib.suppress(ApiError):
            await duplex.send(node_pb2.AgentMessage(hello=node_pb2.Hello(node_name="node-1")))
        with pytest.raises(ApiError, match="is not a node") as refused:
            await duplex.receive()
        assert refused.value.reason == "Forbidden"


async def test_an_identity_of_another_cluster_is_not_used(plane: Any, host: Any, tmp_path: Any) -> None:
    enrolment = Enrolment(IdentityFile(host.data), plane.clock, plane.entropy)
    assert (await enrolment.enrol("node-1", [plane.address], "", plane.authority.hash)) == host.identity
    with pytest.raises(JoinError, match="belongs to a different cluster"):
        await enrolment.enrol("node-1", [plane.address], "", "sha256:" + "0" * 64)


async def test_a_certificate_is_renewed_with_the_old_one(plane: Any, host: Any, until: Any) -> None:
    await until(lambda: plane.sessions.nodes)
    renewed = await credentials.renew(host.identity, host.agent.parts.control.channel, "node-1")
    assert renewed.certificate != host.identity.certificate
    assert renewed.key != host.identity.key
    assert credentials.is_of_cluster(renewed, plane.authority.hash)


async def test_a_status_that_first_travels_in_hello_is_acknowledged(plane: Any, host: Any, until: Any) -> None:
    """CSI mounts wait for that acknowledgement."""
    parts, confirmed = host.agent.parts, []
    await until(lambda: parts.control.connected and parts.reporter.is_idle())
    parts.csi.status_stored = confirmed.append
    parts.status._volumes_in_use = lambda: ["kubernetes.io/csi/driver^volume"]
    host.agent.hello()
    assert not parts.reporter.is_idle()
    await until(lambda: any(b"driver^volume" in status for status in confirmed))
