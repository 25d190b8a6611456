"""Documents made from the served schemas, and mutations of good ones, through every write: refused or stored, never an accident.

An accident is any exception but an ApiError below 500. What is stored must be its own fixed point: sent back as it was
read, it changes nothing. `--seed` and `--scale` select other examples, and more.
"""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest
from hypothesis import HealthCheck, given, seed, settings
from hypothesis import strategies as st

from steersman.clock import ManualClock, SeededEntropy
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.context import ApiContext
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller
from steersman_control.registry import REGISTRY, Resource
from steersman_control.registry.schemas import Schema
from steersman_control.store.local import LocalStore
from tests.support import depth
from tests.support.patience import PATIENCE_S

DEPTH = 7  # of what is made from schemas: down to a container's ports
ADMIN = Caller("admin", frozenset((MASTERS, AUTHENTICATED)))

bounded = settings(
    max_examples=depth.scaled(40),
    deadline=None,
    database=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large, HealthCheck.filter_too_much],
)

KINDS = [r for r in REGISTRY.resources if not r.virtual and "create" in r.verbs]
RESOURCES = st.sampled_from(KINDS)

# Texts that formats care about: names, quantities, times, numbers, and what only looks like them.
TEXTS = st.one_of(
    st.sampled_from(
        [
            "a",
            "web",
            "A.b",
            "a/b",
            "x=y",
            "-1",
            "0",
            "80",
            "http",
            "100m",
            "1Gi",
            "1e3",
            "1.5.2",
            "2026-01-01T00:00:00Z",
            "10.0.0.1",
            "::1",
            "10.0.0.0/24",
            "*.x",
            "*",
            "TCP",
            "Always",
            "default",
            "kubernetes.io/x",
            "50%",
            "200%",
            "@daily",
            "5m",
        ]
    ),
    st.sampled_from(
        ["", " ", "\x00", "é", "\ud83d\ude00".encode("utf-16", "surrogatepass").decode("utf-16"), "a" * 300]
    ),
    st.text(max_size=8),
)
NUMBERS = st.one_of(st.integers(-3, 70_000), st.sampled_from([2**31, -(2**31) - 1, 2**63, -(2**63) - 1, 10**30]))
JUNK = st.recursive(
    st.none() | st.booleans() | NUMBERS | st.floats(allow_nan=False, allow_infinity=False) | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=5,
)


@st.composite
def values(draw: Any, schema: Schema, depth: int = 0) -> Any:
    """A value that mostly fits a place of a schema."""
    if draw(st.integers(0, 39)) == 0:
        return draw(JUNK)
    match schema.type:
        case "object" if depth < DEPTH:
            wanted = [name for name, field in schema.fields.items() if field.required]
            if schema.fields:
                wanted += draw(st.lists(st.sampled_from(sorted(schema.fields)), max_size=4, unique=True))
            return {name: draw(values(schema.fields[name].schema, depth + 1)) for name in dict.fromkeys(wanted)}
        case "map" if depth < DEPTH:
            names = draw(st.lists(TEXTS, max_size=2, unique=True))
            return {name: draw(values(schema.item, depth + 1)) for name in names}
        case "array" if depth < DEPTH:
            return [draw(values(schema.item, depth + 1)) for _ in range(draw(st.integers(0, 2)))]
        case "object" | "map":
            return {}
        case "array":
            return []
        case "integer":
            return draw(NUMBERS)
        case "number":
            return draw(st.floats(allow_nan=False, allow_infinity=False) | NUMBERS)
        case "boolean":
            return draw(st.booleans())
        case "int-or-string":
            return draw(NUMBERS | TEXTS)
        case "bytes":
            return draw(st.sampled_from(["", "YQ==", "a", "YQ", "!!"]))
        case "any":
            return draw(JUNK)
    return draw(TEXTS)


@st.composite
def documents(draw: Any, resource: Resource) -> dict[str, Any]:
    """A document of a kind."""
    body = draw(values(resource.schema))
    body = body if isinstance(body, dict) else {}
    body["apiVersion"], body["kind"] = resource.api_version, resource.kind
    metadata = body.get("metadata")
    metadata = metadata if isinstance(metadata, dict) else {}
    if draw(st.integers(0, 9)):
        metadata["name"] = "fuzz"
        for name in ("namespace", "resourceVersion", "generateName", "uid", "finalizers", "ownerReferences"):
            if draw(st.integers(0, 3)):
                metadata.pop(name, None)
    body["metadata"] = metadata
    return body


GOOD: list[dict[str, Any]] = [
    {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "fuzz", "labels": {"a": "b"}}, "data": {"a": "1"}},
    {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "fuzz", "annotations": {"x": "y"}},
        "spec": {
            "containers": [
                {
                    "name": "c",
                    "image": "i",
                    "ports": [{"containerPort": 53, "protocol": "UDP"}, {"containerPort": 53}],
                    "env": [
                        {"name": "A", "value": "1"},
                        {"name": "B", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                    ],
                    "resources": {"requests": {"cpu": "100m"}, "limits": {"memory": "1Gi"}},
                    "livenessProbe": {"httpGet": {"port": 80}},
                    "volumeMounts": [{"name": "v", "mountPath": "/v"}],
                }
            ],
            "volumes": [{"name": "v", "emptyDir": {}}],
            "tolerations": [{"key": "k", "operator": "Exists"}],
        },
    },
    {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "fuzz"},
        "spec": {
            "replicas": 2,
            "selector": {"matchLabels": {"app": "x"}},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}},
            "template": {
                "metadata": {"labels": {"app": "x"}},
                "spec": {"containers": [{"name": "c", "image": "i"}, {"name": "d", "image": "j"}]},
            },
        },
    },
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "fuzz"},
        "spec": {
            "selector": {"app": "x"},
            "ports": [{"name": "a", "port": 80, "targetPort": "http"}, {"name": "b", "port": 81}],
        },
    },
    {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "fuzz"},
        "data": {"a": "YQ=="},
        "stringData": {"b": "c"},
    },
]


@st.composite
def mutated(draw: Any, document: Any) -> Any:
    """A copy with some places changed, removed or added."""
    copied = json.loads(json.dumps(document))
    for _ in range(draw(st.integers(0, 3))):
        holder = copied
        for _ in range(draw(st.integers(0, 6))):
            below = [
                v for v in (holder.values() if isinstance(holder, dict) else holder) if isinstance(v, dict | list) and v
            ]
            if not below:
                break
            holder = draw(st.sampled_from(below))
        if isinstance(holder, dict):
            key = draw(st.sampled_from(sorted(holder)) if holder and draw(st.booleans()) else TEXTS)
            if draw(st.booleans()):
                holder[key] = draw(JUNK)
            else:
                holder.pop(key, None)
        elif draw(st.booleans()):
            holder.append(draw(st.sampled_from(holder) if holder else JUNK))
        elif holder:
            holder[draw(st.integers(0, len(holder) - 1))] = draw(JUNK)
    return copied


POINTERS = st.sampled_from(
    [
        "",
        "/",
        "/metadata",
        "/metadata/name",
        "/metadata/labels",
        "/metadata/labels/a",
        "/metadata/managedFields",
        "/spec",
        "/spec/containers/0",
        "/spec/template/spec/containers/-",
        "/spec/ports/-1",
        "/spec/replicas",
        "/status",
        "/data/a",
        "/kind",
        "/metadata/managedFields/0/fieldsV1",
        "/metadata/finalizers",
        "/metadata/ownerReferences/0",
        "~2",
        "/a~1b",
        "/spec/ports/00",
    ]
)
JSON_PATCHES = st.lists(
    st.fixed_dictionaries(
        {"op": st.sampled_from(["add", "remove", "replace", "move", "copy", "test", "x"]), "path": POINTERS},
        optional={"value": JUNK, "from": POINTERS},
    ),
    max_size=4,
)
DIRECTIVES = st.sampled_from(
    [
        {"$patch": "delete"},
        {"$patch": "replace"},
        {"$patch": "merge"},
        {"$patch": 3},
        {"spec": {"$retainKeys": ["containers"], "containers": []}},
        {"spec": {"$setElementOrder/containers": [{"name": "c"}], "containers": [{"name": "d", "$patch": "delete"}]}},
        {"spec": {"containers": [{"name": "c", "ports": [{"containerPort": 53, "$patch": "delete"}]}]}},
        {"metadata": {"$deleteFromPrimitiveList/finalizers": ["a/b"], "finalizers": ["c/d"]}},
        {"metadata": {"$setElementOrder/finalizers": 3}},
        {"spec": {"ports": [{"$patch": "replace"}, {"port": 9}]}},
        {"spec": {"volumes": [{"name": "v", "$retainKeys": ["name", "hostPath"], "hostPath": {"path": "/x"}}]}},
    ]
)


class FuzzedApi:
    """A member with an empty store, and the rule that nothing but a refusal below 500 may come of a request."""

    def __init__(self) -> None:
        clock = ManualClock()
        self.handlers = Handlers(
            ApiContext(
                LocalStore(clock), Leadership("local", alone=True), clock, SeededEntropy(7), dynamic_admission=tuple
            )
        )

    async def call(self, method: str, request: Any) -> Any:
        """The response, or None where it was refused."""
        try:
            async with asyncio.timeout(PATIENCE_S):
                return await getattr(self.handlers, method)(request, ADMIN)
        except ApiError as error:
            assert error.code < 500, f"{error.reason}: {error.message}"
            assert error.message, "a refusal without words"
            json.dumps(error.to_document()).encode()
            return None

    async def create(self, document: Any, mode: Any = pb.WriteOptions.STRICT) -> Any:
        request = pb.CreateRequest(
            object=pb.Object(json=encoded(document)),
            options=pb.WriteOptions(field_validation=mode, field_manager="fuzz"),
        )
        response = await self.call("create", request)
        return json.loads(response.object.json) if response is not None else None

    async def steady(self, document: Any) -> None:
        """What was stored, sent back, changes nothing."""
        request = pb.UpdateRequest(
            object=pb.Object(json=encoded(document)), options=pb.WriteOptions(field_manager="other")
        )
        response = await self.call("update", request)
        assert response is not None, "what was read is refused when sent back"
        assert response.outcome == pb.WriteResponse.UNCHANGED, (document, json.loads(response.object.json))


def encoded(value: Any) -> bytes:
    return json.dumps(value, ensure_ascii=False).encode("utf-8", "replace")


async def _default_namespace(world: FuzzedApi) -> None:
    await world.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})


def run(scenario: Any) -> None:
    """A scenario in a world of its own; no loop outlives it, for hypothesis calls this again and again."""

    async def whole() -> None:
        world = FuzzedApi()
        await _default_namespace(world)
        await scenario(world)

    with asyncio.Runner() as runner:
        runner.run(whole())


@pytest.mark.sample(1)
@pytest.mark.parametrize("mode", ["STRICT", "WARN", "IGNORE"])
@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(data=st.data())
def test_documents_from_the_schemas_are_stored_or_refused(mode: str, data: Any) -> None:
    document = data.draw(RESOURCES.flatmap(documents))

    async def scenario(world: FuzzedApi) -> None:
        made = await world.create(document, pb.WriteOptions.FieldValidation.Value(mode))
        if made is not None:
            await world.steady(made)

    run(scenario)


@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(data=st.data(), good=st.sampled_from(GOOD), patch_type=st.sampled_from(["JSON", "MERGE", "STRATEGIC", "APPLY"]))
def test_patches_change_or_are_refused(data: Any, good: Any, patch_type: str) -> None:
    patches = {"JSON": JSON_PATCHES | JUNK, "STRATEGIC": DIRECTIVES | mutated(good) | JUNK}
    drawn = st.lists(patches.get(patch_type, mutated(good)), min_size=1, max_size=3)
    bodies = [encoded(patch) for patch in data.draw(drawn)]
    subresource = data.draw(st.sampled_from(["", "", "", "status", "scale", "ephemeralcontainers", "nope"]))
    force = patch_type == "APPLY" and data.draw(st.booleans())

    async def scenario(world: FuzzedApi) -> None:
        assert await world.create(good) is not None
        for number, body in enumerate(bodies):
            request = pb.PatchRequest(
                type=pb.Type(kind=good["kind"], api_version=good["apiVersion"]),
                namespace="default",
                name="fuzz",
                format=pb.PatchRequest.Format.Value(patch_type),
                patch=body,
                subresource=subresource,
                force=force,
                options=pb.WriteOptions(field_manager=f"fuzz{number}"),
            )
            response = await world.call("patch", request)
            if response is not None and not subresource and response.outcome != pb.WriteResponse.DELETED:
                await world.steady(json.loads(response.object.json))

    run(scenario)


@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(data=st.data(), good=st.sampled_from(GOOD), subresource=st.sampled_from(["", "", "status", "scale", "finalize"]))
def test_mutations_of_good_documents_update_or_are_refused(data: Any, good: Any, subresource: str) -> None:
    async def scenario(world: FuzzedApi) -> None:
        made = await world.create(good)
        assert made is not None
        request = pb.UpdateRequest(
            object=pb.Object(json=encoded(data.draw(mutated(made))), kind=good["kind"], api_version=good["apiVersion"]),
            subresource=subresource,
        )
        await world.call("update", request)
        await world.call("apply", pb.ApplyRequest(object=pb.Object(json=encoded(data.draw(mutated(good))))))

    run(scenario)


@st.composite
def damaged(draw: Any) -> bytes:
    """A good document's bytes with some of them replaced, doubled or cut out."""
    data = bytearray(encoded(draw(st.sampled_from(GOOD))))
    for _ in range(draw(st.integers(1, 3))):
        at = draw(st.integers(0, len(data) - 1))
        length = draw(st.integers(0, 3))
        data[at : at + length] = draw(
            st.binary(max_size=4) | st.sampled_from([b"\xff", b"\x00", b'"', b"\\ud800", b"{", b"1e999", b"//"])
        )
    return bytes(data)


@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(
    body=damaged() | st.binary(max_size=60) | st.text(max_size=60).map(str.encode),
    patch_type=st.sampled_from([0, 1, 2, 3, 4]),
)
def test_bytes_that_are_no_documents_are_refused(body: bytes, patch_type: int) -> None:
    async def scenario(world: FuzzedApi) -> None:
        assert await world.create(GOOD[0]) is not None
        await world.call("create", pb.CreateRequest(object=pb.Object(json=body)))
        await world.call(
            "create", pb.CreateRequest(object=pb.Object(json=body), type=pb.Type(kind="Pod"), namespace="default")
        )
        await world.call("update", pb.UpdateRequest(object=pb.Object(json=body)))
        await world.call("apply", pb.ApplyRequest(object=pb.Object(json=body)))
        request = pb.ApplyRequest(object=pb.Object(json=body), server_side=True)
        request.options.field_manager = "f"
        await world.call("apply", request)
        patch = pb.PatchRequest(
            type=pb.Type(kind="ConfigMap"),
            namespace="default",
            name="fuzz",
            patch=body,
            options=pb.WriteOptions(field_manager="f"),
        )
        patch.format = patch_type  # type: ignore[assignment]
        await world.call("patch", patch)

    run(scenario)
