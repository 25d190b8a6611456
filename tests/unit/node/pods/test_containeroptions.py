"""Docker's settings in a pod's annotation."""

import json
from dataclasses import replace

import pytest

from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, HEALTHY, Healthcheck
from steersman_node.pods.healthcheck import DEFAULTS, HealthTracker


def annotated(**options):
    return {"annotations": {CONTAINER_OPTIONS: json.dumps(options)}}


def main(worker):
    return worker.status()["containerStatuses"][0]


def health(worker):
    return next((own["reason"] for own in worker.status()["conditions"] if own["type"] == HEALTHY), None)


@pytest.mark.parametrize(
    ("options", "codes"),
    [
        ({"restart": "no"}, [1]),
        ({"restart": "on-failure"}, [1, 1, 0]),
        ({"restart": "on-failure", "maxRestarts": 2}, [1, 1, 1]),
    ],
)
async def test_a_container_stays_exited_and_its_pod_is_not_replaced(node, pod, options, codes):
    worker = await node.start(pod(metadata=annotated(**options)))
    for code in codes:
        await node.exit(code=code)
        await node.time.advance(4000)
    assert worker.status()["phase"] == "Running"
    assert main(worker)["state"]["terminated"]["exitCode"] == codes[-1]
    assert main(worker)["restartCount"] == len(codes) - 1


async def test_the_health_check_of_the_image_counts_only_if_the_pod_asks(node, pod):
    for name, image in node.runtime.registry.items():
        node.runtime.registry[name] = replace(image, healthcheck=Healthcheck(("check",), interval=2, retries=9))
    node.runtime.on_exec = lambda _, argv: (int(argv == ("check",)), b"", b"")
    plain, checked = (
        await node.start(pod("plain")),
        await node.start(pod(metadata=annotated(healthcheck={"retries": 1}))),
    )
    assert (health(plain), main(plain)["ready"]) == (None, True)
    assert (health(checked), main(checked)["ready"]) == ("Starting", False)
    await node.time.advance(2)
    assert health(checked) == "Unhealthy"
    node.runtime.on_exec = lambda *_: (0, b"", b"")
    await node.time.advance(2)
    assert (health(checked), main(checked)["ready"]) == ("Healthy", True)


@pytest.mark.parametrize(("start_period", "unhealthy_at"), [(0, 90), (100, 160)])
def test_extra_checks_of_a_starting_container_do_not_count(start_period, unhealthy_at):
    tracker, age = HealthTracker(Healthcheck(start_period=start_period).over(DEFAULTS), ""), 0
    while tracker.health == "Starting":
        age += tracker.pause
        tracker.count(ok=False, age=age)
    assert age == unhealthy_at


@pytest.mark.parametrize(("context", "filled"), [({}, ("/own",)), ({"runAsNonRoot": True, "runAsUser": 1}, ())])
async def test_only_a_pods_own_volumes_are_filled_and_only_if_it_may_be_root(node, pod, tmp_path, context, filled):
    volumes = [{"name": "own", "emptyDir": {}}, {"name": "host", "hostPath": {"path": str(tmp_path)}}]
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("own", "host")]
    containers = [{"name": "main", "image": "busybox", "volumeMounts": mounts, "securityContext": context}]
    await node.start(pod(metadata=annotated(fill=["/own", "/host"]), containers=containers, volumes=volumes))
    assert node.runtime.specs[(await node.running()).id].fill == filled


@pytest.mark.parametrize(
    "options", [{"tmpfs": {"/x": ["rbind"]}}, {"hosts": [["a\n1.2.3.4 b", "::1"]]}, {"restart": 1}]
)
async def test_invalid_options_keep_the_container_from_starting(node, pod, options):
    waiting = main(await node.start(pod(metadata=annotated(**options))))["state"]["waiting"]
    assert waiting["reason"] == "CreateContainerConfigError"
    assert CONTAINER_OPTIONS in waiting["message"]


async def test_the_loss_of_an_images_volume_is_announced_to_those_who_expect_docker(node, pod):
    for name, image in node.runtime.registry.items():
        node.runtime.registry[name] = replace(image, volumes=("/data", "/run"))
    await node.start(pod("plain"))
    await node.start(pod(metadata=annotated(tmpfs={"/run": []})))
    (message,) = node.messages("ImageVolumeNotKept")
    assert "keeps data in /data." in message


async def test_a_pod_that_inspects_an_image_reports_its_volumes_and_runs_nothing(node, pod):
    for name, image in node.runtime.registry.items():
        node.runtime.registry[name] = replace(image, volumes=("/data", "/run"))
    worker = await node.start(pod(metadata=annotated(inspectImage=True), restartPolicy="Never"))
    ended = main(worker)["state"]["terminated"]
    assert (ended["reason"], json.loads(ended["message"])) == ("ImageInspected", ["/data", "/run"])
    assert not node.runtime.specs
