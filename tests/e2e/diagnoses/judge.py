"""Runs a batch of cases side by side, each in its own namespace.

An unchanged copy of each application starts after the changes. Nothing is judged until these controls work, so a slow
machine is not mistaken for harm. Harm counts only if it is seen both before and after the question.
"""

from __future__ import annotations

import asyncio
import json
import shlex
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import click

from steersman import ApiError, AsyncClient
from steersman.answers import Answer, Patch
from steersman.clock import SystemClock, rfc3339
from steersman.document import Document
from steersman_cli.commands.insight.fix import apply_fix
from steersman_lab import cluster, faults, images, registry_images
from tests.e2e.diagnoses.cases import HERE, POOL, WORKLOADS, Application, Case, healthy_node
from tests.e2e.diagnoses.observer import Observer
from tests.e2e.raised import Lab, eventually

IMAGE: Final = "registry.lab/samples/programs:stable"
START_TIMEOUT_S: Final = 400  # for a whole batch
POLL_S: Final = 4
WITHOUT_RESTART: Final = (*WORKLOADS, "Service", "Ingress", "NetworkPolicy")  # their changes take effect at once


@dataclass
class Result:
    """`answer` is None if the change did no harm, and `is_repaired` is None if no fix was applied."""

    case: Case
    answer: Answer | None = None
    is_repaired: bool | None = None


def _image() -> images.BuiltImage:
    curl = Path("/usr/bin/curl")  # the TLS of busybox is too old for the API
    programs = [
        images.File(f"/usr/bin/{file.name}", file.read_bytes(), 0o755) for file in (curl, *HERE.glob("programs/*"))
    ]
    layer = [*programs, *images.shared_libraries(curl), images.File("/srv", directory=True, mode=0o755)]
    return images.build([images.busybox_files(), layer], command=("sh",), env=(registry_images.PATH,))


class Judge(ExitStack):
    """Runs one batch. On exit, it deletes its namespaces and repairs the nodes."""

    def __init__(self, lab: Lab, prefix: str) -> None:
        super().__init__()
        self._lab, self._client, self._prefix = lab, lab.client, prefix
        self._namespaces: set[str] = set()

    def start(self, cases: Sequence[Case]) -> None:
        """Start the applications, and make the changes."""
        registry_images.push_missing(cluster.access(self._lab.topology), {IMAGE: _image()})
        pools = {case.target[1]: case.application.pool for case in cases if case.target[0] == "Node"}
        for node, pool in {self._lab.nodes[0]: POOL, **pools}.items():
            self._client.patch("Node", node, healthy_node(node, pool), format="merge")
            self.callback(self._client.patch, "Node", node, healthy_node(node, None), format="merge")
        self._install([{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self._prefix}}])
        self._observer = Observer(self._client, self._prefix)
        self._start_healthy([case.application for case in cases if case.has_run])
        for case in cases:
            if case.has_run or case.target[0] == "Node":
                self._change(case)
            if case.has_run:
                self._follow_up(case)
            else:
                self._install(case.broken_documents())
        self._changed_at = time.time()

    def settle(self, cases: Sequence[Case], stage: str, seconds: float) -> None:
        """Wait until new controls work, and the last change is `seconds` old."""
        names = sorted({case.application.name for case in cases})
        self._start_healthy([Application(name, f"{self._prefix}-{stage}-{name}") for name in names])
        time.sleep(max(0, self._changed_at + seconds - time.time()))

    def ask(self, cases: Sequence[Case]) -> list[Result]:
        harms = self._observer.harm([case.application for case in cases], self._changed_at)
        answers = {application: self._observer.ask(harm) for application, harm in harms.items()}
        lasting = self._observer.harm(list(harms), self._changed_at)
        return [Result(case, answers[case.application] if case.application in lasting else None) for case in cases]

    def fix(self, results: Sequence[Result]) -> list[Result]:
        """Apply the offered patches, with the commands that they ask for. Return the results that have one."""
        offers = [(result, result.answer.patch) for result in results if result.answer and result.answer.patch]
        for result, patch in offers:
            try:
                asyncio.run(self._apply(patch))
            except (ApiError, click.ClickException) as error:
                print(f"cannot fix {result.case}: {error}")
            for step in patch.next_steps:
                self._lab.run(*shlex.split(step)[1:])
        self._changed_at = time.time()
        return [result for result, _ in offers]

    def check_repairs(self, results: Sequence[Result]) -> bool:
        """Record which applications work again, and return whether all do."""
        harms = self._observer.harm([result.case.application for result in results], self._changed_at)
        for result in results:
            result.is_repaired = result.case.application not in harms
        return not harms

    def delete(self, namespace: str) -> None:
        if namespace in self._namespaces:
            self._namespaces.remove(namespace)
            self._client.delete("Namespace", namespace)

    async def _apply(self, patch: Patch) -> None:
        async with AsyncClient.connect(self._lab.topology.name, path=self._lab.config) as client:
            await apply_fix(client, patch)

    def _install(self, documents: list[Document]) -> None:
        namespace = documents[0]["metadata"]["name"]
        self._lab.apply(documents[0])
        self._namespaces.add(namespace)
        self.callback(self.delete, namespace)
        for document in sorted(documents[1:], key=lambda document: document["kind"] in WORKLOADS):
            self._lab.apply(document, namespace=namespace)

    def _start_healthy(self, applications: Sequence[Application]) -> None:
        for application in applications:
            self._install(application.documents())
        pending = list(applications)

        def work() -> bool:
            pending[:] = harms = self._observer.harm(pending, since=0)
            assert not harms, list(harms.values())
            return True

        eventually(work, "the unchanged applications work", START_TIMEOUT_S, POLL_S)

    def _change(self, case: Case) -> None:
        (kind, name), namespace, topology = case.target, case.application.namespace, self._lab.topology
        if kind == "Node" and case.changed is None:
            self.enter_context(faults.powered_off(topology, topology.host(name)))
        elif kind == "Node":
            self._client.patch(kind, name, case.changed, format="merge")
        elif case.changed is None:
            self._client.delete(kind, name, namespace)
        elif kind == "Secret":  # an apply does not remove keys that came from stringData
            self._client.patch(kind, name, case.changed | {"data": None}, namespace, format="merge")
        else:
            self._lab.apply(case.changed, namespace=namespace)

    def _follow_up(self, case: Case) -> None:
        """Replace the pods that use the changed object, and make the harmless edit."""
        (kind, name), namespace = case.target, case.application.namespace
        workloads = [document for document in case.application.documents() if document["kind"] in WORKLOADS]
        users = [workload for workload in workloads if f'"{name}"' in json.dumps(workload["spec"])] or workloads
        if not (kind in WITHOUT_RESTART or workloads[0]["kind"] == "CronJob"):
            for workload in users:
                if case.restart == "rollout":
                    annotations = {"kubectl.kubernetes.io/restartedAt": rfc3339(SystemClock().now())}
                    self._patch(workload, namespace, {"template": {"metadata": {"annotations": annotations}}})
                else:
                    labels = workload["spec"]["selector"]["matchLabels"]
                    for pod in self._client.list("Pod", namespace, labels=labels).items:
                        self._client.delete("Pod", pod["metadata"]["name"], namespace)
        if case.has_decoy:
            field = "successfulJobsHistoryLimit" if workloads[0]["kind"] == "CronJob" else "revisionHistoryLimit"
            self._patch(workloads[0], namespace, {field: 5})

    def _patch(self, workload: Document, namespace: str, spec: Document) -> None:
        self._client.patch(workload["kind"], workload["metadata"]["name"], {"spec": spec}, namespace, format="merge")
