"""Pods that do not start, do not stay, or are not ready: the cause is named, and what to do."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.answers import LogReference
from steersman.clock import rfc3339
from steersman_common.nodes.inspections import ListSockets, Socket, Sockets
from steersman_common.volumes.trash import IN_THE_WAY
from tests.unit.control.insight.why.world import Scene, above_evidence, crashed, node, pod, texts, waiting

NO_IMAGE = (
    'failed to pull image "docker.io/library/ngnix:1.27": registry r: MANIFEST_UNKNOWN: manifest unknown (HTTP 404)'
)


@pytest.mark.parametrize(
    ("state", "cause", "remedy"),
    [
        (waiting("ErrImagePull", NO_IMAGE), NO_IMAGE, "set image"),  # an older agent gives no cause
        (waiting("InvalidImageName", "invalid reference"), "is not a valid image name", "an IPv6 address in brackets"),
        (waiting("ErrImageNeverPull", "not present"), "imagePullPolicy is Never", "steer image load"),
        (
            waiting("CreateContainerConfigError", 'configmap "settings" not found'),
            "ConfigMap settings does not exist in namespace default",
            "create it",
        ),
        (
            waiting("CreateContainerConfigError", "couldn't find key colour in ConfigMap default/known"),
            "ConfigMap known has no key colour (its keys: color)",
            "change colour to color",
        ),
        (waiting("UnsupportedFeature", "the pod needs spec.resourceClaims"), "spec.resourceClaims", "has this feature"),
        (
            waiting("CreateContainerConfigError", "couldn't parse env file a.env of volume e: line 1 has no quotes"),
            "file a.env of volume e",
            "the container that writes this file",
        ),
        (crashed(1), "exits with code 1", "logs"),
        (crashed(0, "Completed"), "exits with code 0", "a Job"),
        (crashed(127), "image=nginx:1.27", "logs"),
        (crashed(137, "OOMKilled"), "used more memory than its limit of 64Mi", "raise the memory limit"),
        (
            crashed(128, "StartError", 'exec: "serve": executable file not found in $PATH'),
            "not found in $PATH",
            "command",
        ),
    ],
)
def test_a_container_that_does_not_start_or_stay_says_why(state: dict[str, Any], cause: str, remedy: str) -> None:
    world = Scene()
    world.put(node())
    world.put("{apiVersion: v1, kind: ConfigMap, metadata: {name: known}, data: {color: red}}")
    source = {"configMapKeyRef": {"name": "known" if "known" in cause else "settings", "key": "colour"}}
    container = {"resources": {"limits": {"memory": "64Mi"}}, "env": [{"name": "A", "valueFrom": source}]}
    container["env"].append(
        {"name": "B", "valueFrom": {"fileKeyRef": {"volumeName": "e", "path": "a.env", "key": "B"}}}
    )
    world.put(pod(state=state, container=container))
    answer = world.why("Pod", "web")
    assert answer.state == "wrong"
    assert cause in above_evidence(answer)
    assert remedy in answer.remedy


def test_a_crash_points_to_the_output_of_the_instance_that_ended() -> None:
    world = Scene()
    world.put(pod(state=crashed(1)))
    assert world.why("Pod", "web").log == LogReference(pod="web", container="c", previous=True)


def test_an_image_whose_name_is_nearly_right_is_corrected() -> None:
    world = Scene()
    there = node()
    there["status"]["images"] = [{"names": ["docker.io/library/nginx:1.27"], "sizeBytes": 1}]
    world.put(there)
    for cause in ("NOT_FOUND", "DENIED", "OFFLINE", "OF_A_LATER_VERSION"):
        world.put(pod(state=waiting("ErrImagePull"), container={"image": "ngnix:1.27"}))
        world.event("Pod", "web", "Failed", "", container="c", cause=cause)
        answer = world.why("Pod", "web")
        assert "did you mean nginx:1.27?" in answer.cause
        assert answer.command.startswith("steer set image pod/web c=nginx:1.27")


@pytest.mark.parametrize(
    ("kind", "message", "hint"),
    [
        ("Readiness", "HTTP probe failed with statuscode: 404", "404"),
        ("Readiness", 'Get "http://10.0.0.1:80/": dial tcp 10.0.0.1:80: connect: connection refused', "refused"),
    ],
)
def test_a_failing_readiness_probe_is_named_with_what_it_asks(kind: str, message: str, hint: str) -> None:
    world = Scene()
    probe = {"readinessProbe": {"httpGet": {"path": "/healthz", "port": 80}}, "ports": [{"containerPort": 8080}]}
    world.put(pod(state={"state": {"running": {}}, "started": True}, container=probe))
    world.event("Pod", "web", "Unhealthy", f"{kind} probe failed: {message}", container="c")
    answer = world.why("Pod", "web")
    assert ("httpGet.path=/healthz" if hint == "404" else "httpGet.port=80") in above_evidence(answer)
    assert hint in answer.cause
    assert answer.state == "waiting"


def test_a_liveness_probe_is_blamed_for_the_restarts_that_it_caused() -> None:
    world = Scene()
    probe = {"livenessProbe": {"tcpSocket": {"port": 80}}}
    world.put(pod(state=crashed(137), container=probe))
    world.event("Pod", "web", "Unhealthy", "Liveness probe failed: dial tcp: connection refused", container="c")
    world.event("Pod", "web", "Killing", "Container c failed liveness probe, will be restarted", container="c")
    assert "the liveness probe kills container c" in world.why("Pod", "web").cause


def test_a_restart_is_explained_by_the_probes_of_the_run_that_was_killed() -> None:
    world = Scene()
    state = crashed(137)
    state["lastState"]["terminated"]["startedAt"] = rfc3339(world.now)
    world.put(pod(state=state, container={"livenessProbe": {"httpGet": {"path": "/", "port": 80}}}))
    world.later(30)
    world.event("Pod", "web", "Unhealthy", "Liveness probe failed: HTTP statuscode: 404", container="c")
    world.event("Pod", "web", "Killing", "Container c failed liveness probe, will be restarted", container="c")
    world.later(2)
    world.event("Pod", "web", "Unhealthy", "Liveness probe failed: dial tcp: connection refused", container="c")
    assert "status 404" in world.why("Pod", "web").cause


@pytest.mark.parametrize("code", [0, 143])
def test_a_terminating_pod_names_the_container_that_still_runs_and_not_those_that_stopped(code: int) -> None:
    world = Scene()
    world.put(node())
    document = pod(state={"state": {"terminated": {"exitCode": code}}})
    document["spec"]["containers"].append({"name": "reloader", "image": "reloader"})
    document["status"]["containerStatuses"].append({"name": "reloader", "state": {"running": {}}, "ready": True})
    document["metadata"] |= {"deletionTimestamp": rfc3339(world.now), "deletionGracePeriodSeconds": 300}
    world.put(document)
    answer = world.why("Pod", "web")
    assert answer.cause == "container reloader has not exited yet, and the grace period is 300 s"
    assert "restarting" not in texts(answer)


def test_a_volume_of_a_missing_secret_keeps_a_pod_from_starting() -> None:
    world = Scene()
    world.put(pod(state=waiting("ContainerCreating"), volumes=[{"name": "k", "secret": {"secretName": "keys"}}]))
    world.put("{apiVersion: v1, kind: Namespace, metadata: {name: prod}}")
    world.put("{apiVersion: v1, kind: Secret, metadata: {name: keys, namespace: prod}}")
    world.event("Pod", "web", "FailedMount", 'MountVolume.SetUp failed for volume "k" : secret "keys" not found')
    answer = world.why("Pod", "web")
    assert "Secret keys does not exist in namespace default, only in prod" in answer.cause
    world.forbidden.add("secrets")
    answer = world.why("Pod", "web")
    assert "only in prod" not in texts(answer)
    assert answer.hidden == ("secrets",)


def test_a_volume_that_waits_for_the_trash_keeps_the_nodes_command() -> None:
    world = Scene()
    world.put(pod(state=waiting("ContainerCreating")))
    message = f"the volume must reserve 200 MiB, {IN_THE_WAY}. {'A long text. ' * 30}Run `steer volume delete pvc-1`"
    world.event("Pod", "web", "FailedMount", message)
    answer = world.why("Pod", "web")
    assert answer.code == "volume-waits-for-trash"
    assert "steer volume delete pvc-1" in answer.details[0].text


def test_a_pod_on_a_silent_node_is_not_blamed_itself() -> None:
    world = Scene()
    world.put(node(ready=False))
    gone = {"type": "Ready", "status": "False", "reason": "NodeNotReady", "message": "Node node-1 is not heard from."}
    world.put(pod(state={"state": {"running": {}}}, status={"conditions": [gone]}))
    world.later(60)
    assert "its node node-1 has sent no heartbeat for more than 60s" in world.why("Pod", "web").cause


def test_a_healthy_pod_says_so_and_lists_its_restarts() -> None:
    world = Scene()
    world.put(pod(ready=True))
    world.later(300)
    answer = world.why("Pod", "web")
    assert (answer.state, answer.answer) == ("fine", "Pod web is running on node-1 and has been ready for 5m.")
    world.put(pod("api", {**crashed(137, "OOMKilled"), "state": {"running": {}}}, ready=True))
    answer = world.why("Pod", "api")
    assert answer.state == "fine"
    assert "restarted 4 times, most recently 5m ago, because container c was OOM-killed" in answer.answer


def test_an_evicted_pod_says_what_it_did() -> None:
    world = Scene()
    why = 'Usage of EmptyDir volume "v" exceeds the limit "1Mi".'
    world.put(pod(status={"phase": "Failed", "reason": "Evicted", "message": why}))
    assert "Pod web was evicted because usage of EmptyDir" in world.why("Pod", "web").answer


def test_a_pod_just_begun_is_waited_for() -> None:
    world = Scene()
    world.put(pod(state=waiting("ContainerCreating"), volumes=[{"name": "k", "secret": {"secretName": "keys"}}]))
    world.event("Pod", "web", "Pulling", 'Pulling image "nginx:1.27"', warning=False)
    answer = world.why("Pod", "web")
    assert answer.state == "waiting"
    assert 'is pulling image "nginx:1.27"' in answer.cause


def test_a_mount_that_failed_before_the_pull_began_is_not_the_cause() -> None:
    world = Scene()
    world.put(pod(state=waiting("ContainerCreating")))
    world.event("Pod", "web", "FailedMount", "the server did not answer")
    world.later(5)
    world.event("Pod", "web", "Pulling", 'Pulling image "nginx:1.27"', warning=False)
    assert "is pulling" in world.why("Pod", "web").cause


def test_a_secret_that_was_created_after_the_failed_mount_is_not_reported_as_missing() -> None:
    world = Scene()
    world.put(pod(state=waiting("ContainerCreating"), volumes=[{"name": "k", "secret": {"secretName": "keys"}}]))
    world.event("Pod", "web", "FailedMount", 'MountVolume.SetUp failed for volume "k" : secret "keys" not found')
    world.put("{apiVersion: v1, kind: Secret, metadata: {name: keys}}")
    answer = world.why("Pod", "web")
    assert (answer.code, answer.remedy) == ("awaiting-retry", "wait for the node to retry")


@pytest.mark.parametrize("kind", ["readiness", "liveness", "startup"])
def test_a_refused_probe_names_the_listening_port_if_the_caller_may_see_it(kind: str) -> None:
    world = Scene()
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", "0.0.0.0", 8080),))
    state = crashed(137) if kind == "liveness" else {"state": {"running": {}}, "started": kind == "readiness"}
    world.put(pod(state=state, container={f"{kind}Probe": {"tcpSocket": {"port": 80}}}))
    world.event("Pod", "web", "Unhealthy", f"{kind.title()} probe failed: dial tcp: connection refused", container="c")
    if kind == "liveness":
        world.event("Pod", "web", "Killing", "Container c failed liveness probe, will be restarted", container="c")
    answer = world.why("Pod", "web")
    assert "does not listen on port 80 (it listens on 8080)" in answer.cause
    assert "the probe's port to 8080" in answer.remedy
    world.agents.forbidden = {"pods/portforward"}
    assert "8080" not in texts(world.why("Pod", "web"))


def test_a_crash_loop_is_explained_while_the_next_container_is_created() -> None:
    world = Scene()
    world.put(
        pod(state=crashed(3) | waiting("ContainerCreating"), volumes=[{"name": "k", "secret": {"secretName": "keys"}}])
    )
    assert "exits with code 3" in world.why("Pod", "web").cause
    failed = crashed(128, "StartError", 'exec: "/bin/bash": stat /bin/bash: no such file or directory')
    failed["lastState"]["terminated"]["startedAt"] = "1970-01-01T00:00:00Z"
    world.put(pod(state=failed | waiting("PodInitializing")))
    assert "/bin/bash" in world.why("Pod", "web").cause


@pytest.mark.parametrize("reason", ["FailedMount", "FailedCreatePodSandBox"])
def test_a_setup_that_fails_after_a_reboot_is_the_cause_until_a_container_starts(reason: str) -> None:
    world = Scene()
    world.put(pod(state={"state": {"terminated": {"exitCode": 137, "reason": "ContainerStatusUnknown"}}}))
    world.event("Pod", "web", reason, "the disk is not mounted")
    answer = world.why("Pod", "web")
    assert (answer.state, "the disk is not mounted" in answer.cause) == ("wrong", True)
    world.later(5)
    world.event("Pod", "web", "Started", "Started container c", warning=False)
    assert "the disk is not mounted" not in world.why("Pod", "web").cause


def test_a_liveness_probe_that_fails_below_its_threshold_is_a_note() -> None:
    world = Scene()
    world.put(pod(ready=True, container={"livenessProbe": {"tcpSocket": {"port": 81}, "failureThreshold": 60}}))
    world.later(10)
    world.event("Pod", "web", "Unhealthy", "Liveness probe failed: connect: connection refused", container="c")
    (event,) = world.view().list("Event", "default")
    assert world.why("Pod", "web").code == ""
    world.put(event | {"count": 2})
    answer = world.why("Pod", "web")
    assert (answer.state, answer.code) == ("fine", "probe-refused")
    world.later(600)
    assert world.why("Pod", "web").code == ""


@pytest.mark.parametrize(("is_mounted", "is_named"), [(True, True), (False, False)])
def test_a_missing_volume_source_is_an_obstacle_only_if_the_agent_would_mount_it(is_mounted, is_named) -> None:
    world = Scene()
    mounts = [{"name": "files", "mountPath": "/files"}] if is_mounted else []
    world.put(
        pod(on="", container={"volumeMounts": mounts}, volumes=[{"name": "files", "configMap": {"name": "absent"}}])
    )
    assert any("ConfigMap absent" in detail.text for detail in world.why("Pod", "web").details) == is_named


@pytest.mark.parametrize(
    ("source", "is_named"),
    [({"value": ""}, True), ({"valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}, False)],
)
def test_a_sub_paths_variable_is_an_obstacle_only_if_it_stays_empty_on_a_node(source, is_named) -> None:
    mount = {"name": "v", "mountPath": "/data", "subPathExpr": "$(PART)"}
    container = {"env": [{"name": "PART", **source}], "volumeMounts": [mount]}
    world = Scene()
    world.put(pod(on="", container=container, volumes=[{"name": "v", "emptyDir": {}}]))
    assert ("missing value for PART" in str(world.why("Pod", "web"))) == is_named


def test_an_obstacle_that_only_the_agents_rules_know_is_named_before_a_node_meets_it() -> None:
    world = Scene()
    world.put(pod(on="", container={"securityContext": {"runAsNonRoot": True, "runAsUser": 0}}))
    assert any("runAsUser" in detail.text for detail in world.why("Pod", "web").details)
