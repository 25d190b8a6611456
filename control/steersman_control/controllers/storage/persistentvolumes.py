"""The PersistentVolume controller, which runs `binding` for claims and `reclaiming` for volumes.

Finalizers protect a bound volume, and a claim that a pod uses. The API adds them on creation, and this controller adds
them again if an update removes them. Source: Kubernetes' persistent volume and protection controllers.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from typing import Final

from steersman._reconciliation.intents import (
    Failure,
    Plan,
    Result,
)
from steersman.types import Namespace, Node, core
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.notfound import or_none
from steersman_common.pods.references import claim_names
from steersman_common.volumes import failover
from steersman_common.volumes.local import (
    COPY_OF,
    FINALIZER,
    IMAGE,
    JOURNAL,
    LAYOUT,
    SELECTED_NODE,
    is_local,
    journal_name,
    node_of,
)
from steersman_common.volumes.trash import NAMESPACE_UID, SETTINGS_NAMESPACE, TrashedVolume, period_of
from steersman_common.wellknown import BETA_DEFAULT_CLASS_ANNOTATION, DEFAULT_CLASS_ANNOTATION, VOLUME_FINALIZER
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed
from steersman_control.controllers.storage.binding import is_bound_to, reconcile_claim
from steersman_control.controllers.storage.reclaiming import reconcile_volume
from steersman_control.controllers.storage.trash import Disposal, namespace_uid_of
from steersman_control.controllers.storage.volumeview import View
from steersman_control.scheduler.pod import claims_of
from steersman_control.scheduler.volumes import class_of, waits
from steersman_control.views.kinds import Pod

NAME: Final = "persistentvolume-binder"
DEFAULT_CLASS_ANNOTATIONS: Final = (
    DEFAULT_CLASS_ANNOTATION,
    BETA_DEFAULT_CLASS_ANNOTATION,
)

Key = tuple[str, str]  # (namespace, name) for a claim, or ("", name) for a volume


def reconcile(view: View, now: dt.datetime) -> Result:
    """Take the next step in binding, expanding or releasing a claim or a volume."""
    plan = Plan()
    if view.of_claim:
        assert view.claim is not None
        reconcile_claim(view, view.claim, now, plan)
    else:
        assert view.volume is not None
        reconcile_volume(view.volume, view, now, plan)
    return plan.result()


def _is_simulated(node: Node) -> bool:
    """Whether a node belongs to a test cluster."""
    return node.status.node_info.container_runtime_version.startswith("simulated://")


def _bound_volume(claim: PersistentVolumeClaim) -> tuple[str, ...]:
    """Index a bound claim by the name of its volume."""
    return (claim.spec.volume_name,) if claim.status.phase == "Bound" else ()


class PersistentVolumeController(Controller[Key, View]):
    """Reconciles a claim and its volume when either changes, and pending claims when any volume changes."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._is_simulation = context.is_simulation
        self._claims = context.cache(PersistentVolumeClaim, bound_volume=_bound_volume)
        self._volumes = context.cache(PersistentVolume)
        self._classes = context.cache(StorageClass)
        self._pods = context.cache(Pod)
        self._nodes = context.cache(Node)
        self._namespaces = context.cache(Namespace)
        self._trash = context.cache(TrashedVolume)
        self._pod_nodes: dict[Key, str] = {}  # by claim: the node of a pod that names it

    def watch(self, enqueue: Enqueue) -> None:
        def claim_and_volume(claim: PersistentVolumeClaim) -> Iterator[Key]:
            yield claim.namespace, claim.name
            if claim.spec.volume_name:
                yield "", claim.spec.volume_name
            elif claim.deleting:  # a volume may be reserved for it, as while a clone is copied
                for volume in self._volumes.list():
                    if is_bound_to(volume, claim):
                        yield "", volume.name

        def volume_and_claims(volume: PersistentVolume) -> Iterator[Key]:
            yield "", volume.name
            for claim in self._claims.list():
                if not claim.spec.volume_name or claim.spec.volume_name == volume.name:
                    yield claim.namespace, claim.name

        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            pod = new or old
            assert pod is not None
            for pod_claim in claims_of(pod):
                self._record_pod_node(
                    (pod.namespace, pod_claim.name), pod if new is not None and not pod.finished else None, enqueue
                )
            if new is None or new.finished:
                for claim in self._claims.list(pod.namespace):
                    if claim.deleting or (claim.spec.data_source and not claim.spec.volume_name):
                        enqueue((claim.namespace, claim.name), self._pods.change_revision)

        def node_changed(old: Node | None, new: Node | None) -> None:
            if (node := new or old) is not None and (new is None or old is None or old.ready != new.ready):
                for volume in self._volumes.list():
                    if node_of(volume) == node.name and volume.spec.claim_ref is not None:
                        enqueue(
                            (volume.spec.claim_ref.namespace, volume.spec.claim_ref.name), self._nodes.change_revision
                        )
            if (
                new is None
                or old is None
                or (old.ready, old.status.volumes_in_use) != (new.ready, new.status.volumes_in_use)
            ):
                for volume in self._volumes.list():
                    if volume.deleting and is_local(volume):
                        enqueue(("", volume.name), self._nodes.change_revision)
                    elif COPY_OF in volume.metadata.annotations and volume.spec.claim_ref is not None:
                        enqueue(
                            (volume.spec.claim_ref.namespace, volume.spec.claim_ref.name), self._nodes.change_revision
                        )

        def class_changed(_old: StorageClass | None, new: StorageClass | None) -> None:
            for volume in self._volumes.list():
                if new is not None and volume.spec.storage_class_name == new.name:
                    enqueue(("", volume.name), self._classes.change_revision)
            for claim in self._claims.list():
                if new is not None and class_of(claim) in ("", new.name):
                    enqueue((claim.namespace, claim.name), self._classes.change_revision)

        enqueue_changed(self._trash, enqueue)
        self._nodes.subscribe(node_changed)
        self._classes.subscribe(class_changed)
        enqueue_changed(self._claims, enqueue, claim_and_volume)
        enqueue_changed(self._volumes, enqueue, volume_and_claims)
        self._pods.subscribe(pod_changed)

    def _record_pod_node(self, claim: Key, pod: Pod | None, enqueue: Enqueue) -> None:
        """Record the node of a pod that uses a claim, or forget it if `pod` is None.

        This matters only for pods that bypass the scheduler. Other pods get a node after their claims are bound.
        """
        if pod is None:
            self._pod_nodes.pop(claim, None)
        elif pod.spec.node_name and self._pod_nodes.get(claim) != pod.spec.node_name:
            self._pod_nodes[claim] = pod.spec.node_name
            enqueue(claim, self._pods.change_revision)

    async def observe(self, key: Key, failure: Failure | None) -> View | None:  # noqa: ARG002
        namespace, name = key
        if not namespace:
            volume = self._volumes.get("", name)
            if volume is None:
                return None
            claim_ref = volume.spec.claim_ref
            claim = self._claims.get(claim_ref.namespace, claim_ref.name) if claim_ref is not None else None
            if claim_ref is not None and claim_ref.uid and (claim is None or claim.uid != claim_ref.uid):
                # Read from the API, because a stale cache could make the controller release a volume that is in use.
                claim = await or_none(self._client.get(PersistentVolumeClaim, claim_ref.name, claim_ref.namespace))
            return View(
                claim,
                volume,
                node=self._nodes.get("", node_of(volume)),
                storage_class=self._classes.get("", volume.spec.storage_class_name),
                of_claim=False,
                namespace_uid=await self._unrecorded_namespace(volume, claim),
                disposal=await self._disposal(volume),
                is_moving=self._is_moving(volume),
                awaits_failover_copy=self._awaits_failover_copy(volume),
            )
        claim = self._claims.get(namespace, name)
        if claim is None:
            return None
        if claim.spec.volume_name:
            volume = self._volumes.get("", claim.spec.volume_name)
            node = self._nodes.get("", node_of(volume)) if volume is not None else None
            return View(
                claim,
                volume,
                storage_class=self._classes.get("", class_of(claim)),
                node=node,
                used=await self._is_in_use(claim),
                default_class=self._default_class(),
                is_moving=self._volumes.get("", journal_name(claim.spec.volume_name)) is not None,
            )
        storage_class = self._classes.get("", class_of(claim))
        selected = claim.metadata.annotations.get(SELECTED_NODE, "")
        source = self._clone_source(claim)
        original = self._volumes.get("", source.spec.volume_name) if source and source.spec.volume_name else None
        provisioned = self._volumes.get("", f"pvc-{claim.uid}")
        if provisioned is not None and is_local(provisioned):
            selected = node_of(provisioned)
        elif original is not None:
            selected = self._copier(original)
        node = self._nodes.get("", selected) if selected else None
        return View(
            claim,
            None,
            tuple(volume for volume in self._volumes.list() if not self._has_lost_claim_ref(volume)),
            storage_class,
            waits=storage_class is not None and not selected and waits(claim, storage_class),
            node=node,
            used=await self._is_in_use(claim),
            placed=self._pod_nodes.get(key, ""),
            default_class=self._default_class(),
            source=source,
            original=original,
            source_user=self._user_of(source) if source and original and original.spec.host_path else None,
            has_agent=node is not None and not self._is_simulation and not _is_simulated(node),
        )

    def _awaits_failover_copy(self, volume: PersistentVolume) -> bool:
        """A node that is not Ready is not waited for. It keeps its copy as an orphan."""
        keeper, own = self._nodes.get("", failover.node_of(volume)), self._nodes.get("", node_of(volume))
        if keeper is None or not keeper.ready or failover.name_on_node(volume.name) not in keeper.status.volumes_in_use:
            return False
        return failover.may_discard(volume.to_dict(), is_node_ready=own is not None and own.ready)

    def _copier(self, original: PersistentVolume) -> str:
        """Return the node that clones a volume. Any node can read a shared directory, if the volume's node is gone."""
        own = node_of(original)
        if original.spec.host_path is None or not own:
            return own
        node = self._nodes.get("", own)
        if node is not None and (node.ready or original.metadata.annotations.get(LAYOUT) == IMAGE):
            return own
        return min((other.name for other in self._nodes.list() if other.ready), default=own)

    def _has_lost_claim_ref(self, volume: PersistentVolume) -> bool:
        """Return whether a volume only looks free, because a user has replaced it while it was bound."""
        return volume.spec.claim_ref is None and bool(self._claims.by_index("bound_volume", volume.name))

    def _is_moving(self, volume: PersistentVolume) -> bool:
        """Return whether a volume has the journal of a move, or is that journal."""
        journal = self._volumes.get("", journal_name(volume.name)) or volume
        return JOURNAL in journal.metadata.annotations

    async def _unrecorded_namespace(self, volume: PersistentVolume, claim: PersistentVolumeClaim | None) -> str:
        """Return the UID of the claim's namespace if the volume has yet to record it, or else ""."""
        if claim is None or not is_local(volume) or not is_bound_to(volume, claim):
            return ""
        namespace = self._namespaces.get("", claim.namespace)
        if namespace is not None and namespace.uid == volume.metadata.annotations.get(NAMESPACE_UID):
            return ""
        return await namespace_uid_of(self._client, claim)

    async def _disposal(self, volume: PersistentVolume) -> Disposal | None:
        """Return the input for `move_to_trash`, or None if the volume does not go to the trash."""
        if not volume.deleting or VOLUME_FINALIZER not in volume.metadata.finalizers:
            return None  # without that finalizer, the node may have begun to erase the data
        if FINALIZER not in volume.metadata.finalizers:
            return None  # a user has removed it, so the data stays on the node as an orphan
        storage_class = self._classes.get("", volume.spec.storage_class_name)
        if not (period_s := period_of(volume, storage_class, self._namespaces.get("", SETTINGS_NAMESPACE))):
            return None
        document = await self._client.get(PersistentVolume.PLURAL, volume.name)
        return Disposal(document, period_s, self._trash.get("", volume.name))

    def _clone_source(self, claim: PersistentVolumeClaim) -> PersistentVolumeClaim | None:
        """Return the claim that `dataSource` names, if any."""
        source = claim.spec.data_source
        if source is None or source.kind != claim.KIND:
            return None
        return self._claims.get(claim.namespace, source.name)

    def _user_of(self, claim: PersistentVolumeClaim) -> str | None:
        """Return the name of a scheduled, unfinished pod that has a claim."""
        pods = [pod for pod in self._pods.list(claim.namespace) if pod.spec.node_name and not pod.finished]
        return min((pod.name for pod in pods if any(used.name == claim.name for used in claims_of(pod))), default=None)

    def _default_class(self) -> str:
        """The newest class that is marked as the default; "" without any."""
        defaults = [
            candidate
            for candidate in self._classes.list()
            if "true" in map(candidate.metadata.annotations.get, DEFAULT_CLASS_ANNOTATIONS)
        ]
        newest = max((candidate.metadata.creation_timestamp for candidate in defaults), default="")
        return min(
            (candidate.name for candidate in defaults if candidate.metadata.creation_timestamp == newest), default=""
        )

    async def _is_in_use(self, claim: PersistentVolumeClaim) -> bool:
        """Return whether a scheduled, unfinished pod uses a terminating claim. Bypass the cache, to protect data."""
        if not claim.deleting:
            return False
        pods = await self._client.list(core.Pod, claim.namespace)
        return any(claim.name in claim_names(pod) for pod in pods if pod.spec.node_name and not pod.finished)
