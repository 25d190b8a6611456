"""The base class of the models of whole API objects."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, ClassVar, Self

from steersman.models._fields import field
from steersman.models._model import Model
from steersman.models._schema import columns, object_schema
from steersman.models.meta_v1 import Condition, ObjectMeta


class Resource(Model):
    """A whole API object. Subclass it to declare a custom resource.

        class Widget(Resource, api_version="example.com/v1"):
            spec: WidgetSpec
            status: WidgetStatus = field()

    The class also takes `kind` (by default its name), `plural`, `namespaced` and `short_names`.
    """

    API_VERSION: ClassVar[str]
    KIND: ClassVar[str]
    PLURAL: ClassVar[str]
    NAMESPACED: ClassVar[bool]
    SHORT_NAMES: ClassVar[tuple[str, ...]]

    metadata: ObjectMeta = field()

    def __init_subclass__(
        cls,
        api_version: str = "",
        kind: str = "",
        plural: str = "",
        namespaced: bool = True,
        short_names: Sequence[str] = (),
    ) -> None:
        super().__init_subclass__()
        if api_version:
            cls.API_VERSION, cls.KIND, cls.NAMESPACED = api_version, kind or cls.__name__, namespaced
            cls.PLURAL = plural or _plural(cls.KIND.lower())
            cls.SHORT_NAMES = (short_names,) if isinstance(short_names, str) else tuple(short_names)
        elif kind or plural or short_names or not namespaced or not hasattr(cls, "KIND"):
            raise TypeError(f'declare the API version: class {cls.__name__}(Resource, api_version="example.com/v1")')

    def __init__(self, /, **values: Any) -> None:
        super().__init__(**values)
        self._source = {"apiVersion": self.API_VERSION, "kind": self.KIND} | self._source

    def _unknown_field(self, name: str) -> str:
        if name in ObjectMeta._fields:
            return f"{type(self).__name__} has no field {name}; did you mean metadata=ObjectMeta({name}=...)?"
        return super()._unknown_field(name)

    @property
    def name(self) -> str:
        """The object's `metadata.name`."""
        return self.metadata.name

    @property
    def namespace(self) -> str:
        """The object's `metadata.namespace`, which is empty for cluster-scoped kinds."""
        return self.metadata.namespace

    @property
    def uid(self) -> str:
        """The object's `metadata.uid`."""
        return self.metadata.uid

    @property
    def key(self) -> str:
        """The object's key within its kind: "namespace/name", or "name" for cluster-scoped kinds."""
        return f"{self.namespace}/{self.name}" if self.namespace else self.name

    @property
    def deleting(self) -> bool:
        """Whether the object is terminating."""
        return self.metadata.deletion_timestamp is not None

    @classmethod
    def from_dict(cls, document: dict[str, Any]) -> Self:
        """Create a model from a copy of a document. Raises ValueError if the document is of another kind or version."""
        document = {"apiVersion": cls.API_VERSION, "kind": cls.KIND, **document}
        if (document["apiVersion"], document["kind"]) != (cls.API_VERSION, cls.KIND):
            raise ValueError(f"expected {cls.API_VERSION} {cls.KIND}, not {document['apiVersion']} {document['kind']}")
        return super().from_dict(document)

    @classmethod
    def crd(cls) -> dict[str, Any]:
        """Return the CustomResourceDefinition of this class. Raises TypeError if a field's type has no schema."""
        group, _, version = cls.API_VERSION.rpartition("/")
        schema = object_schema(cls)
        schema["properties"] |= {
            "apiVersion": {"type": "string"},
            "kind": {"type": "string"},
            "metadata": {"type": "object"},
        }
        served: dict[str, Any] = {
            "name": version,
            "served": True,
            "storage": True,
            "schema": {"openAPIV3Schema": schema},
        }
        if "status" in cls._fields:
            served["subresources"] = {"status": {}}
            if has_custom_status(cls):  # a controller reports its failures in the conditions
                conditions = {"type": "array", "items": object_schema(Condition)}
                schema["properties"]["status"].get("properties", {}).setdefault("conditions", conditions)
            if "status" in schema.get("required", ()):  # the cluster drops the status of a new object
                schema["required"].remove("status")
        if printed := list(columns(cls)):
            age = {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}
            served["additionalPrinterColumns"] = [*printed, age]
        names: dict[str, Any] = {"kind": cls.KIND, "plural": cls.PLURAL}
        if cls.SHORT_NAMES:
            names["shortNames"] = list(cls.SHORT_NAMES)
        scope = "Namespaced" if cls.NAMESPACED else "Cluster"
        return {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{cls.PLURAL}.{group}"},
            "spec": {"group": group, "names": names, "scope": scope, "versions": [served]},
        }


def has_custom_status(kind: type[Resource]) -> bool:
    """Return whether a class has a status that the user has declared."""
    return "status" in kind._fields and not kind._fields["status"].owner.__module__.startswith("steersman.models.")


def _plural(noun: str) -> str:
    return f"{noun}es" if noun.endswith(("s", "x", "z", "ch", "sh")) else re.sub(r"(?<=[^aeiou])y$", "ie", noun) + "s"
