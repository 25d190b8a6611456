"""Type-checks a ValidatingAdmissionPolicy against the kinds that it matches.

It is accepted all the same, since its expressions may be meant for other kinds. An expression is compiled with the
object's fields typed as the kind's schema has them (`object.spec.replicas > '1'` compares an integer with a string).
The warnings are written into the policy's status. Rules with wildcards name no kind and are left out. Source: KEP-3488.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from control import cel
from control.cel import types
from control.registry.fielderrors import ErrorList
from control.registry.policies.compiled import compile_policy
from control.registry.resources import Resource
from control.registry.schemas import Schema

KINDS_MAX: Final = 10  # of a policy that are looked at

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


def type_of(schema: Schema, known: dict[str, types.Type] | None = None) -> types.Type:
    """The CEL type of what a schema describes. `known`: of its definitions so far; a recursive reference has the type dyn."""
    known = {} if known is None else known
    if schema.open:
        return types.DYN
    if not schema.definition:
        return _type_of(schema, known)
    if schema.definition not in known:
        known[schema.definition] = types.DYN
        known[schema.definition] = _type_of(schema, known)
    return known[schema.definition]


def _type_of(schema: Schema, known: dict[str, types.Type]) -> types.Type:
    match schema.type:
        case "object":
            fields = {
                escaped: type_of(field.schema, known)
                for key, field in schema.fields.items()
                if (escaped := cel.escaped(key)) is not None
            }
            return types.Type("object", name=schema.name, fields=fields)
        case "map" if schema.item is not None:
            return types.map_of(types.STRING, type_of(schema.item, known))
        case "array" if schema.item is not None:
            return types.list_of(type_of(schema.item, known))
    return _SCALARS.get(schema.type, types.DYN)


def matched_resources(spec: Mapping[str, Any], served: Iterable[Resource]) -> Iterator[Resource]:
    """The served kinds that a policy's rules name."""
    known = {(one.group, one.version, one.plural): one for one in served}
    seen: set[str] = set()
    for rule in (spec.get("matchConstraints") or {}).get("resourceRules") or ():
        for group in rule.get("apiGroups") or ():
            for version in rule.get("apiVersions") or ():
                for plural in rule.get("resources") or ():
                    found = known.get((group, version, plural))
                    if found is not None and found.prefix not in seen and len(seen) < KINDS_MAX:
                        seen.add(found.prefix)
                        yield found


def warnings(spec: Mapping[str, Any], served: Iterable[Resource]) -> list[dict[str, str]]:
    """Kubernetes' ExpressionWarnings: the field of an expression, and why it can't work on a kind."""
    messages: dict[str, list[str]] = {}
    for resource in matched_resources(spec, served):
        errors = ErrorList()
        compile_policy(spec, errors, type_of(resource.schema))
        for cause in errors.causes:
            if cause.field.startswith("spec.validations"):
                kind = f"{resource.api_version}, Kind={resource.kind}"
                messages.setdefault(cause.field, []).append(f"{kind}: {cause.message}")
    return [{"fieldRef": field, "warning": "\n".join(lines)} for field, lines in messages.items()]
