"""The validated settings of a controller, and the names that follow from them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from steersman.models import Resource
from steersman.selectors import Selector

Kind = type[Resource]


@dataclass(frozen=True)
class Settings:
    """The arguments of `controller`."""

    name: str
    kind: Kind
    owns: tuple[Kind, ...]
    reads: tuple[Kind, ...]
    namespace: str
    selector: Selector
    resync_s: float
    workers: int
    permissions: Mapping[Kind | tuple[Kind, str], Sequence[str]]

    def __post_init__(self) -> None:
        if not isinstance(self.name, str) or not re.fullmatch("[a-z]([-a-z0-9]{0,48}[a-z0-9])?", self.name):
            raise ValueError(f"invalid controller name {self.name!r}: use up to 50 lower-case letters, digits and '-'")
        for verbs in self.permissions.values():
            if isinstance(verbs, str) or not verbs:
                raise TypeError(f'`permissions` takes a list of verbs for each kind, such as ["patch"], not {verbs!r}')
        for kind in self.permitted_kinds:
            if not (isinstance(kind, type) and issubclass(kind, Resource)):
                raise TypeError(f"{kind!r} is not a model: use a class of steersman.models, or a subclass of Resource")
        for kind in self.owns:
            if self.kind.NAMESPACED and not kind.NAMESPACED:
                raise ValueError(f"the namespaced kind {self.kind.KIND} cannot own the cluster-scoped kind {kind.KIND}")
        if self.namespace and not self.kind.NAMESPACED:
            raise ValueError(f"{self.kind.KIND} is cluster-scoped: remove the argument `namespace`")
        if self.resync_s < 1 or self.workers < 1:
            raise ValueError("`resync` and `workers` must be at least 1")

    @property
    def kinds(self) -> tuple[Kind, ...]:
        """All kinds that the controller watches."""
        return tuple(dict.fromkeys((self.kind, *self.owns, *self.reads)))

    @property
    def permitted_kinds(self) -> tuple[Kind, ...]:
        """All kinds in the controller's roles."""
        extra = (target[0] if isinstance(target, tuple) else target for target in self.permissions)
        return tuple(dict.fromkeys((*self.kinds, *extra)))

    def may_patch(self, kind: Kind) -> bool:
        verbs = {*self.permissions.get(kind, ()), *self.permissions.get((kind, "status"), ())}
        return kind in (self.kind, *self.owns) or bool(verbs & {"patch", "*"})

    def may_delete(self, kind: Kind) -> bool:
        return kind in self.owns or bool({*self.permissions.get(kind, ())} & {"delete", "*"})

    @property
    def finalizer(self) -> str:
        return f"controller.steersman.io/{self.name}"

    @property
    def object_name(self) -> str:
        """The name of the controller's Lease, ServiceAccount and Deployment."""
        return f"{self.name}-controller"

    @property
    def lease_namespace(self) -> str:
        """The Lease's namespace. It is fixed, so that a process on a laptop competes with the replicas in pods."""
        return self.namespace or "kube-system"
