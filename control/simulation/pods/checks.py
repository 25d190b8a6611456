"""A host that starts a pod only when the ConfigMaps, Secrets and claims that it needs exist, as a kubelet does."""

from __future__ import annotations

from typing import Final

from control.api.context import ApiContext
from control.simulation.pods.host import Host
from steersman.types.core import Container, Namespace, Pod
from steersman_common.kubelet.state import Waiting
from steersman_common.newdefaults import is_on
from steersman_common.pods import podfeatures
from steersman_common.pods.references import Reference, environment_references, pod_references

CHECKED_KINDS: Final = ("ConfigMap", "Secret", "PersistentVolumeClaim")


class CheckingHost(Host):
    """Looks up a pod's references in the store, and describes missing ones in the kubelet's words."""

    def __init__(self, context: ApiContext) -> None:
        super().__init__(context.clock)
        self._context = context

    def unsupported(self, pod: Pod) -> str:
        document = self._context.find("Pod", pod.namespace, pod.name)
        if document is None or not (features := podfeatures.missing(document["spec"])):
            return ""
        system = Namespace.from_dict(self._context.find("Namespace", "", "kube-system") or {})
        return podfeatures.why_waiting(features, has_default=is_on(system, podfeatures.WAIT))

    def mount_problem(self, pod: Pod) -> str:
        for volume in pod.spec.volumes:
            for reference in pod_references({"volumes": [volume.to_dict()]}, pod.name):
                if problem := self._problem(pod.namespace, reference):
                    return f'MountVolume.SetUp failed for volume "{volume.name}" : {problem}'
        return ""

    def start_problem(self, pod: Pod, container: Container) -> Waiting | None:
        for reference in environment_references(container.to_dict()):
            if problem := self._problem(pod.namespace, reference):
                return Waiting("CreateContainerConfigError", problem)
        return None

    def _problem(self, namespace: str, reference: Reference) -> str:
        kind, name, key = reference.kind, reference.name, reference.key
        if reference.optional or kind not in CHECKED_KINDS:
            return ""
        document = self._context.find(kind, namespace, name)
        if document is None:
            return f'{kind.lower()} "{name}" not found'
        if kind == "PersistentVolumeClaim" and not document["spec"].get("volumeName"):
            return f"PVC {namespace}/{name} is not bound"
        if not key or key in document.get("data", ()):
            return ""
        if reference.in_environment:
            return f"couldn't find key {key} in {kind} {namespace}/{name}"
        if key in document.get("binaryData", ()):
            return ""
        return f"{kind.lower()} references non-existent config key: {key}"
