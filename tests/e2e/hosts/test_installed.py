"""What only an installed host with AppArmor can show. The scenario `installed` of `tests/vm` runs these."""

from __future__ import annotations

import os
import re
import shlex
from typing import Any

import pytest

from steersman.types import Pod
from steersman_node.runtime.oci.apparmor import DEFAULT_PROFILE
from tests.e2e.raised import GUEST, Lab, eventually, pod, service
from tests.e2e.volumes.volumefaults import claim, user
from tests.vm.guest import ADDRESS, HOSTNAME

pytestmark = pytest.mark.skipif(
    GUEST not in os.environ, reason="needs guest: ./check tests/vm/test_scenarios.py -k installed"
)
LABEL = "cat /proc/self/attr/current"
UNCONFINED = {"type": "Unconfined"}
RESTRICTED = {
    "runAsNonRoot": True,
    "runAsUser": 1000,
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}
SERVER = "echo hello >/index.html; exec httpd -f -p 8080 -h /"


def load(lab: Lab, name: str, rules: str) -> None:
    profile = f"profile {name} flags=(attach_disconnected) {{ {rules} }}"
    lab.on(HOSTNAME, f"echo {shlex.quote(profile)} | apparmor_parser --replace --skip-cache")


def output_of(lab: Lab, namespace: str, name: str, script: str, **security: Any) -> list[str]:
    lab.apply(pod(name, script, restartPolicy="Never", container={"securityContext": security}), namespace=namespace)
    lab.wait(Pod, name, lambda current: current.finished, namespace)
    return lab.log(namespace, name)


def test_the_default_profile_denies_mounts_and_allows_ordinary_work(lab: Lab, namespace: str) -> None:
    script = f"""{LABEL}
        mount -t tmpfs none /root 2>/dev/null && echo mounted
        echo 1000 >/proc/self/oom_score_adj && echo proc
        syslogd -n -O /tmp/log & while [ ! -s /tmp/log ] && kill -0 $!; do sleep 1; done; test -S /dev/log && echo socket
        cat /proc/$!/environ >/dev/null && echo traced
        kill $! && echo signalled
    """
    ordinary = ["proc", "socket", "traced", "signalled"]
    confined = output_of(lab, namespace, "confined", script, capabilities={"add": ["SYS_ADMIN"]})
    assert confined == [f"{DEFAULT_PROFILE} (enforce)", *ordinary]
    assert output_of(lab, namespace, "privileged", script, privileged=True)[1:] == ["mounted", *ordinary]


def test_the_hosts_profiles_do_not_attach_to_programs_in_pods(lab: Lab, namespace: str) -> None:
    load(lab, "of-the-host /tmp/cat", "file,")
    script = f"cp /bin/busybox /tmp/cat; /tmp/{LABEL}"
    assert output_of(lab, namespace, "unconfined", script, appArmorProfile=UNCONFINED) == ["of-the-host (enforce)"]
    assert output_of(lab, namespace, "plain", script) == [f"{DEFAULT_PROFILE} (enforce)"]


def test_the_agent_loads_a_removed_default_profile_again_and_its_containers_get_signals(
    lab: Lab, namespace: str
) -> None:
    """AppArmor 4 gives runc and crun profiles. Without privilege escalation, ours is stacked on theirs."""
    load(lab, DEFAULT_PROFILE, "file, signal,")
    lab.on(HOSTNAME, f"printf {DEFAULT_PROFILE} >/sys/kernel/security/apparmor/.remove")
    security = {"appArmorProfile": {"type": "RuntimeDefault"}, "allowPrivilegeEscalation": False}
    script = f"trap 'echo terminated' TERM; {LABEL}; while :; do sleep 3600 & wait; done"
    lab.apply(pod("strict", script, container={"securityContext": security}), namespace=namespace)
    lab.wait_ready(namespace, "strict")
    assert DEFAULT_PROFILE in eventually(lambda: lab.log(namespace, "strict"), "it prints its label")[0]
    assert DEFAULT_PROFILE in lab.in_pod(namespace, "strict", LABEL)
    lab.in_pod(namespace, "strict", "sleep 600 & cat /proc/$!/environ /proc/1/environ && kill $! && kill -URG 1")
    lab.client.delete(Pod, "strict", namespace, grace=3600)
    eventually(lambda: "terminated" in lab.log(namespace, "strict"), "the runtime's signal arrives")
    lab.client.delete(Pod, "strict", namespace, grace=1)
    for runtime in ("crun", "unconfined"):
        script = f"{LABEL}; sleep 600 >&- 2>&- & cat /proc/$!/environ >/dev/null && kill $!"
        assert "//&" in lab.on(HOSTNAME, f"aa-exec -p '{DEFAULT_PROFILE}//&{runtime}' -- sh -c '{script}'")


def test_a_restricted_pod_has_traffic_and_no_profile_of_its_runtime(lab: Lab, namespace: str) -> None:
    """The host has crun too. It would leave its own profile on the container, which denies sockets on Ubuntu 24.04."""
    lab.on(HOSTNAME, "command -v crun && grep '^crun ' /sys/kernel/security/apparmor/profiles")
    lab.steer("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    restricted = {"securityContext": RESTRICTED}
    server = pod("web", "exec httpd -f -p 8080 -h /etc", labels={"app": "web"}, container=restricted)
    lab.apply(server, pod("client", container=restricted), service("web"), namespace=namespace)
    lab.wait_ready(namespace, "web", "client")
    assert lab.in_pod(namespace, "web", "cat /proc/1/attr/current").strip() == f"{DEFAULT_PROFILE} (enforce)"
    request = "timeout 20 wget -qO- http://web/hostname || true"
    eventually(lambda: lab.in_pod(namespace, "client", request) == "web\n", "the Service answers")


def test_a_container_waits_for_its_named_profile_which_is_then_enforced(lab: Lab, namespace: str) -> None:
    load(lab, f"{namespace}-not", "file,")
    security = {"appArmorProfile": {"type": "Localhost", "localhostProfile": namespace}}
    lab.apply(pod("named", securityContext=security), namespace=namespace)
    lab.wait(Pod, "named", lambda current: "apparmor profile not found" in str(current.status), namespace)
    load(lab, namespace, "file, signal, deny /tmp/** w,")
    lab.wait_ready(namespace, "named")
    assert "Permission denied" in lab.in_pod(namespace, "named", "! touch /tmp/file 2>&1")


def test_a_pod_gets_a_user_namespace_a_shared_pid_namespace_and_seccomp(lab: Lab, namespace: str) -> None:
    security = {"seccompProfile": {"type": "RuntimeDefault"}}
    lab.apply(pod("apart", hostUsers=False, shareProcessNamespace=True, securityContext=security), namespace=namespace)
    lab.wait_ready(namespace, "apart")
    output = lab.in_pod(namespace, "apart", "cat /proc/self/uid_map; grep Seccomp: /proc/self/status; pidof sleep")
    _, host_uid, _, _, seccomp, pid = output.split()
    assert (host_uid != "0", seccomp, pid != "1") == (True, "2", True)


def test_the_agent_copies_a_volume_with_a_device_file(lab: Lab, namespace: str) -> None:
    """These volumes are directories, so the agent copies each file."""
    lab.apply(claim("files", storageClassName="local-path"), user("files", "sleep 3600"), namespace=namespace)
    lab.wait_ready(namespace, "files")
    lab.in_pod(namespace, "files", "mknod /data/null c 1 3")
    source = {"kind": "PersistentVolumeClaim", "name": "files"}
    lab.apply(
        claim("copy", storageClassName="local-path", dataSource=source), user("copy", "sleep 3600"), namespace=namespace
    )
    lab.wait_ready(namespace, "copy")
    assert lab.in_pod(namespace, "copy", "stat -c %F /data/null") == "character special file\n"


def test_envoy_serves_an_ingress_and_a_policy_keeps_other_pods_out(lab: Lab, namespace: str) -> None:
    def networking(kind: str, **spec: Any) -> dict[str, Any]:
        return {"apiVersion": "networking.k8s.io/v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec}

    def pod_connects() -> bool:
        return lab.in_pod(namespace, "client", "timeout 20 wget -qO- http://web/ || true") == "hello\n"

    ingress = networking("Ingress", defaultBackend={"service": {"name": "web", "port": {"number": 80}}})
    lab.apply(pod("web", SERVER, labels={"app": "web"}), pod("client"), service("web"), ingress, namespace=namespace)
    lab.wait_ready(namespace, "web", "client")
    eventually(lambda: lab.on(HOSTNAME, f"curl -sS -m 30 http://{ADDRESS}/") == "hello\n", "Envoy answers")
    eventually(pod_connects, "a pod connects")
    lab.apply(networking("NetworkPolicy", podSelector={}), namespace=namespace)
    eventually(lambda: not pod_connects(), "the policy applies")


def test_systemd_confines_the_member(lab: Lab) -> None:
    pid = lab.pid(HOSTNAME, "control")
    status = dict(re.findall(r"(\w+):\s+(\S+)", lab.on(HOSTNAME, f"cat /proc/{pid}/status")))
    assert (status["Uid"] != "0", status["CapBnd"], status["NoNewPrivs"], status["Seccomp"]) == (
        True,
        "0" * 16,
        "1",
        "2",
    )
    writable = f"cd /proc/{pid}/root; find etc/steersman etc/steersman/pki opt var/lib -maxdepth 0 -writable"
    assert lab.on(HOSTNAME, writable).split() == ["etc/steersman/pki"]


def test_a_cron_job_may_name_a_time_zone_that_the_host_lacks(lab: Lab, namespace: str) -> None:
    lab.on(HOSTNAME, "test ! -e /usr/share/zoneinfo/US/Eastern")
    job = {"spec": {"template": {"spec": pod("job", restartPolicy="Never")["spec"]}}}
    spec = {"schedule": "@yearly", "timeZone": "US/Eastern", "jobTemplate": job}
    lab.apply(
        {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "job"}, "spec": spec}, namespace=namespace
    )
