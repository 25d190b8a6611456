from __future__ import annotations

import asyncio
import base64
import datetime as dt
import errno
from dataclasses import replace
from typing import Any

import pytest

from steersman.types import ConfigMap, Pod, Secret
from steersman.types.meta import ObjectMeta
from steersman.types.node import RuntimeClass
from steersman_common.pods.oomkills import NODE_OUT_OF_MEMORY
from steersman_node.pods.container import ContainerWorker
from steersman_node.pods.worker import PodWorker
from steersman_node.runtime.interface import (
    ERR_IMAGE_PULL,
    RUN_CONTAINER_ERROR,
    RUNTIME_UNAVAILABLE,
    ClusterRegistryUnavailable,
    RuntimeFailure,
)
from tests.unit.node.conftest import settle


def conditions(status: dict[str, Any]) -> dict[str, str]:
    return {condition["type"]: condition["status"] for condition in status["conditions"]}


def main(status: dict[str, Any]) -> dict[str, Any]:
    return status["containerStatuses"][0]


async def test_pod_without_probes_is_ready_as_soon_as_it_runs(node: Any, pod: Any) -> None:
    worker = await node.start(pod())
    status = worker.status()
    assert status["phase"] == "Running"
    assert conditions(status) == {
        "PodReadyToStartContainers": "True",
        "Initialized": "True",
        "Ready": "True",
        "ContainersReady": "True",
        "PodScheduled": "True",
    }
    assert main(status)["ready"]
    assert main(status)["started"]
    assert main(status)["restartCount"] == 0
    assert main(status)["containerID"] == f"containerd://{(await node.running()).id}"
    assert main(status)["imageID"].startswith("docker.io/library/busybox@sha256:")
    assert status["podIP"] == node.network.attached["uid-web"]
    assert [event["reason"] for event in node.events] == ["Pulling", "Pulled", "Created", "Started"]
    assert node.events[1]["metadata"]["annotations"] == {"steersman.io/pulled-image": "busybox"}


@pytest.mark.parametrize(("message", "events"), [("", []), (NODE_OUT_OF_MEMORY, [NODE_OUT_OF_MEMORY])])
async def test_a_nodes_oom_kill_has_an_event(node: Any, pod: Any, monkeypatch, message: str, events: list[str]) -> None:
    worker = await node.start(pod(restartPolicy="Never"))
    retire = ContainerWorker._retire
    monkeypatch.setattr(
        ContainerWorker,
        "_retire",
        lambda self, instance, ended: retire(self, instance, replace(ended, message=message)),
    )
    await node.exit(code=137, reason="OOMKilled")
    assert worker.status()["phase"] == "Failed"
    assert node.messages("NodeOutOfMemory") == events


async def test_of_many_pods_the_first_run_before_the_last_have_sandboxes(node: Any, pod: Any, monkeypatch) -> None:
    steps: list[str] = []

    def noted(name: str) -> None:
        step = getattr(node.runtime, name)

        async def slowly(spec: Any) -> Any:
            steps.append(name)
            await node.time.sleep(1)
            return await step(spec)

        monkeypatch.setattr(node.runtime, name, slowly)

    noted("create_sandbox")
    noted("start_container")
    workers = [await node.start(pod(f"web-{number}")) for number in range(20)]
    for _ in range(40):
        await node.time.advance(1)
    assert [worker.status()["phase"] for worker in workers] == ["Running"] * 20
    assert steps[:20].count("start_container") >= 6


async def test_a_restart_is_counted_only_when_the_new_instance_exists(node: Any, pod: Any, monkeypatch) -> None:
    """With a new count, clients take `lastState` for the new instance's exit unless `state` describes that instance."""
    worker = await node.start(pod())
    start_container = node.runtime.start_container

    async def slowly(spec: Any) -> Any:
        await node.time.sleep(1)
        return await start_container(spec)

    monkeypatch.setattr(node.runtime, "start_container", slowly)
    await node.exit(code=3)
    starting = main(worker.status())
    await node.time.advance(1)
    started = main(worker.status())
    assert [(list(status["state"]), status["restartCount"]) for status in (starting, started)] == [
        (["waiting"], 0),
        (["running"], 1),
    ]


async def test_a_failing_container_restarts_at_once_then_backs_off_and_says_why(node: Any, pod: Any) -> None:
    worker = await node.start(pod())
    await node.exit(code=3)
    status = main(worker.status())
    assert status["restartCount"] == 1
    assert "running" in status["state"]
    assert status["lastState"]["terminated"]["exitCode"] == 3
    assert status["lastState"]["terminated"]["reason"] == "Error"
    await node.exit(code=3)
    status = main(worker.status())
    assert status["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert (
        status["state"]["waiting"]["message"]
        == "back-off 10s restarting failed container=main pod=web_default(uid-web)"
    )
    assert not status["ready"]
    assert conditions(worker.status())["Ready"] == "False"
    await node.time.advance(9)
    assert "waiting" in main(worker.status())["state"]
    await node.time.advance(1.5)
    assert main(worker.status())["restartCount"] == 2
    await node.exit(code=3)
    assert "back-off 20s" in main(worker.status())["state"]["waiting"]["message"]
    assert node.messages("BackOff")


async def test_a_long_run_clears_the_back_off(node: Any, pod: Any) -> None:
    worker = await node.start(pod())
    for _ in range(2):
        await node.exit(code=1)
    await node.time.advance(11)
    await node.time.advance(601)
    await node.exit(code=1)
    assert "running" in main(worker.status())["state"]


async def test_restart_policy_decides_the_phase(node: Any, pod: Any) -> None:
    done = await node.start(pod("done", restartPolicy="OnFailure"))
    await node.exit(code=0)
    assert done.torn_down
    assert done.status()["phase"] == "Succeeded"
    assert conditions(done.status())["Ready"] == "False"
    failed = await node.start(pod("failed", restartPolicy="Never"))
    await node.exit(code=2)
    assert failed.torn_down
    assert failed.status()["phase"] == "Failed"
    assert main(failed.status())["state"]["terminated"]["exitCode"] == 2
    assert node.network.attached == {}
    assert await node.runtime.sandboxes() == []


async def test_init_containers_run_in_order_and_their_failure_fails_a_pod_that_never_restarts(
    node: Any, pod: Any
) -> None:
    init = [{"name": "one", "image": "busybox"}, {"name": "two", "image": "busybox"}]
    worker = await node.start(pod(initContainers=init, restartPolicy="Never"))
    assert [c.key.container for c in await node.runtime.containers()] == ["one"]
    status = worker.status()
    assert status["phase"] == "Pending"
    assert main(status)["state"]["waiting"]["reason"] == "PodInitializing"
    assert next(c for c in status["conditions"] if c["type"] == "Initialized")["message"].endswith("[one two]")
    await node.exit("one")
    await node.exit("two", code=1)
    assert worker.status()["phase"] == "Failed"
    assert worker.torn_down
    assert not any(spec.key.container == "main" for spec in node.runtime.specs.values())


async def test_a_sidecar_starts_first_and_stops_last(node: Any, pod: Any) -> None:
    init = [{"name": "proxy", "image": "nginx", "restartPolicy": "Always"}]
    worker = await node.start(pod(initContainers=init, restartPolicy="Never"))
    assert {c.key.container for c in await node.runtime.containers()} == {"proxy", "main"}
    assert conditions(worker.status())["Ready"] == "True"
    await node.exit("main")
    assert worker.torn_down
    assert worker.status()["phase"] == "Succeeded"


async def test_a_failed_pull_is_reported_with_the_registrys_message_and_retried(node: Any, pod: Any) -> None:
    worker = await node.start(pod(containers=[{"name": "main", "image": "nosuch:1", "imagePullPolicy": "Always"}]))
    waiting = main(worker.status())["state"]["waiting"]
    assert waiting["reason"] == ERR_IMAGE_PULL
    assert "manifest unknown" in waiting["message"]
    await node.time.advance(3)
    assert main(worker.status())["state"]["waiting"]["reason"] == "ImagePullBackOff"
    node.runtime.add_image("nosuch:1")
    await node.time.advance(10)
    assert worker.status()["phase"] == "Running"
    assert "Error: ErrImagePull" in node.messages("Failed")
    assert node.messages("BackOff") == ['Back-off pulling image "nosuch:1"']


async def test_pull_policy_never_uses_only_what_is_there(node: Any, pod: Any) -> None:
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", "imagePullPolicy": "Never"}]))
    assert main(worker.status())["state"]["waiting"]["reason"] == "ErrImageNeverPull"
    assert node.messages("ErrImageNeverPull") == ['Container image "busybox" is not present with pull policy of Never']
    assert node.runtime.pulls == []


async def test_an_image_that_was_loaded_into_the_cluster_runs_with_pull_policy_never(node: Any, pod: Any) -> None:
    node.runtime.in_cluster.add("docker.io/library/busybox:latest")
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", "imagePullPolicy": "Never"}]))
    assert worker.status()["phase"] == "Running"


async def test_an_image_that_was_pulled_with_a_secret_is_present_only_for_pods_with_it(node: Any, pod: Any) -> None:
    login = base64.b64encode(b'{"auths": {"docker.io": {"username": "jo", "password": "secret"}}}').decode()
    secret = Secret.from_dict(
        {"metadata": {"name": "pull", "namespace": "default"}, "data": {".dockerconfigjson": login}}
    )
    node.assignments.secrets[secret.key] = secret
    secrets, never = [{"name": "pull"}], [{"name": "main", "image": "busybox", "imagePullPolicy": "Never"}]
    await node.start(pod("first", imagePullSecrets=secrets))
    allowed = await node.start(pod("allowed", containers=never, imagePullSecrets=secrets))
    refused = await node.start(pod("refused", containers=never))
    assert allowed.status()["phase"] == "Running"
    assert main(refused.status())["state"]["waiting"]["reason"] == "ErrImageNeverPull"


async def test_without_the_clusters_registry_a_container_restarts_but_a_new_pod_waits(node: Any, pod: Any) -> None:
    containers = [{"name": "main", "image": "busybox", "imagePullPolicy": "Always"}]
    worker = await node.start(pod(containers=containers))
    node.runtime.fail("pull", ClusterRegistryUnavailable("no answer"), times=100)
    await node.exit("main")
    await node.time.advance(11)
    assert main(worker.status())["restartCount"] == 1
    assert node.messages("ImageWarning") == ['Using the copy of image "busybox" on this node: no answer']
    other = await node.start(pod("other", containers=containers))
    assert main(other.status())["state"]["waiting"]["reason"] == ERR_IMAGE_PULL


async def test_a_pulls_warning_becomes_an_event(node: Any, pod: Any) -> None:
    name = "docker.io/library/busybox:latest"
    node.runtime.registry[name] = replace(node.runtime.registry[name], warning="a stand-in")
    await node.start(pod(containers=[{"name": "main", "image": "busybox", "imagePullPolicy": "Always"}]))
    assert node.messages("ImageWarning") == ["a stand-in"]


async def test_a_command_that_cannot_run_counts_as_a_crash(node: Any, pod: Any) -> None:
    node.runtime.fail("start_container", RuntimeFailure(RUN_CONTAINER_ERROR, 'exec: "nope": not found'), times=2)
    worker = await node.start(pod())
    status = main(worker.status())
    assert status["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert status["lastState"]["terminated"]["reason"] == "StartError"
    assert status["lastState"]["terminated"]["exitCode"] == 128
    assert (bool(status["imageID"]), node.messages("Created")[0]) == (True, "Created container: main")
    assert "nope" in status["lastState"]["terminated"]["message"]
    await node.time.advance(11)
    assert worker.status()["phase"] == "Running"
    assert main(worker.status())["restartCount"] == 2


async def test_a_missing_config_map_is_named_and_the_pod_starts_when_it_comes(node: Any, pod: Any) -> None:
    source = [{"name": "main", "image": "busybox", "envFrom": [{"configMapRef": {"name": "settings"}}]}]
    worker = await node.start(pod(containers=source))
    waiting = main(worker.status())["state"]["waiting"]
    assert waiting == {"reason": "CreateContainerConfigError", "message": 'configmap "settings" not found'}
    node.add(ConfigMap(metadata=ObjectMeta(name="settings", namespace="default"), data={"COLOUR": "blue"}))
    worker.surroundings_changed()
    await node.time.advance(0)
    assert worker.status()["phase"] == "Running"
    assert ("COLOUR", "blue") in node.runtime.specs[(await node.running()).id].env


async def test_deletion_stops_within_the_grace_and_reports_that_nothing_is_left(node: Any, pod: Any) -> None:
    document = pod()
    worker = await node.start(document)
    deleting = {"deletionTimestamp": "2026-01-01T00:00:30Z", "deletionGracePeriodSeconds": 30}
    await node.update(worker, {**document, "metadata": {**document["metadata"], **deleting}})
    assert worker.terminated
    assert (len(node.runtime.signalled), node.runtime.stops) == (1, [])
    assert main(worker.status())["state"]["terminated"]["exitCode"] == 143
    assert await node.runtime.containers() == []
    assert node.network.attached == {}
    assert node.messages("Killing") == ["Stopping container main"]


async def test_the_pre_stop_hook_runs_before_the_signal_and_only_within_the_grace(node: Any, pod: Any) -> None:
    hook = {"preStop": {"sleep": {"seconds": 60}}}
    document = pod(containers=[{"name": "main", "image": "busybox", "lifecycle": hook}])
    worker = await node.start(document)
    node.runtime.obeys_signals = False
    worker.stop(20.0)
    await node.time.advance(19)
    assert node.runtime.signalled == []
    await node.time.advance(2)
    assert (len(node.runtime.signalled), node.runtime.stops) == (1, [])
    await node.time.advance(1)
    assert worker.torn_down


async def test_a_stopping_container_is_asked_only_whether_it_still_takes_requests(node: Any, pod: Any) -> None:
    commands: list[str] = []
    node.runtime.on_exec = lambda _c, argv: commands.append(argv[0]) or (0 if "term" not in commands else 1, b"", b"")
    probe = {"periodSeconds": 1, "failureThreshold": 1}
    probes = {f"{kind}Probe": {"exec": {"command": [kind]}, **probe} for kind in ("readiness", "liveness")}
    probes["lifecycle"] = {"preStop": {"sleep": {"seconds": 20}}}
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", **probes}]))
    await node.time.advance(1)
    assert conditions(worker.status())["Ready"] == "True"
    commands[:] = ["term"]
    worker.stop(30.0)
    await node.time.advance(2)
    assert conditions(worker.status())["Ready"] == "False"
    assert set(commands) == {"term", "readiness"}
    assert "running" in main(worker.status())["state"]


async def test_a_forced_stop_overtakes_a_graceful_one(node: Any, pod: Any) -> None:
    hook = {"preStop": {"sleep": {"seconds": 60}}}
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", "lifecycle": hook}]))
    worker.stop(30.0)
    await node.time.advance(1)
    worker.stop(0.0, force=True)
    await node.time.advance(0)
    assert worker.torn_down
    assert main(worker.status())["state"]["terminated"]["exitCode"] == 137


async def test_a_restarted_agent_adopts_what_runs_and_restarts_nothing(node: Any, pod: Any) -> None:
    await node.start(pod())
    before = await node.running()
    address = node.network.attached["uid-web"]
    worker = (await node.restart())["uid-web"]
    assert (await node.running()).id == before.id
    status = worker.status()
    assert status["phase"] == "Running"
    assert main(status)["restartCount"] == 0
    assert main(status)["ready"]
    assert status["podIP"] == address == node.addresses.allocate("uid-web")[0]
    await node.exit(code=1)
    assert main(worker.status())["restartCount"] == 1


@pytest.mark.parametrize("turns", [0, 2, 5, 10, 20, 40])
async def test_a_pod_that_ends_as_its_agent_starts_ends_after_clients_are_led_elsewhere(
    node: Any, pod: Any, turns: int
) -> None:
    await node.start(pod())
    await node.kill()
    await node.boot()
    node.network.leads.clear()
    (record,) = node.checkpoint.load().values()
    document = bytes(record.document)
    worker = PodWorker(node.host, Pod.decode(document), document, record.local)
    node.tasks.append(asyncio.ensure_future(worker.run()))
    await settle(turns)  # how far the worker has come when the control plane says that the pod was replaced
    worker.stop(30.0)
    await settle()
    assert (await node.running()).running
    node.network.leads.set()
    await settle()
    assert worker.torn_down


async def test_an_exit_while_the_agent_was_away_is_seen(node: Any, pod: Any) -> None:
    await node.start(pod(restartPolicy="Never"))
    container = await node.running()
    await node.kill()
    node.runtime.exit(container.id, 9)
    worker = (await node.restart())["uid-web"]
    assert worker.status()["phase"] == "Failed"
    assert main(worker.status())["state"]["terminated"]["exitCode"] == 9
    again = (await node.restart())["uid-web"]
    assert again.status()["phase"] == "Failed"
    assert len(node.runtime.specs) == 1


async def test_a_host_that_lost_its_containers_starts_them_again(node: Any, pod: Any) -> None:
    await node.start(pod())
    container = await node.running()
    await node.kill()
    node.runtime._containers.clear()
    worker = (await node.restart())["uid-web"]
    status = main(worker.status())
    assert status["restartCount"] == 1
    assert "running" in status["state"]
    assert status["lastState"]["terminated"]["reason"] == "ContainerStatusUnknown"
    assert (await node.running()).id != container.id


async def test_a_crash_between_record_and_start_starts_the_same_attempt_once(node: Any, pod: Any) -> None:
    node.runtime.fail("start_container", RuntimeFailure(RUNTIME_UNAVAILABLE, "away"), times=1)
    worker = await node.start(pod())
    assert main(worker.status())["state"]["waiting"]["reason"] == RUNTIME_UNAVAILABLE
    worker = (await node.restart())["uid-web"]
    await node.time.advance(1)
    assert main(worker.status())["restartCount"] == 0
    assert len(node.runtime.specs) == 1


async def test_a_setup_that_fails_is_retried_and_reported(node: Any, pod: Any) -> None:
    node.network.problem = OSError("no such bridge")
    worker = await node.start(pod())
    assert worker.status()["phase"] == "Pending"
    assert "no such bridge" in node.messages("FailedCreatePodSandBox")[0]
    node.network.problem = None
    await node.time.advance(1)
    assert worker.status()["phase"] == "Running"


async def test_a_pod_past_its_deadline_fails(node: Any, pod: Any) -> None:
    worker = await node.start(pod(activeDeadlineSeconds=30))
    await node.time.advance(31)
    status = worker.status()
    assert status["phase"] == "Failed"
    assert status["reason"] == "DeadlineExceeded"
    assert worker.torn_down


async def test_liveness_failures_restart_and_readiness_failures_only_unready(node: Any, pod: Any) -> None:
    healthy = {"ready": True, "live": True}
    node.runtime.on_exec = lambda _c, argv: (0 if healthy[argv[0]] else 1, b"", b"sick")
    probes = {
        "readinessProbe": {"exec": {"command": ["ready"]}, "periodSeconds": 5, "failureThreshold": 1},
        "livenessProbe": {"exec": {"command": ["live"]}, "periodSeconds": 5, "failureThreshold": 2},
    }
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", **probes}]))
    assert main(worker.status())["ready"]
    healthy["ready"] = False
    await node.time.advance(5)
    assert not main(worker.status())["ready"]
    assert main(worker.status())["restartCount"] == 0
    healthy.update(ready=True, live=False)
    await node.time.advance(11)
    assert main(worker.status())["restartCount"] == 1
    assert "Container main failed liveness probe, will be restarted" in node.messages("Killing")
    assert any(text.startswith("Liveness probe failed: sick") for text in node.messages("Unhealthy"))


async def test_a_pod_that_passed_the_scheduler_is_refused_a_port_that_another_has(node: Any, pod: Any) -> None:
    def with_port(name: str, address: str = "") -> Any:
        port = {"containerPort": 80, "hostPort": 8080, "hostIP": address, "protocol": "TCP"}
        return pod(name, containers=[{"name": "main", "image": "busybox", "ports": [port]}], metadata={"uid": name})

    first = await node.start(with_port("first", "10.0.0.1"))
    beside = await node.start(with_port("beside", "10.0.0.2"))
    refused = await node.start(with_port("refused"))
    assert [one.status()["phase"] for one in (first, beside, refused)] == ["Running", "Running", "Failed"]
    assert refused.status()["reason"] == "NodePorts"
    for holder in (first, beside):
        holder.stop(0)
    await node.time.advance(1)
    assert (await node.start(with_port("later"))).status()["phase"] == "Running"


async def test_a_completed_pod_frees_its_host_port(node: Any, pod: Any) -> None:
    containers = [{"name": "main", "image": "busybox", "ports": [{"containerPort": 80, "hostPort": 8080}]}]
    await node.start(pod("done", containers=containers, restartPolicy="Never"))
    await node.exit(code=0)
    assert (await node.start(pod("next", containers=containers))).status()["phase"] == "Running"


async def test_a_pod_that_asks_for_more_than_the_node_has_is_refused(node: Any, pod: Any) -> None:
    wants = {"requests": {"cpu": "1000000000000"}}
    refused = await node.start(pod(containers=[{"name": "main", "image": "busybox", "resources": wants}]))
    assert (refused.status()["phase"], refused.status()["reason"]) == ("Failed", "OutOfcpu")


async def test_a_startup_probe_holds_back_the_others(node: Any, pod: Any) -> None:
    up = {"up": False}
    node.runtime.on_exec = lambda _c, argv: (0 if up["up"] else 1, b"", b"")
    probe = {"startupProbe": {"exec": {"command": ["up"]}, "periodSeconds": 1, "failureThreshold": 30}}
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", **probe}]))
    assert not main(worker.status())["started"]
    assert not main(worker.status())["ready"]
    up["up"] = True
    await node.time.advance(1)
    assert main(worker.status())["started"]
    assert main(worker.status())["ready"]


async def test_a_volume_that_no_container_mounts_holds_nothing_up(node: Any, pod: Any) -> None:
    volume = {"name": "v", "configMap": {"name": "missing"}}
    idle, mounting = {"name": "main", "image": "busybox"}, [{"name": "v", "mountPath": "/v"}]
    worker = await node.start(pod(volumes=[volume], containers=[idle]))
    assert worker.status()["phase"] == "Running"
    waiting = await node.start(pod("other", volumes=[volume], containers=[{**idle, "volumeMounts": mounting}]))
    assert waiting.status()["phase"] == "Pending"
    assert 'configmap "missing" not found' in node.messages("FailedMount")[0]


async def test_a_pod_whose_volume_outgrows_its_limit_is_evicted(node: Any, pod: Any) -> None:
    mounting = {"name": "main", "image": "busybox", "volumeMounts": [{"name": "cache", "mountPath": "/cache"}]}
    volume = {"name": "cache", "emptyDir": {"sizeLimit": "64Ki"}}
    worker = await node.start(pod(volumes=[volume], containers=[mounting]))
    await node.time.advance(11)
    assert worker.status()["phase"] == "Running"
    (node.root / "pods" / "uid-web" / "volumes" / "cache" / "large").write_bytes(b"x" * (128 << 10))
    await node.until(lambda: worker.torn_down)
    status = worker.status()
    assert (status["phase"], status["reason"]) == ("Failed", "Evicted")
    assert status["message"] == 'Usage of EmptyDir volume "cache" exceeds the limit "64Ki".'
    assert node.messages("Evicted") == [status["message"]]


@pytest.mark.parametrize("why", ["liveness", "startup", "postStart", "image"])
async def test_the_pre_stop_hook_runs_whatever_ends_a_container(node: Any, pod: Any, why: str) -> None:
    commands: list[str] = []
    node.runtime.on_exec = lambda _c, argv: commands.append(argv[0]) or (1 if argv[0] == "fail" else 0, b"", b"")
    failing = {"exec": {"command": ["fail"]}}
    container: dict[str, Any] = {
        "name": "main",
        "image": "busybox",
        "lifecycle": {"preStop": {"exec": {"command": ["bye"]}}},
    }
    if why == "postStart":
        container["lifecycle"][why] = failing
    elif why != "image":
        container[f"{why}Probe"] = {**failing, "periodSeconds": 1, "failureThreshold": 1}
    document = pod(containers=[container])
    worker = await node.start(document)
    if why == "image":
        await node.update(
            worker, {**document, "spec": {**document["spec"], "containers": [{**container, "image": "nginx"}]}}
        )
    await node.time.advance(1)
    assert "bye" in commands
    assert node.runtime.signalled
    assert main(worker.status())["restartCount"] >= 1


async def test_a_probe_that_could_not_run_says_nothing_of_its_container(node: Any, pod: Any) -> None:
    probe = {"exec": {"command": ["absent"]}, "periodSeconds": 1, "failureThreshold": 1}
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", "livenessProbe": probe}]))
    node.runtime.fail("exec", RuntimeFailure("ExecError", "exec: no such file"), times=30)
    await node.time.advance(5)
    assert main(worker.status())["restartCount"] == 0
    assert node.messages("Unhealthy")[0] == "Liveness probe errored and resulted in unknown state: exec: no such file"


async def test_a_deadline_may_be_set_and_lowered_while_a_pod_runs(node: Any, pod: Any) -> None:
    document = pod()
    worker = await node.start(document)
    for seconds in (1000, 60):
        document = {**document, "spec": {**document["spec"], "activeDeadlineSeconds": seconds}}
        await node.update(worker, document)
    await node.time.advance(59)
    assert worker.status()["phase"] == "Running"
    await node.time.advance(2)
    assert worker.status()["reason"] == "DeadlineExceeded"


async def test_containers_of_a_pod_with_init_containers_wait_for_its_initialization(node: Any, pod: Any) -> None:
    node.runtime.fail("start_container", RuntimeFailure(RUNTIME_UNAVAILABLE, "away"), times=1)
    held = asyncio.Event()
    start = node.runtime.start_container

    async def slowly(spec: Any) -> Any:
        await held.wait()
        return await start(spec)

    node.runtime.start_container = slowly
    worker = await node.start(pod(initContainers=[{"name": "first", "image": "busybox"}]))
    status = worker.status()
    for statuses in (status["initContainerStatuses"], status["containerStatuses"]):
        assert statuses[0]["state"] == {"waiting": {"reason": "PodInitializing"}}
    held.set()


async def test_a_secret_that_is_no_text_is_named_where_a_variable_wants_it(node: Any, pod: Any) -> None:
    node.add(Secret(metadata=ObjectMeta(name="keys", namespace="default"), data={"raw": "/w=="}))
    variable = {"name": "RAW", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "raw"}}}
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", "env": [variable]}]))
    waiting = main(worker.status())["state"]["waiting"]
    assert waiting["reason"] == "CreateContainerConfigError"
    assert "key raw in Secret default/keys is not valid UTF-8" in waiting["message"]


async def test_a_full_disk_stops_no_container_and_its_record_follows(node: Any, pod: Any, monkeypatch: Any) -> None:
    worker = await node.start(pod())
    save, full = node.checkpoint._write, [True]

    def fails(document: bytes, local: Any) -> None:
        if full:
            raise OSError(errno.ENOSPC, "No space left on device")
        save(document, local)

    monkeypatch.setattr(node.checkpoint, "_write", fails)
    await node.exit(code=1)
    assert main(worker.status())["restartCount"] == 1
    assert worker.status()["phase"] == "Running"
    full.clear()
    node.checkpoint.retry()
    await node.checkpoint.flush()
    assert node.checkpoint.load()["uid-web"].local.containers["main"].restart_count == 1


async def test_an_unforeseen_error_is_the_containers_alone_and_tried_again(node: Any, pod: Any) -> None:
    node.runtime.fail("start_container", ValueError("a surprise"), times=1)  # nothing that a runtime should raise
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox"}]))
    assert main(worker.status())["state"]["waiting"] == {"reason": "CreateContainerError", "message": "a surprise"}
    await node.time.advance(1)
    assert worker.status()["phase"] == "Running"


async def test_a_pods_runtime_and_isolation_are_its_specs(node: Any, pod: Any) -> None:
    isolated = {"runtimeClassName": "sandboxed", "shareProcessNamespace": True, "hostUsers": False}
    worker = await node.start(pod(**isolated))
    assert 'RuntimeClass "sandboxed" not found' in node.messages("FailedCreatePodSandBox")[0]
    node.assignments.objects["RuntimeClass"]["sandboxed"] = RuntimeClass(handler="runsc")
    await node.time.advance(1)
    assert worker.status()["phase"] == "Running"
    spec = node.runtime._sandboxes["uid-web"]
    assert (spec.runtime, spec.share_pid, spec.user_namespace) == ("runsc", True, True)


async def test_a_container_that_fails_its_probe_is_ended_though_the_runtime_is_away(node: Any, pod: Any) -> None:
    node.runtime.on_exec = lambda _c, _argv: (1, b"", b"")
    probe = {"exec": {"command": ["x"]}, "periodSeconds": 1, "failureThreshold": 1, "initialDelaySeconds": 1}
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", "livenessProbe": probe}]))
    node.runtime.fail("signal", RuntimeFailure(RUNTIME_UNAVAILABLE, "away"), times=4)
    await node.time.advance(2)
    assert main(worker.status())["restartCount"] == 0
    await node.time.advance(11)
    assert main(worker.status())["restartCount"] >= 1


async def test_probes_go_on_after_a_restart_of_the_agent_though_the_clock_was_set_back(node: Any, pod: Any) -> None:
    probe = {"exec": {"command": ["x"]}, "periodSeconds": 1, "failureThreshold": 1}
    await node.start(pod(containers=[{"name": "main", "image": "busybox", "readinessProbe": probe}]))
    await node.time.advance(2)
    node.time.clock._now -= dt.timedelta(hours=2)
    (worker,) = (await node.restart()).values()
    node.runtime.on_exec = lambda _c, _argv: (1, b"", b"")
    await node.time.advance(2)
    assert main(worker.status())["ready"] is False


@pytest.mark.parametrize(
    ("group", "settings"),
    [
        ("containers", {"readinessProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 60}}),
        ("containers", {"startupProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 60}}),
        ("containers", {"lifecycle": {"postStart": {"sleep": {"seconds": 60}}}}),
        ("initContainers", {}),
        (
            "initContainers",
            {"restartPolicy": "Always", "startupProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 60}},
        ),
    ],
    ids=["readiness probe", "startup probe", "postStart hook", "init container", "sidecar"],
)
async def test_the_address_is_reported_urgently_once_any_container_runs(
    node: Any, pod: Any, group: str, settings: dict[str, Any]
) -> None:
    """Other nodes' NetworkPolicies admit a pod only when its status has the address."""
    worker = await node.start(pod(**{group: [{"name": "first", "image": "busybox", **settings}]}))
    await node.running("first")
    assert conditions(worker.status())["Ready"] == "False"
    assert worker.status()["podIP"]
    assert node.reports[-1] == (worker.pod.uid, True)


async def test_a_deleted_pod_reports_urgently_only_its_final_status(node: Any, pod: Any) -> None:
    worker = await node.start(pod())
    node.reports.clear()
    marks = {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}
    document = pod()
    await node.update(worker, {**document, "metadata": document["metadata"] | marks})
    await node.until(lambda: worker.terminated)
    assert [urgent for _, urgent in node.reports].count(True) == 1
    assert node.reports[-1] == (worker.pod.uid, True)
