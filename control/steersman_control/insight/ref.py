"""A reference to an object, as health results and the causes of `steer why` use it."""

from __future__ import annotations

from typing import NamedTuple

from steersman.types import KubeObject


class Ref(NamedTuple):
    """Refers to an object, which may not exist. A cluster-scoped object has no namespace.

    Only a third party's kind has a `group`, because it may have the name of another kind.
    """

    kind: str
    namespace: str
    name: str
    group: str = ""

    @classmethod
    def to(cls, api_version: str, kind: str, namespace: str, name: str) -> Ref:
        """Refer to an object whose kind may be a custom one."""
        group = api_version.rpartition("/")[0]
        is_kubernetes = "." not in group or group.endswith(".k8s.io")
        return cls(kind, namespace, name, "" if is_kubernetes else group)

    @classmethod
    def of(cls, obj: KubeObject) -> Ref:
        return cls.to(obj.API_VERSION, obj.KIND, obj.namespace, obj.name)

    @classmethod
    def node(cls, name: str) -> Ref:
        return cls("Node", "", name)

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"
