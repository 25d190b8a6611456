"""Load comes and goes, pods follow: `examples/autoscale`, with real load, on a lab that looks every second instead of
every fifteen.
"""

from __future__ import annotations

import subprocess

import pytest

from tests.e2e.raised import ROOT, Lab, eventually, pod
from tests.peers.kubectl.versions import found

EXAMPLE = ROOT / "examples" / "autoscale"


def test_pods_follow_the_load_up_and_down(quick: Lab) -> None:
    quick.steer("apply", "-f", str(EXAMPLE / "work.yaml"))
    quick.wait_count("default", "app=work", 1)
    quick.steer("apply", "-f", str(EXAMPLE / "load.yaml"))
    eventually(lambda: len(quick.ready_pods("default", "app=work")) >= 2, "a second pod for the load")
    eventually(lambda: "SuccessfulRescale" in quick.steer("describe", "hpa", "work"), "an event tells it")
    quick.steer("delete", "-f", str(EXAMPLE / "load.yaml"))
    patient = '{"spec":{"behavior":{"scaleDown":{"stabilizationWindowSeconds":2}}}}'  # 15 s in the example
    quick.steer("patch", "hpa", "work", "-p", patient)
    eventually(lambda: len(quick.pods("default", "app=work")) == 1, "one pod without load")


@pytest.mark.release
def test_steer_autoscale_makes_an_autoscaler_as_kubectl_does(quick: Lab) -> None:
    quick.steer("apply", "-f", str(EXAMPLE / "load.yaml"))
    aims = ("--min", "2", "--max", "3", "--cpu", "70%", "--memory", "200")
    assert (
        quick.steer("autoscale", "deploy/visitors", *aims)
        == "horizontalpodautoscaler.autoscaling/visitors autoscaled\n"
    )
    made = quick.client.get("autoscaling/v2/HorizontalPodAutoscaler", "visitors")
    cpu, memory = (metric["resource"]["target"] for metric in made["spec"]["metrics"])
    assert (cpu["averageUtilization"], memory["averageValue"]) == (70, "200Mi")
    again = quick.run("autoscale", "deploy/visitors", "--max", "3")
    assert (again.returncode, "already exists" in again.stderr) == (1, True)
    quick.steer("delete", "-f", str(EXAMPLE / "load.yaml"))
    quick.steer("delete", "hpa", "visitors")


@pytest.mark.release
def test_kubectl_top_shows_what_pods_and_nodes_use(quick: Lab) -> None:
    quick.apply(pod("burner", "while :; do :; done", container={"resources": {"limits": {"cpu": "100m"}}}))
    quick.wait_ready("default", "burner")
    kubectl = [found()[-1].path, "--kubeconfig", str(quick.topology.kubeconfig)]

    def cores() -> bool:
        done = subprocess.run(
            [*kubectl, "top", "pod", "burner", "--no-headers"], capture_output=True, text=True, check=False
        )
        return done.returncode == 0 and int(done.stdout.split()[1].removesuffix("m")) > 20

    eventually(cores, "the burner's CPU in kubectl top")
    nodes = subprocess.run(
        [*kubectl, "top", "nodes", "--no-headers"], capture_output=True, text=True, check=True
    ).stdout
    assert {line.split()[0] for line in nodes.splitlines()} == set(quick.nodes)
