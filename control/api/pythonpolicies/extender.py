"""Functions of PythonPolicies that keep pods off nodes, or score nodes (`control.scheduler.extender`)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from control.api.context import ApiContext
from control.api.pythonpolicies.admission import PythonPolicies
from control.api.pythonpolicies.process import PolicyError
from control.scheduler.extender import Opinion
from control.scheduler.pod import PodInfo


class PolicyExtender:
    """Calls filter and score functions. A function that fails is skipped; the others' results still apply."""

    def __init__(self, context: ApiContext, policies: PythonPolicies) -> None:
        self._context = context
        self._policies = policies

    async def opinions(self, pods: Sequence[PodInfo]) -> Mapping[str, Opinion]:
        """Run the policies' filter and score functions. See `Extender.opinions`."""
        functions = [
            (policy, function)
            for policy in self._policies.present()
            for function in policy.of_role("node_filter", "node_score")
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
        for policy, function in functions:
            try:
                results = await policy.ask(function, pods=[document for _, document in pod_documents], nodes=nodes)
            except PolicyError:
                continue
            for (uid, _), row in zip(pod_documents, results, strict=True):
                for name, result in zip(names, row, strict=True):
                    if function["role"] == "node_score":
                        scores[uid][name] = scores[uid].get(name, 0.0) + result
                    elif result and name not in refused[uid]:
                        refused[uid][name] = result
        return {uid: Opinion(refused[uid], scores[uid]) for uid, _ in pod_documents}
