"""Runs one case on a cluster, and records what a user can observe."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path

from bench.peers.systems.kubernetes_api import PODS
from tests.differential.engine.client import STRATEGIC_PATCH
from tests.differential.engine.documents import Json
from tests.differential.nodes import images
from tests.differential.nodes.cases import Case
from tests.differential.nodes.clusters import SPECS, Node

POLL_S = 1
PATIENCE_S = 120  # for one stage; a pod that never settles is recorded as it is then
FINISHED_QUIET_S = 3  # for the last statuses and events
BLOCKED_QUIET_S = 8  # for a viewer that reports why it cannot start, since the kubelet retries some steps
ACTOR_QUIET_S = 16  # longer than any sleep, series of probes or grace period in rows/actors.yaml
STATUS_LISTS = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
COLLECTIONS = {
    "PersistentVolume": "/api/v1/persistentvolumes",
    "PersistentVolumeClaim": "/api/v1/namespaces/default/persistentvolumeclaims",
}
ACTOR_LOG_QUERIES = (
    "previous=true",
    "tailLines=2",
    "tailLines=0",
    "limitBytes=9",
    "timestamps=true&tailLines=1",
    "sinceSeconds=900",
)


def record(node: Node, case: Case) -> Json:
    return _Recorder(node, case).run()


def container_statuses(status: Json) -> list[Json]:
    return [container for key in STATUS_LISTS for container in status.get(key, ())]


def _is_finished(status: Json) -> bool:
    return status["phase"] in ("Succeeded", "Failed")


def _awaits_restart(spec: Json, container: Json) -> bool:
    state = container["state"]
    if "terminated" not in state:
        return state.get("waiting", {}).get("reason") == "CrashLoopBackOff"
    has_failed = state["terminated"]["exitCode"] != 0
    for key in ("initContainers", "containers"):
        for declared in spec.get(key, ()):
            if declared["name"] != container["name"]:
                continue
            policy = declared.get("restartPolicy", spec["restartPolicy"])
            runs_once = key == "initContainers" and "restartPolicy" not in declared
            return policy != "Never" and (has_failed or (policy == "Always" and not runs_once))
    return False  # an ephemeral container


class _Recorder:
    def __init__(self, node: Node, case: Case) -> None:
        self._node = node
        self._api = node.api
        self._case = case
        self._path = f"{PODS}/{case.pod['metadata']['name']}"
        self._journal = node.host.path(case.directory) / "journal"

    def run(self) -> Json:
        case = self._case
        self._prepare()
        created = self._api.request("POST", PODS, case.pod)
        if not created.ok:
            return {"codes": [created.code], "refusal": created.body.get("message")}
        codes = [created.code]
        statuses = {"settled": self._settled()}
        logs = self._logs()
        specs = self._specs(statuses["settled"])
        if case.change:
            self._note("changes")
            path = self._path + case.change.get("subresource", "")
            patch = {"spec": case.change["spec"]}
            codes.append(self._api.request("PATCH", path, patch, content_type=STRATEGIC_PATCH).code)
            statuses["changed"] = self._settled()
            specs = self._specs(statuses["changed"]) | specs
        self._note("deletes")
        codes.append(self._api.request("DELETE", self._path, case.deletion).code)
        statuses["deleted"] = self._settled()
        events = self._events()
        self._api.force_delete(self._path)
        journal = self._journal.read_text().splitlines()
        return {
            "codes": codes,
            "statuses": statuses,
            "logs": logs,
            "specs": specs,
            "events": events,
            "journal": journal,
        }

    def _prepare(self) -> None:
        self._journal.parent.mkdir(parents=True)
        self._journal.touch()
        if f"/{images.REPOSITORY}:{self._case.seed}" in self._case.text:
            images.push_own(self._case.seed)
        for document in self._case.objects:
            if source := document["spec"].get("local") or document["spec"].get("hostPath"):
                self._fill(self._node.host.path(source["path"]))
            self._node.create(COLLECTIONS[document["kind"]], document)

    def _fill(self, directory: Path) -> None:
        for file in images.VOLUME_FILES:
            path = directory / file.path.lstrip("/")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(file.data)
            path.chmod(file.permissions)

    def _note(self, action: str) -> None:
        with self._journal.open("a") as journal:
            print(Path("/proc/uptime").read_text().split()[0], "user", action, file=journal)

    def _settled(self) -> Json:
        """Return the pod's status when nothing more is due, and neither the status nor the journal changes."""
        began = changed = time.monotonic()
        previous = None
        while True:
            time.sleep(POLL_S)
            pod = self._api.get(self._path).body
            now = time.monotonic()
            current = self._progress(pod["status"])
            if current != previous or self._is_busy(pod):
                previous = current
                changed = now
            if now - changed >= self._quiet_s(pod["status"]) or now - began > PATIENCE_S:
                return pod["status"]

    def _progress(self, status: Json) -> Json:
        """Return what changes while a pod makes progress. Probes and failed pulls repeat without end."""
        states = [(*container["state"], container["restartCount"]) for container in container_statuses(status)]
        conditions = {condition["type"]: condition["status"] for condition in status.get("conditions", ())}
        notes = [line for line in self._journal.read_text().splitlines() if " asked " not in line]
        return status["phase"], states, conditions, notes

    def _quiet_s(self, status: Json) -> int:
        if _is_finished(status):
            return FINISHED_QUIET_S
        return ACTOR_QUIET_S if self._case.is_actor else BLOCKED_QUIET_S

    def _is_busy(self, pod: Json) -> bool:
        """Return whether the node or a container still has something to do, however long it takes."""
        status = pod["status"]
        containers = container_statuses(status)
        is_running = any("running" in container["state"] for container in containers)
        if _is_finished(status):
            return is_running
        if "deletionTimestamp" in pod["metadata"] or not containers:
            return True
        if any(_awaits_restart(pod["spec"], container) for container in containers):
            return True
        if is_running and not self._case.is_actor:
            return True
        reasons = {container["state"].get("waiting", {}).get("reason") for container in containers}
        is_initialized = all("terminated" in init["state"] for init in status.get("initContainerStatuses", ()))
        if "PodInitializing" in reasons and is_initialized and not is_running:
            return True  # the kubelet reports an error of the first container only at its next attempt
        if "ContainerCreating" in reasons or not is_running:
            return not any(event["type"] == "Warning" for event in self._events())
        return False

    def _events(self) -> list[Json]:
        """Return the node's events about the pod."""
        selector = f"involvedObject.name={self._case.pod['metadata']['name']}"
        events = self._api.items("/api/v1/namespaces/default/events", fieldSelector=selector)
        return [
            {key: event.get(key) for key in ("type", "reason", "message")}
            for event in events
            if event["reason"] not in ("Scheduled", "FailedScheduling")
        ]

    def _logs(self) -> dict[str, str]:
        logs = {}
        for query in ("", *ACTOR_LOG_QUERIES) if self._case.is_actor else ("",):
            code, text = self._api.read(f"{self._path}/log?container=main&{query}")
            cause = re.search("waiting to start|not found|$", text)[0]
            logs[query] = text if code == 200 else f"{code} {cause}"
        return logs

    def _specs(self, status: Json) -> dict[str, Json]:
        """Return the OCI specs that runc got, by the names of their containers."""
        specs = {}
        for container in container_statuses(status):
            file = self._node.host.path(SPECS) / container.get("containerID", "").rpartition("/")[2]
            if file.is_file():
                specs[container["name"]] = json.loads(file.read_text())
        return specs
