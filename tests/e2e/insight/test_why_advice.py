"""Runs the commands of `steer why` that need a node. tests/integration/rest/test_why_advice.py has the others."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.e2e.advice import advised, filled
from tests.e2e.diagnoses.shorthand import IMAGE, manifest
from tests.e2e.raised import Lab, eventually
from tests.integration.registries import MockRegistry, noisy_image

pytestmark = pytest.mark.release


def why(lab: Lab, namespace: str, subject: str) -> str:
    return lab.steer("-n", namespace, "why", subject)


def test_the_logs_of_a_running_and_of_a_deleted_pod_are_shown(lab: Lab, namespace: str) -> None:
    script = "if [ ! -e /state/ran ]; then touch /state/ran; echo first; exit 1; fi; echo second; exec sleep 9999"
    web = manifest("pod/web", {"sh": script, "mount": {"/state": {"emptyDir": {}}}})
    service = manifest("svc/web", {"spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}})
    lab.apply(web, service, namespace=namespace)

    def shows(text: str, suggestion: str, *values: str) -> None:
        eventually(lambda: text in lab.run(*filled(suggestion, *values, namespace=namespace)).stdout, suggestion)

    shows("second", "why: steer logs {}", "web")
    shows("second", "why: steer logs service/{}", "web")
    shows("second", "why: steer logs {} -c {}", "web", "main")
    shows("first", "why: steer logs {} -c {} --previous", "web", "main")
    lab.steer("-n", namespace, "delete", "pod/web")
    shows("second", "why: steer logs {} -c {} --deleted", "web", "main")
    shows("first", "why: steer logs {} -c {} --deleted --previous", "web", "main")


def test_the_log_of_a_run_that_was_cleaned_up_is_shown(lab: Lab, namespace: str) -> None:
    report = manifest("cronjob/report", {"sh": "echo no disk; exit 1", "spec": {"schedule": "@yearly"}})
    report["spec"]["jobTemplate"]["spec"] |= {"backoffLimit": 0, "ttlSecondsAfterFinished": 0}
    lab.apply(report, namespace=namespace)
    lab.steer("-n", namespace, "create", "job", "by-hand", "--from", "cronjob/report")
    eventually(lambda: "was cleaned up" in why(lab, namespace, "cronjob/report"), "the Job is gone", every=1)
    arguments = filled("why: steer logs {} --deleted", "cronjob/report", namespace=namespace)
    eventually(lambda: "no disk" in lab.run(*arguments).stdout, "the log is kept")


def test_the_preview_of_an_undo_has_the_objects_that_the_advice_names(lab: Lab, namespace: str) -> None:
    probe = {"exec": {"command": ["grep", "-q", "plain", "/etc/app/mode"]}, "periodSeconds": 1, "failureThreshold": 1}
    web = manifest("pod/web", {"readinessProbe": probe, "mount": {"/etc/app": {"configMap": {"name": "app"}}}})
    lab.apply(manifest("cm/app", {"data": {"mode": "plain"}}), web, namespace=namespace)
    eventually(lambda: lab.ready_pods(namespace), "the pod is ready")
    items = [manifest("cm/app", {"data": {"mode": "turbo"}}), manifest("secret/login", {})]
    lab.steer(
        "-n", namespace, "apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    )
    eventually(lambda: not lab.ready_pods(namespace), "the pod is unready")
    output = lab.steer("-n", namespace, "why", "pod/web", "--since", "10m")
    assert "reverts ConfigMap app, and deletes Secret login" in " ".join(output.split())
    preview = lab.steer(*advised(output, "why: steer undo {} --dry-run"))
    assert "configmap/app" in preview
    assert "secret/login deleted" in preview


def test_the_cluster_is_checked(lab: Lab) -> None:
    assert "leader" in lab.steer(*filled("why: steer cluster status")).lower()
    assert lab.run(*filled("why: steer doctor")).returncode in (0, 1)  # other tests break things in this lab
    assert lab.steer(*filled("why: steer token create"))


def test_a_volume_is_expanded_moved_and_adopted(lab: Lab, namespace: str) -> None:
    writer = manifest(
        "job/writer", {"sh": "echo a > /data/a", "mount": {"/data": {"persistentVolumeClaim": {"claimName": "data"}}}}
    )
    lab.apply(manifest("pvc/data", {}), writer, namespace=namespace)
    lab.steer("-n", namespace, "wait", "job/writer", "--for", "condition=Complete", "--timeout", "2m")
    lab.steer("-n", namespace, "delete", "job/writer", "--cascade=foreground")
    volume = lab.client.get("persistentvolumeclaims", "data", namespace)["spec"]["volumeName"]
    patch = '{"spec":{"resources":{"requests":{"storage":"20Mi"}}}}'
    lab.steer(*filled("why: steer patch pvc {} -p {}", "data", patch, namespace=namespace))

    lab.steer(*filled("why: steer volume move {}", "data", namespace=namespace))
    answer = why(lab, namespace, f"pv/{volume}")
    assert f"moved PersistentVolume {volume}" in answer
    assert "ReclaimPolicy" not in answer + why(lab, namespace, "pvc/data")
    assert volume in lab.steer(*filled("why: steer volume list", namespace=namespace))

    lab.steer("patch", "pv", volume, "-p", '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}')
    node = lab.client.get("persistentvolumes", volume)["metadata"]["annotations"]["volume.kubernetes.io/selected-node"]
    lab.steer("-n", namespace, "delete", "pvc/data")
    eventually(lambda: "Released" in lab.steer("get", "pv", volume), "the volume is released")
    lab.steer(*filled("why: steer volume adopt {} --node={}", volume, node, namespace=namespace))
    lab.steer("-n", namespace, "wait", "pvc/data", "--for", "jsonpath={.status.phase}=Bound", "--timeout", "2m")
    lab.steer("patch", "pv", volume, "-p", '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}')


def test_an_image_is_copied_into_the_cluster(lab: Lab) -> None:
    with MockRegistry() as source:
        image = source.add("1", noisy_image("advised"))
        lab.steer(*filled("why: steer image pull {}", image))
    assert image.rpartition(":")[0] in lab.steer("image", "list")
    lab.steer("image", "remove", image)


def test_a_rebuilt_tag_is_pointed_back(lab: Lab, namespace: str, tmp_path: Path) -> None:
    def build(script: str) -> None:
        (tmp_path / "Dockerfile").write_text(f"FROM {IMAGE}\nCMD {script}\n")
        lab.steer("-n", namespace, "image", "build", "-t", "rebuilt:v1", str(tmp_path))

    build("exec sleep 9999")
    web = manifest("deploy/web", {"image": "rebuilt:v1", "readinessProbe": {"exec": {"command": ["true"]}}})
    web["spec"]["strategy"] = {"type": "Recreate"}
    del web["spec"]["template"]["spec"]["containers"][0]["command"]
    lab.apply(web, namespace=namespace)
    eventually(lambda: lab.ready_pods(namespace), "the pod is ready")
    build("echo fatal: no plan gold; exit 1")
    lab.steer("-n", namespace, "rollout", "restart", "deployment/web")

    def advice() -> str | None:
        output = why(lab, namespace, "deployment/web")
        return output if "image rollback" in output else None

    lab.steer(*advised(eventually(advice, "the tag is suspected", every=1), "why: steer image rollback {} --to {}"))
    eventually(lambda: lab.ready_pods(namespace), "the next container runs the earlier image")
