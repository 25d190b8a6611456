"""Generates structural schemas for custom resources, and values that mostly fit them."""

from __future__ import annotations

from random import Random

from tests.differential.engine.documents import Json
from tests.differential.inputs.choices import some

RULES = "x-kubernetes-validations"
PRESERVE_UNKNOWN = "x-kubernetes-preserve-unknown-fields"
EMBEDDED = "x-kubernetes-embedded-resource"
MAX_DEPTH = 3
# The first two values of each format are valid.
FORMATS = {
    "date-time": (
        "2024-01-02T03:04:05Z",
        "2024-01-02T03:04:05.5+02:00",
        "2024-01-02",
        "2024-01-02t03:04:05z",
        "2024-02-30T00:00:00Z",
        "2024-01-02T03:04:05",
    ),
    "date": ("2024-01-02", "2023-12-31", "2024-1-2", "2024-02-30", "20240102"),
    "duration": ("1h", "90s", "1d", "3 weeks", "1.5h", "-1h", "0", "PT1H"),
    "uuid": ("123e4567-e89b-42d3-a456-426614174000", "123E4567E89B42D3A456426614174000", "x"),
    "ipv4": ("10.0.0.1", "10.0.0.2", "010.0.0.1", "::ffff:10.0.0.1", "10.0.0"),
    "ipv6": ("::1", "fd00::1", "fe80::1%eth0", "10.0.0.1"),
    "cidr": ("10.0.0.0/8", "fd00::/8", "10.0.0.1/8", "10.0.0.1", "10.0.0.0/255.0.0.0"),
    "hostname": ("a.example.test", "web", "a_b", "-a", "a.", "1.2.3.4", "é.test"),
    "email": ("a@example.test", "b@example.test", "A <a@example.test>", "a", "a@b"),
    "uri": ("https://example.test/a", "/a", "a", "example.test:80", "http://a b"),
    "byte": ("YQ==", "YWJj", "YQ", "", "-_-_"),
    "mac": ("00:11:22:33:44:55", "00-11-22-33-44-55", "0011.2233.4455", "00:11"),
    "k8s-short-name": ("a", "web-1", "A", "a.b"),
}
# The first three values of each type are ordinary.
SCALARS: dict[str, tuple[Json, ...]] = {
    "string": ("a", "ab", "abc", "web-1", "", "éé", "A", "a\n"),
    "integer": (1, 2, 3, 10, 0, -1, 2.0, 2**31, 2**53 + 1),
    "number": (1, 1.5, 0.3, 2, 0, -0.5, 1e21),
    "boolean": (True, False),
    "int-or-string": (1, "1", "50%", 0, ""),
}
CONSTRAINTS: dict[str, list[Json]] = {
    "string": [
        {"minLength": 2},
        {"maxLength": 2},
        {"pattern": "^[a-z]+$"},
        {"pattern": r"^\w{2}"},
        {"enum": ["a", "ab"]},
        {"not": {"enum": ["a"]}},
    ],
    "integer": [
        {"minimum": 2},
        {"maximum": 3, "exclusiveMaximum": True},
        {"multipleOf": 2},
        {"format": "int32"},
        {"enum": [1, 2]},
    ],
    "number": [{"minimum": 0.5}, {"multipleOf": 0.1}, {"maximum": 1.5}, {"format": "float"}],
    "array": [{"minItems": 2}, {"maxItems": 1}],
    "object": [{"minProperties": 2}, {"maxProperties": 1}],
}
OBJECT_OPTIONS = (
    {"required": ["a"]},
    {"oneOf": [{"required": ["a"]}, {"required": ["b"]}]},
    {"anyOf": [{"required": ["a"]}, {"required": ["b"]}]},
    {"x-kubernetes-map-type": "atomic"},
    {PRESERVE_UNKNOWN: True},
)
CEL_RULES = {
    "string": ["self.size() > 1", "self.startsWith('a')", "self.matches('^[a-z]*$')"],
    "integer": ["self > 1", "self % 2 == 0", "self >= oldSelf"],
    "number": ["self > 1.0", "self >= oldSelf", "type(self) == double", "self * 2.0 < 4.0"],
    "boolean": ["self", "self || !oldSelf"],
    "int-or-string": ["type(self) == int ? self > 0 : self.endsWith('%')", "self == 1"],
    "array": [
        "self.size() < 3",
        "oldSelf.all(x, x in self)",
        "self.all(x, self.exists_one(y, x == y))",
        "(self + oldSelf).size() < 4",
    ],
    "map": ["'a' in self", "oldSelf.all(k, k in self)", "self.all(k, k.size() == 1)"],
    "object": [
        "has(self.a)",
        "has(self.a) == has(oldSelf.a)",
        "!has(self.a) || !has(self.b)",
        "self.?a == oldSelf.?a",
        "self.a == self.a",
    ],
    "date-time": ["self > timestamp('2024-01-02T02:00:00Z')", "self.getHours() == 3"],
    "date": ["self.getFullYear() == 2024"],
    "duration": ["self >= duration('1h')"],
    "byte": ["self.size() == 1"],
}


def random_schema(rng: Random, shape: str = "", depth: int = 0) -> Json:
    """Return a schema. A shape is a key of SCALARS or FORMATS, or object, array, map or untyped."""
    if not shape:
        shapes = ["string", "string", *SCALARS, rng.choice(sorted(FORMATS))]
        if depth < MAX_DEPTH:
            shapes += ["object", "array", "array", "map", "untyped"]
        shape = rng.choice(shapes)
    schema = _structure(rng, shape, depth)
    if depth and shape in CONSTRAINTS and rng.random() < 0.4:
        schema |= rng.choice(CONSTRAINTS[shape])
    if depth and rng.random() < 0.12:
        schema["nullable"] = True
    if depth and rng.random() < 0.15:
        schema["default"] = random_value(rng, schema, odd=False)
    elif rng.random() < 0.3:
        schema[RULES] = [_rule(rng, shape)]
    return schema


def _structure(rng: Random, shape: str, depth: int) -> Json:
    match shape:
        case "int-or-string":
            return {"x-kubernetes-int-or-string": True}
        case "string":
            return {"type": "string", "maxLength": 64}
        case "untyped":
            return {"type": "object", PRESERVE_UNKNOWN: True} | some(rng, 0.4, **{EMBEDDED: [True]})
        case "map":
            return {"type": "object", "additionalProperties": random_schema(rng, depth=depth + 1), "maxProperties": 8}
        case "object":
            properties = {name: random_schema(rng, depth=depth + 1) for name in ("ab" if depth else "abcd")}
            options = rng.choice(OBJECT_OPTIONS) if rng.random() < 0.4 else {}
            return {"type": "object", "properties": properties} | options
        case "array":
            return _array(rng, depth)
        case _ if shape in FORMATS:
            return {"type": "string", "format": shape, "maxLength": 64}
    return {"type": shape}


def _array(rng: Random, depth: int) -> Json:
    list_type = rng.choice(("atomic", "set", "map"))
    item_shape = {"atomic": "", "set": rng.choice(("string", "integer")), "map": "object"}[list_type]
    items = random_schema(rng, item_shape, depth + 1)
    schema = {"type": "array", "items": items, "maxItems": 8, "x-kubernetes-list-type": list_type}
    if list_type == "map":
        items["properties"]["name"] = {"type": "string", "maxLength": 8} | some(rng, default=["a"])
        items["required"] = ["name"]
        schema["x-kubernetes-list-map-keys"] = ["name"]
    return schema


def _rule(rng: Random, shape: str) -> Json:
    if rng.random() < 0.15:
        return {"rule": "!oldSelf.hasValue() || self == oldSelf.value()", "optionalOldSelf": True}
    options = rng.choice(({}, {}, {"reason": "FieldValueForbidden"}, {"messageExpression": "'no ' + 'way'"}))
    return {"rule": rng.choice(["self == oldSelf", *CEL_RULES.get(shape, ())])} | options


def random_value(rng: Random, schema: Json, odd: bool) -> Json:
    """Return a value of the schema's type. It may break the schema's constraints, and an odd value even its type."""
    if odd and rng.random() < 0.06:
        return rng.choice((None, None, None, "a", 1, [], {}))
    fewest = 0 if odd else 1
    if schema.get(EMBEDDED):
        metadata: list[Json] = [{"name": "a"}, {"labels": {"a": "b"}}]
        if odd:
            metadata += [{"name": "A/"}, {"unknown": 1}, {"labels": {"a": 1}}, {"creationTimestamp": None}]
        return {"apiVersion": "v1", "kind": "Pod", "metadata": rng.choice(metadata)}
    if "properties" in schema:
        fields = some(rng, 0.1, unknown=[1]) if odd else {}
        for name, child in schema["properties"].items():
            if name in schema.get("required", ()) or rng.random() < 0.65:
                fields[name] = random_value(rng, child, odd)
        return fields
    if schema.get("type") == "object":
        keys = rng.sample("abc", rng.randint(fewest, 2))
        if "additionalProperties" in schema:
            return {key: random_value(rng, schema["additionalProperties"], odd) for key in keys}
        untyped: list[Json] = [1, "a", [1], {"a": 1}]
        if odd:
            untyped += [None, {}, [], 1.0]
        return {key: rng.choice(untyped) for key in keys}
    if schema.get("type") == "array":
        return [random_value(rng, schema["items"], odd) for _ in range(rng.randint(fewest, 2))]
    if values := FORMATS.get(schema.get("format", "")):
        return rng.choice(values if odd else values[:2])
    values = SCALARS[schema.get("type", "int-or-string")]
    return rng.choice(values if odd else values[:3])
