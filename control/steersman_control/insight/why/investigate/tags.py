"""Suspects a tag that was pointed to another image. No object changes then, but new containers run the new image.

The pods' statuses say which image each run had. A tag is suspected only if the workload's last run of an earlier image
went well, and no run of the current image has lasted. Pointing it back affects every workload that uses the tag.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from steersman.answers import Finding
from steersman.types import Pod
from steersman.types.core import ContainerStatus
from steersman.types.meta import PartialObject
from steersman_common.images import namespaces
from steersman_common.images.reference import ImageNameError, Reference, short_digest
from steersman_control.insight.why.clues import graph, pastpods, timeline
from steersman_control.insight.why.cluster.view import Tag, View
from steersman_control.insight.why.fixes import Remedy, advise
from steersman_control.insight.why.investigate import runs
from steersman_control.insight.why.observe.pods import pods


class Rebuild(NamedTuple):
    """A tag's change, and the digest of the earlier image with which the workload ran."""

    name: Reference
    tag: Tag
    digest: str

    def finding(self) -> Finding:
        image = self.tag.image
        transition = f"{short_digest(self.digest)} -> {short_digest(image.digest)}"
        text = f"{image.by or 'an unknown client'} changed the image of tag {self.name.familiar}: {transition}"
        return Finding(text=text, time=image.history[0].replaced)

    def advice(self) -> Remedy:
        text = "if the new image is at fault, "
        if self.digest not in self.tag.kept:
            return f"{text}build or load the earlier version again. The registry no longer keeps it"
        text += "point the tag back. That affects every workload that uses the tag"
        arguments = self.name.familiar, short_digest(self.digest)
        return advise(text, "steer image rollback {} --to {}", *arguments, namespace=self.tag.image.namespace)


class _Run(NamedTuple):
    """A container's status in one version of a pod."""

    revision: int
    pod: Pod
    status: ContainerStatus

    @property
    def digest(self) -> str:
        return self.status.image_id.rpartition("@")[2]


def suspect(view: View, pod: Pod, container_name: str) -> Rebuild | None:
    """Return the change of the tag that a failing container uses, if it may have caused the failure."""
    containers = (*pod.spec.containers, *pod.spec.init_containers)
    container = next((entry for entry in containers if entry.name == container_name), containers[0])
    try:
        name = namespaces.parse_for_pod(container.image)
    except ImageNameError:
        return None
    tag = None if name.digest else view.find_tag(pod.namespace, name)
    if tag is None or not tag.image.history:
        return None
    history = sorted(_runs(view, pod, container.name), key=lambda run: run.revision)
    current = [run for run in history if run.digest == tag.image.digest]
    if not any(run.pod.uid == pod.uid for run in current) or any(_has_lasted(view, run) for run in current):
        return None
    replaced = {entry.digest for entry in tag.image.history} - {tag.image.digest}
    earlier = [run for run in history if run.digest in replaced and not run.pod.deleting]
    return Rebuild(name, tag, earlier[-1].digest) if earlier and _went_well(view, earlier) else None


def _went_well(view: View, versions: Sequence[_Run]) -> bool:
    """Whether the last of some runs went well. One that stopped working must have lasted for a while before."""
    last = versions[-1]
    if last.pod.status.phase == "Succeeded" or runs.runs_well(view, last.pod):
        return True
    same = (run for run in versions if run.pod.uid == last.pod.uid)
    return any(run.status.restart_count == last.status.restart_count and _has_lasted(view, run) for run in same)


def _has_lasted(view: View, run: _Run) -> bool:
    return run.pod.ready and runs.run_seconds(view, run.pod, run.status) >= timeline.WORKED_S


def _runs(view: View, failing: Pod, container_name: str) -> Iterator[_Run]:
    """Yield a container's statuses in the retained versions of its workload's pods, including deleted pods."""
    workload, _ = graph.template_of(view, graph.key(view, "Pod", failing.namespace, failing.name))
    document = graph.last_state(view, workload)
    related = [failing]
    if document:
        related += pods.members(view, document)[: pastpods.MAX_PODS]
        related += (past.pod for past in pastpods.of_workload(view, PartialObject.from_dict(document)))
    for name in dict.fromkeys(pod.name for pod in related):
        for write in timeline.newest(view.writes(*graph.key(view, "Pod", failing.namespace, name))):
            if write.deleted:
                continue
            pod = Pod.decode(write.kv.value)
            for status in (*pod.status.container_statuses, *pod.status.init_container_statuses):
                if status.name == container_name:
                    yield _Run(write.kv.mod_revision, pod, status)
