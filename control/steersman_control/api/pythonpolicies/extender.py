"""Functions of PythonPolicies that keep pods off nodes, or score nodes (`steersman_control.scheduler.extender`)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from steersman.document import Document
from steersman_common.pythonpolicies import failure_message, filter_message
from steersman_control.api.context import ApiContext
from steersman_control.api.pythonpolicies.admission import PythonPolicies
from steersman_control.api.pythonpolicies.loaded import Function, LoadedPythonPolicy
from steersman_control.api.pythonpolicies.process import LoadError, PolicyError
from steersman_control.scheduler.extender import Opinion
from steersman_control.scheduler.pod import PodInfo


class PolicyExtender:
    """Calls filter and score functions. A failing filter refuses every node for that pod. A failing score is skipped."""

    def __init__(self, context: ApiContext, policies: PythonPolicies) -> None:
        self._context = context
        self._policies = policies

    async def changed(self) -> None:
        """Wait for the next change of the policies."""
        await self._policies.changed.wait()

    async def opinions(self, pods: Sequence[PodInfo]) -> Mapping[str, Opinion]:
        """Run the policies' filter and score functions. See `Extender.opinions`."""
        while True:
            policies = self._policies.present()
            opinions = await self._ask(policies, pods)
            if self._policies.present() == policies:  # otherwise a pod would wait for a repair that has been made
                return opinions

    async def _ask(self, policies: list[LoadedPythonPolicy], pods: Sequence[PodInfo]) -> Mapping[str, Opinion]:
        functions = [
            (policy, function) for policy in policies for function in policy.of_role("node_filter", "node_score")
        ]
        if not functions:
            return {}
        pod_documents = [
            (pod.uid, document) for pod in pods if (document := self._context.find("Pod", pod.namespace, pod.name))
        ]
        nodes = self._context.objects("Node", "")
        names = [node["metadata"]["name"] for node in nodes]
        refused: dict[str, dict[str, str]] = {uid: {} for uid, _ in pod_documents}
        scores: dict[str, dict[str, float]] = {uid: {} for uid, _ in pod_documents}
        documents = [document for _, document in pod_documents]
        for policy, function in functions:
            if function["role"] == "node_filter":
                results = await _filter(policy, function, documents, nodes)
            else:
                try:
                    results = await policy.ask(function, pods=documents, nodes=nodes)
                except PolicyError:
                    continue
            for (uid, _), row in zip(pod_documents, results, strict=True):
                for name, result in zip(names, row, strict=True):
                    if function["role"] == "node_score":
                        scores[uid][name] = scores[uid].get(name, 0.0) + result
                    elif result and name not in refused[uid]:
                        refused[uid][name] = result
        return {uid: Opinion(refused[uid], scores[uid]) for uid, _ in pod_documents}


async def _filter(
    policy: LoadedPythonPolicy, function: Function, pods: list[Document], nodes: list[Document]
) -> list[list[Any]]:
    """Return the reason against each node, for each pod.

    A batch can fail because of one pod, or because it is too large for the time limit. Each pod is then asked alone.
    """
    try:
        rows = await policy.ask(function, pods=pods, nodes=nodes)
    except PolicyError as error:
        if len(pods) == 1 or isinstance(error, LoadError):
            return [[failure_message(policy.name, function["name"], error)] * len(nodes) for _ in pods]
    else:
        return [[reason and filter_message(policy.name, reason) for reason in row] for row in rows]
    rows = []
    for pod in pods:
        if policy.is_retired:  # the result will be discarded
            rows.append([None] * len(nodes))
        else:
            rows += await _filter(policy, function, [pod], nodes)
    return rows
