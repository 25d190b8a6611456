"""Typed views of the group node.k8s.io/v1."""

from __future__ import annotations

from typing import ClassVar

from steersman.types.meta import KubeObject


class RuntimeClass(KubeObject, frozen=True):
    """A container runtime configuration. `handler` is the runtime's name on the nodes."""

    API_VERSION: ClassVar[str] = "node.k8s.io/v1"
    KIND: ClassVar[str] = "RuntimeClass"
    PLURAL: ClassVar[str] = "runtimeclasses"
    NAMESPACED: ClassVar[bool] = False

    handler: str = ""
