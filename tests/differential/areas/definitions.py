"""A generated CustomResourceDefinition with two versions, and twelve requests for one of its objects."""

from __future__ import annotations

from random import Random

from tests.differential.engine.documents import Json, edited, removal, setting, walk
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.customschemas import CONSTRAINTS, RULES, random_schema, random_value

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
DEFINITION = f"{DEFINITIONS}/things.$ID.example.test"
TAKES_EFFECT_S = 3
OWNER = {"fieldManager": "manager-a"}
SCALE = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
COLUMN_TYPES = ("string", "string", "integer", "number", "boolean", "date")
COLUMN_PATHS = (
    ".spec.a",
    ".spec.b",
    ".spec.c[0]",
    ".spec.d.a",
    ".spec.c[*].a",
    '.spec.d[?(@.name=="a")].a',
    ".spec.*",
    ".spec..a",
)


def things(version: str) -> str:
    return f"/apis/$ID.example.test/{version}/namespaces/$NS/things"


def thing(version: str, spec: Json) -> Json:
    return {"apiVersion": f"$ID.example.test/{version}", "kind": "Thing", "metadata": {"name": "a"}, "spec": spec}


def definition_of(versions: list[Json]) -> Json:
    spec = {
        "group": "$ID.example.test",
        "scope": "Namespaced",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": versions,
    }
    return {"metadata": {"name": "things.$ID.example.test"}, "spec": spec}


def sequence(rng: Random, odd: bool) -> Sequence:
    for _ in range(6):
        schema = random_schema(rng, "object")
        definition = definition_of(_versions(rng, schema))
        response = yield Step("create", DEFINITIONS, definition, {"dryRun": "All"})
        if response.ok:
            break
    else:
        return
    tests_ratcheting = rng.random() < 0.4
    yield Step("create", DEFINITIONS, _without_constraints(definition) if tests_ratcheting else definition)
    yield Step("served", things("v1"))
    applied: Json = None
    for turn in range(12):
        if turn == 4 and tests_ratcheting:
            yield from _change_definition(definition["spec"])
        if turn == 8 and rng.random() < 0.3:
            swapped = [version | {"storage": not version["storage"]} for version in definition["spec"]["versions"]]
            changes = ({"versions": swapped}, {"versions": swapped[1:]}, {"scope": "Cluster"})
            yield from _change_definition(rng.choice(changes))
        version = rng.choice(("v1", "v1", "v1", "v2"))
        if applied is None:
            step = Step("apply", f"{things(version)}/a", thing(version, random_value(rng, schema, odd)), OWNER)
        else:
            step = _request(rng, odd, schema, version, applied, turn)
        response = yield step
        if response.ok and step.query == OWNER:
            applied = step.body["spec"] if isinstance(step.body["spec"], dict) else {}
    yield Step("again")


def _change_definition(spec: Json) -> Sequence:
    response = yield Step("merge", DEFINITION, {"spec": spec})
    if response.ok:
        yield Step("wait", body=TAKES_EFFECT_S)


def _request(rng: Random, odd: bool, schema: Json, version: str, applied: Json, turn: int) -> Step:
    path, key = f"{things(version)}/a", rng.choice("abcd")
    change = {key: random_value(rng, schema["properties"][key], odd)}
    status = {"a": random_value(rng, schema["properties"]["a"], odd)}
    other_manager = {"fieldManager": "manager-b", "force": rng.choice(("true", "false"))}
    selector = f"spec.{key}{rng.choice(('=', '!='))}{rng.choice(('a', '1', 'true', ''))}"
    steps = (
        Step("apply", path, thing(version, applied | change), OWNER),
        Step("apply", path, thing(version, edited(applied, removal([key]))), OWNER),
        Step("apply", path, thing(version, change), other_manager),
        Step("merge", path, {"spec": change}),
        Step("edit", path, [setting(["spec", key], change[key])]),
        Step("merge", path, {"metadata": {"labels": {"turn": str(turn)}}}),
        Step("merge", rng.choice((path, f"{path}/status")), {"status": status}),
        Step("merge", f"{path}/scale", {"spec": {"replicas": rng.choice((0, 2, -1))}}),
        Step("get", path),
        Step("table", things(version)),
        Step("list", things(version), query={"fieldSelector": selector}),
    )
    return rng.choice(steps)


def _versions(rng: Random, spec: Json) -> list[Json]:
    """Return v1, which is stored, and v2, which may have a field more or less."""
    status = {"type": "object", "properties": {"replicas": {"type": "integer"}, "a": spec["properties"]["a"]}}
    spec = edited(spec, setting(["properties", "replicas"], {"type": "integer"}))
    columns = []
    for path in rng.sample(COLUMN_PATHS, 3):
        column_type = rng.choice(COLUMN_TYPES)
        columns.append({"name": f"{path} as {column_type}", "type": column_type, "jsonPath": path})
    first = {
        "served": True,
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": status}}},
        "subresources": rng.choice(({}, {"status": {}}, {"status": {}, "scale": SCALE})),
        "additionalPrinterColumns": columns,
    }
    fields = ["schema", "openAPIV3Schema", "properties", "spec", "properties"]
    edits = rng.choice(([], [removal([*fields, "d"])], [setting([*fields, "e"], {"type": "string", "default": "a"})]))
    second = edited(first, *edits)
    if edits:  # Kubernetes refuses selectable fields that equal versions do not share
        first["selectableFields"] = [
            {"jsonPath": f".spec.{name}"}
            for name, field in spec["properties"].items()
            if field.get("type") in ("string", "integer", "boolean")
        ]
    return [first | {"name": "v1", "storage": True}, second | {"name": "v2", "storage": False}]


def _without_constraints(definition: Json) -> Json:
    keywords = {RULES, "oneOf", "anyOf", "default"}
    for constraints in CONSTRAINTS.values():
        keywords.update(*constraints)
    keywords.remove("format")
    return edited(definition, *(removal(path) for path, _ in walk(definition) if path[-1] in keywords))
