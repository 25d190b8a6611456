"""Type-checks a ValidatingAdmissionPolicy against the kinds that it matches.

Each expression is compiled with the field types from the kind's schema, which finds mistakes such as
`object.spec.replicas > '1'`. Type errors only become warnings in the policy's status, because an expression may be
meant for another kind. Rules with wildcards are skipped. Source: KEP-3488.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from steersman_control import cel
from steersman_control.cel import types
from steersman_control.registry.fielderrors import ErrorList, StricterCause
from steersman_control.registry.policies.compiled import compile_policy
from steersman_control.registry.resources import Resource
from steersman_control.registry.schemas import Schema

KINDS_MAX: Final = 10  # kinds that are checked per policy

_SCALARS: Final = {
    "string": types.STRING,
    "integer": types.INT,
    "number": types.DOUBLE,
    "boolean": types.BOOL,
    "bytes": types.BYTES,
    "time": types.TIMESTAMP,
    "microtime": types.TIMESTAMP,
    "quantity": types.DYN,  # a number or a string, and `quantity()` takes the latter
}


def type_of(schema: Schema, cache: dict[str, types.Type] | None = None) -> types.Type:
    """Return a schema's CEL type. `cache` holds the types by definition. A recursive reference has the type dyn."""
    cache = {} if cache is None else cache
    if schema.open:
        return types.DYN
    if not schema.definition:
        return _type_of(schema, cache)
    if schema.definition not in cache:
        cache[schema.definition] = types.DYN
        cache[schema.definition] = _type_of(schema, cache)
    return cache[schema.definition]


def _type_of(schema: Schema, cache: dict[str, types.Type]) -> types.Type:
    match schema.type:
        case "object":
            fields = {
                escaped: type_of(field.schema, cache)
                for key, field in schema.fields.items()
                if (escaped := cel.escaped(key)) is not None
            }
            return types.Type("object", name=schema.name, fields=fields)
        case "map" if schema.item is not None:
            return types.map_of(types.STRING, type_of(schema.item, cache))
        case "array" if schema.item is not None:
            return types.list_of(type_of(schema.item, cache))
    return _SCALARS.get(schema.type, types.DYN)


def matched_resources(spec: Mapping[str, Any], served: Iterable[Resource]) -> Iterator[Resource]:
    """Yield the served resources that a policy's rules name, up to KINDS_MAX."""
    by_name = {(resource.group, resource.version, resource.plural): resource for resource in served}
    seen: set[str] = set()
    for rule in (spec.get("matchConstraints") or {}).get("resourceRules") or ():
        for group in rule.get("apiGroups") or ():
            for version in rule.get("apiVersions") or ():
                for plural in rule.get("resources") or ():
                    resource = by_name.get((group, version, plural))
                    if resource is not None and resource.prefix not in seen and len(seen) < KINDS_MAX:
                        seen.add(resource.prefix)
                        yield resource


def warnings(spec: Mapping[str, Any], served: Iterable[Resource]) -> list[dict[str, str]]:
    """Return a policy's type errors as Kubernetes' ExpressionWarnings."""
    messages: dict[str, list[str]] = {}
    for resource in matched_resources(spec, served):
        errors = ErrorList()
        compile_policy(spec, errors, type_of(resource.schema))
        for cause in errors.causes:
            if cause.field.startswith("spec.validations") and not isinstance(cause, StricterCause):
                kind = f"{resource.api_version}, Kind={resource.kind}"
                messages.setdefault(cause.field, []).append(f"{kind}: {cause.message}")
    return [{"fieldRef": field, "warning": "\n".join(lines)} for field, lines in messages.items()]
