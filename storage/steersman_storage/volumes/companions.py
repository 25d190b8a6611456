"""Finds the pods that use claims, and the claims that they use together. Such claims must be on one node.

The pods of a stopped application do not exist, and a StatefulSet creates its second pod only when the first is ready.
So the templates of workloads count too. Claims are named "namespace/name".
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Pod
from steersman_common.backups.savedobjects import controller_of, is_finished_job
from steersman_common.notfound import ignoring
from steersman_common.pods.references import claim_names

WORKLOADS: Final = ("apps/v1/StatefulSet", "apps/v1/Deployment", "batch/v1/CronJob", "batch/v1/Job")


@dataclass(frozen=True, slots=True)
class ClaimUsers:
    """The pods and workloads that may use claims.

    Attributes:
        workloads: of the kinds in WORKLOADS.
        saved_pods: the pods in a backup. They stand in for the pods of unknown controllers.
        unreadable: the kinds that the user may not list.
    """

    pods: Sequence[Document] = ()
    workloads: Sequence[Document] = ()
    saved_pods: Sequence[Document] = ()
    unreadable: Sequence[str] = ()

    def of(self, keys: set[str]) -> list[Document]:
        """Return the pods that will need these claims first.

        Existing pods are preferred to templates, because admission may have changed them. They are not during a
        rollout, or if the template names a node, which an existing pod does not show.
        """
        pods = [pod for pod in self.pods if not is_finished(pod)]
        decisive = [each for each in self.workloads if _is_rolling_out(each) or _template(each)["spec"].get("nodeName")]
        sources = (
            _template_pods(decisive, keys),
            [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]],
            _template_pods(self.workloads, keys),
            pods,
            [pod for pod in self.saved_pods if not is_finished(pod)],
        )
        users: list[Document] = []
        unused = set(keys)
        for source in sources:
            matches = [pod for pod in source if unused and claims_of(pod) & unused]
            users += matches
            unused -= {key for pod in matches for key in claims_of(pod)}
        return users

    def all_of(self, keys: set[str]) -> list[Document]:
        """Like `of`, but with a pod of every other workload that shares the claims, such as a nightly dump."""
        users = self.of(keys)
        for pod in _template_pods(self.workloads, keys):
            if claims_of(pod) & keys and not any(_is_made_from(user, pod) for user in users):
                users.append(pod)
        return users

    def groups(self, keys: set[str]) -> list[set[str]]:
        """Split claims into the groups that share a pod, also through other claims."""
        pods = [pod for pod in (*self.pods, *self.saved_pods) if not is_finished(pod)]
        return linked(keys, map(claims_of, (*pods, *_template_pods(self.workloads, keys))))

    def is_wanted(self, pod: Document, beside: Sequence[Document]) -> bool:
        """Whether a pod from `of` wants to run. A stopped StatefulSet's pods do if one of them is in `beside`."""
        if "uid" in pod["metadata"]:
            return bool(controller_of(pod)) or not pod["spec"].get("nodeName")
        owner = controller_of(pod)
        workload = next(each for each in self.workloads if each["metadata"]["uid"] == owner["uid"])
        replicas = workload["spec"].get("replicas", 0)
        if owner["kind"] != "StatefulSet":
            return bool(replicas)
        if not replicas:
            return any(controller_of(other).get("uid") == owner["uid"] for other in beside)
        first = workload["spec"].get("ordinals", {}).get("start", 0)
        names = {f"{owner['name']}-{ordinal}" for ordinal in range(first, first + replicas)}
        return pod["metadata"]["name"] in names or not workload["spec"].get("volumeClaimTemplates")


async def read_users(client: AsyncClient, namespaces: Iterable[str]) -> ClaimUsers:
    """Read the pods and workloads of some namespaces, as far as the user may. Raises ApiError."""
    pods: list[Document] = []
    workloads: list[Document] = []
    unreadable = set()
    for namespace in sorted(namespaces):
        for kind in ("v1/Pod", *WORKLOADS):
            documents = None
            with ignoring("Forbidden"):
                documents = (await client.list(kind, namespace)).items
            if documents is None:
                unreadable.add(kind.rpartition("/")[2])
            else:
                (pods if kind == "v1/Pod" else workloads).extend(documents)
    return ClaimUsers(pods, workloads, unreadable=sorted(unreadable))


async def used_together(client: AsyncClient, namespace: str, claim: str, claims: Iterable[str]) -> set[str]:
    """Return the name of a claim, and those of `claims` that are in its group. Raises ApiError."""
    users = await read_users(client, [namespace])
    groups = users.groups({f"{namespace}/{name}" for name in (claim, *claims)})
    group = next(group for group in groups if f"{namespace}/{claim}" in group)
    return {key.partition("/")[2] for key in group}


def linked(keys: Iterable[str], links: Iterable[set[str]]) -> list[set[str]]:
    """Split claims into groups, so that the claims of each link are in one group."""
    groups = [{key} for key in sorted(keys)]
    for link in links:
        touched = [group for group in groups if group & link]
        for other in touched[1:]:
            groups.remove(other)
            touched[0] |= other
    return groups


def is_finished(pod: Document) -> bool:
    return pod.get("status", {}).get("phase") in ("Succeeded", "Failed")


def claims_of(pod: Document) -> set[str]:
    """Return a pod's claims as "namespace/name"."""
    return {f"{pod['metadata']['namespace']}/{name}" for name in claim_names(Pod.from_dict(pod))}


def _is_rolling_out(workload: Document) -> bool:
    status = workload.get("status", {})
    return bool(status.get("updatedReplicas", 0) < status.get("replicas", 0))


def _is_made_from(pod: Document, template_pod: Document) -> bool:
    """Whether a pod stands for a workload. A Deployment's or CronJob's pod does not name it as its owner."""
    if "uid" not in pod["metadata"]:
        return pod == template_pod
    if not claims_of(template_pod) <= claims_of(pod):
        return False
    if labels := template_pod["metadata"]["labels"]:
        return bool(labels.items() <= pod["metadata"].get("labels", {}).items())
    return controller_of(pod).get("kind") == "Job"  # other workloads must have labels


def _template(workload: Document) -> Document:
    template: Document = workload["spec"].get("jobTemplate", workload)["spec"]["template"]
    return template


def _template_pods(workloads: Iterable[Document], keys: Iterable[str]) -> Iterator[Document]:
    """Yield a pod of each workload. A StatefulSet has one for each ordinal that one of the claims belongs to."""
    for workload in workloads:
        if workload["kind"] == "Job" and (is_finished_job(workload) or controller_of(workload)):
            continue
        metadata, spec = workload["metadata"], workload["spec"]
        prefixes = {claim["metadata"]["name"] for claim in spec.get("volumeClaimTemplates", ())}
        ordinals = set()
        for prefix in prefixes:
            pattern = re.compile(re.escape(f"{metadata['namespace']}/{prefix}-{metadata['name']}-") + r"(\d+)")
            ordinals |= {match[1] for key in keys if (match := pattern.fullmatch(key))}
        for name in [f"{metadata['name']}-{ordinal}" for ordinal in sorted(ordinals)] or [metadata["name"]]:
            yield _pod_of(workload, name, prefixes)


def _pod_of(workload: Document, name: str, claim_templates: set[str]) -> Document:
    template = _template(workload)
    volumes = [volume for volume in template["spec"].get("volumes", ()) if volume["name"] not in claim_templates]
    volumes += [
        {"name": prefix, "persistentVolumeClaim": {"claimName": f"{prefix}-{name}"}}
        for prefix in sorted(claim_templates)
    ]
    owner = {"apiVersion": workload["apiVersion"], "kind": workload["kind"], "controller": True}
    owner |= {key: workload["metadata"][key] for key in ("name", "uid")}
    metadata = {
        "name": name,
        "namespace": workload["metadata"]["namespace"],
        "labels": template.get("metadata", {}).get("labels", {}),
        "ownerReferences": [owner],
    }
    spec = {**template["spec"], "volumes": volumes}
    if node := spec.pop("nodeName", ""):
        term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
        required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
        spec["affinity"] = {"nodeAffinity": required}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
