"""Graceful node shutdown with a host's own systemd, D-Bus and logind."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.ansibles import each_ansible
from tests.provisioning.plays import Site
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600), each_ansible]
HOSTS = (1, 1)
LOG = "/var/lib/steersman/stops/log"
HARMLESS_POWER_OFF = f"""
set -e; cd /etc/systemd/system
printf '[Unit]\\nWants=note.service\\nAfter=note.service\\n' >poweroff.target
printf '[Service]\\nType=oneshot\\nExecStart=/bin/sh -c "echo poweroff >>{LOG}"\\n' >note.service
systemctl daemon-reload
test -z "$(systemctl show -P Requires poweroff.target)"
"""


def pod_spec(name: str, hook_s: int, **fields: Any) -> dict[str, Any]:
    """A pod that writes to the host when its preStop hook has finished, and when it gets SIGTERM."""
    container = {
        "name": "c",
        "image": "busybox",
        "command": ["sh", "-c", f"trap 'echo {name} TERM >>/stops/log; exit 0' TERM; sleep 86400 & wait"],
        "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", f"sleep {hook_s}; echo {name} hook >>/stops/log"]}}},
        "volumeMounts": [{"name": "stops", "mountPath": "/stops"}],
    }
    volume = {"name": "stops", "hostPath": {"path": str(Path(LOG).parent), "type": "DirectoryOrCreate"}}
    return {"containers": [container], "volumes": [volume], **fields}


def test_a_power_off_waits_for_the_pods(site: Site, tmp_path: Path) -> None:
    node = site.topology.workers[0]
    site.on(  # the drop-in of Debian's unattended-upgrades, which overrides the kubelet's own
        node,
        "mkdir -p /usr/lib/systemd/logind.conf.d; printf '[Login]\\nInhibitDelayMaxSec=30\\n' "
        ">/usr/lib/systemd/logind.conf.d/unattended-upgrades-logind-maxdelay.conf",
    )
    site.leave_out_monitoring()
    site.preload_release()
    site.must_play("site.yml", node_shutdown_grace_period=60, node_shutdown_grace_period_critical_pods="20s")
    eventually(lambda: "steer-node" in site.on(node, "systemd-inhibit --list"), "the agent holds the lock")
    labels = {"app": "db"}
    template = {"metadata": {"labels": labels}, "spec": pod_spec("db", 8)}  # longer than logind waits by default
    objects = [
        ("apps/v1", "StatefulSet", "db", {"selector": {"matchLabels": labels}, "template": template}),
        ("v1", "Pod", "critical", pod_spec("critical", 0, priorityClassName="system-node-critical")),
    ]
    items = [
        {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        for version, kind, name, spec in objects
    ]
    (tmp_path / "pods.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    site.steer("apply", "-f", str(tmp_path / "pods.json"))
    site.steer("rollout", "status", "statefulset/db")
    site.steer("wait", "pod/critical", "--for=condition=Ready", f"--timeout={PATIENCE_S:.0f}s")

    # The host shares this machine's kernel, so its power-off only writes a line. logind then reports a cancellation.
    site.on(node, HARMLESS_POWER_OFF)
    site.on(node, "systemctl poweroff")
    eventually(lambda: "poweroff" in site.on(node, f"cat {LOG} || true"), "the power-off")
    stops = site.on(node, f"cat {LOG}").splitlines()
    assert stops == ["db hook", "db TERM", "critical hook", "critical TERM", "poweroff"]
    status = json.loads(site.steer("get", "pod", "critical", "-o", "json"))["status"]
    assert (status["phase"], status["reason"]) == ("Failed", "Terminated")
    assert "TerminationByKubelet" in [condition.get("reason") for condition in status["conditions"]]
    eventually(lambda: "NodeNotReady" in site.steer("get", "events", "-A"), "the event NodeNotReady")
    site.steer("rollout", "status", "statefulset/db")
    eventually(lambda: "steer-node" in site.on(node, "systemd-inhibit --list"), "the agent holds the lock")
