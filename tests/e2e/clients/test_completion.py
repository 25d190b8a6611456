"""Shell completion against a cluster, and other commands whose answer depends on a running one."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.raised import Lab, eventually, pod

pytestmark = pytest.mark.release

BASH = """
source <(steer completion bash)
for line; do
  read -ra COMP_WORDS <<<"${line//=/ = }"
  [[ $line != *" " ]] || COMP_WORDS+=("")
  COMP_CWORD=$((${#COMP_WORDS[@]} - 1)) COMPREPLY=()
  _steer_completion steer
  echo "${COMPREPLY[*]}"
done
"""


def test_bash_completes_kinds_names_namespaces_and_containers(lab: Lab, namespace: str) -> None:
    lab.apply(pod("web"), namespace=namespace)
    (container,) = (one.name for one in lab.pods(namespace)[0].spec.containers)
    expected = {
        "steer -n kube-sys": "kube-system",
        "steer get pods --namespace=kube-sys": "kube-system",
        "steer get pods,deploym": "pods,deployments",
        f"steer describe pod -n {namespace} ": "web",
        f"steer -n {namespace} why po/w": "po/web",
        f"steer -n {namespace} exec -it web -c ": container,
        f"steer -n {namespace} rollout rest": "restart",
        f"steer -n {namespace} why svc/shop --from ": "pod/web",
        "steer get nonsense ": "",
    }
    environment = {**lab.environment, "PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin"}
    done = subprocess.run(
        ["bash", "-c", BASH, "-", *expected], env=environment, capture_output=True, text=True, check=True
    )
    assert (dict(zip(expected, done.stdout.splitlines(), strict=True)), done.stderr) == (expected, "")


def test_exec_into_a_crashed_container_says_so(lab: Lab, namespace: str) -> None:
    lab.apply(pod("crash", "exit 3"), namespace=namespace)
    eventually(lambda: any(one.restart_count for one in lab.pods(namespace)[0].status.container_statuses), "it crashed")
    eventually(lambda: "exited with code 3" in lab.run("exec", "-n", namespace, "crash", "--", "true").stderr, "why")
