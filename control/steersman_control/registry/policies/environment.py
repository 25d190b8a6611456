"""The variables and types that the expressions of admission policies and match conditions can use.

Objects have the type dyn, because a policy can match many kinds, so their fields are looked up at run time.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman_control.cel import authorizer
from steersman_control.cel.types import BOOL, DYN, INT, STRING, TIMESTAMP, Type, list_of, map_of


def _object(name: str, /, **fields: Type) -> Type:
    return Type("object", name=f"kubernetes.{name}", fields=fields)


_KIND: Final = _object("GroupVersionKind", group=STRING, version=STRING, kind=STRING)
_RESOURCE: Final = _object("GroupVersionResource", group=STRING, version=STRING, resource=STRING)
_REQUEST: Final = _object(
    "AdmissionRequest",
    kind=_KIND,
    resource=_RESOURCE,
    subResource=STRING,
    requestKind=_KIND,
    requestResource=_RESOURCE,
    requestSubResource=STRING,
    name=STRING,
    namespace=STRING,
    operation=STRING,
    userInfo=_object(
        "UserInfo", username=STRING, uid=STRING, groups=list_of(STRING), extra=map_of(STRING, list_of(STRING))
    ),
    dryRun=BOOL,
    options=DYN,
)
_NAMESPACE_CONDITION: Final = _object(
    "NamespaceCondition", type=STRING, status=STRING, lastTransitionTime=TIMESTAMP, message=STRING, reason=STRING
)
_NAMESPACE: Final = _object(
    "Namespace",
    metadata=_object(
        "NamespaceMetadata",
        name=STRING,
        generateName=STRING,
        namespace=STRING,
        labels=map_of(STRING, STRING),
        annotations=map_of(STRING, STRING),
        UID=STRING,  # Kubernetes declares this spelling, which no object has
        creationTimestamp=TIMESTAMP,
        deletionGracePeriodSeconds=INT,
        deletionTimestamp=TIMESTAMP,
        generation=INT,
        resourceVersion=STRING,
        finalizers=list_of(STRING),
    ),
    spec=_object("NamespaceSpec", finalizers=list_of(STRING)),
    status=_object("NamespaceStatus", conditions=list_of(_NAMESPACE_CONDITION), phase=STRING),
)
# What a stored expression can use. Earlier releases declared these variables for every expression.
STORED_VARIABLES: Final[Mapping[str, Type]] = {
    "object": DYN,
    "oldObject": DYN,
    "request": _REQUEST,
    "authorizer": authorizer.TYPE,
    "params": DYN,
    "namespaceObject": DYN,
}

# The types that a mutation's expression can construct, and its result type for each patchType.
_OBJECT: Final = Type("object", name="Object")
_OPERATION: Final = Type(
    "object", name="JSONPatch", fields={"op": STRING, "path": STRING, "from": STRING, "value": DYN}
)
CONSTRUCTIBLE_TYPES: Final = {"Object": _OBJECT, "JSONPatch": _OPERATION}
PATCH_TYPES: Final = {"ApplyConfiguration": _OBJECT, "JSONPatch": list_of(_OPERATION)}

_KEPT_BY_VARIABLES: Final = ("bool", "bytes", "double", "duration", "int", "null", "string", "timestamp", "uint")


def new_variables(*, has_params: bool, has_authorizer: bool = True) -> dict[str, Type]:
    """Return what a new expression can use."""
    variables = {**STORED_VARIABLES, "namespaceObject": _NAMESPACE}
    if not has_params:
        del variables["params"]
    if not has_authorizer:
        del variables["authorizer"]
    return variables


def variable_type(result: Type) -> Type:
    """Return the type of one of a policy's `variables`, given the type of its expression."""
    if result.kind in ("list", "map"):
        return Type(result.kind, tuple(map(variable_type, result.args)))
    return result if result.kind in _KEPT_BY_VARIABLES else DYN
