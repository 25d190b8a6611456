"""The schemas that a client asks for by a kind's name: whole, and no more than it refers to."""

import re
from dataclasses import replace
from typing import Any

import msgspec
import pytest

from steersman import ApiError
from steersman_control.api.openapi_definitions import Definitions, definition_name
from steersman_control.registry.kinds.apps import DEPLOYMENTS

OPEN = {"type": "object", "x-kubernetes-preserve-unknown-fields": True, "properties": {"a": {"type": "string"}}}


@pytest.mark.parametrize(("kind", "name"), [("deploy", "Deployment"), ("autoscaling/v1/HorizontalPodAutoscaler", "")])
async def test_a_kind_is_described_with_all_that_it_refers_to(bare, kind: str, name: str) -> None:
    answer = await bare.client.schema(kind)
    named = msgspec.json.decode(answer.schemas)
    assert answer.root.endswith(f".{answer.kind.kind}")
    assert answer.kind.kind == (name or "HorizontalPodAutoscaler")
    assert "spec" in named[answer.root]["properties"]
    referred = set(re.findall(r'"#/components/schemas/([^"]+)"', answer.schemas.decode()))
    assert referred == named.keys() - {answer.root}


async def test_a_kind_that_is_not_served_is_not_found(bare) -> None:
    with pytest.raises(ApiError) as refused:
        await bare.client.schema("ships")
    assert refused.value.reason == "NotFound"


def described(schema: dict[str, Any], *, v3: bool) -> Any:
    """What is published of a custom kind with that schema."""
    definitions, kind = Definitions("#/", v3=v3), replace(DEPLOYMENTS, openapi=schema)
    definitions.of(kind)
    return definitions.collected()[definition_name(kind)]


@pytest.mark.parametrize("v3", [True, False])
def test_custom_kinds_describe_what_every_object_has(v3: bool) -> None:
    own = {"type": "object", "properties": {"inner": {"type": "object", "x-kubernetes-embedded-resource": True}}}
    properties = described(own, v3=v3)["properties"]
    for place in (properties, properties["inner"]["properties"]):
        assert place["apiVersion"]["description"].startswith("APIVersion defines")
        assert place["metadata"]["description"].startswith("Standard object's metadata.")


def test_openapi_v2_lists_no_fields_where_unknown_ones_are_allowed() -> None:
    whole = described(OPEN, v3=False)
    whole.pop("x-kubernetes-group-version-kind")
    assert whole == {"type": "object"}
    below = described({"type": "object", "properties": {"spec": OPEN}}, v3=False)["properties"]["spec"]
    assert "properties" not in below
    assert "a" in described(OPEN, v3=True)["properties"]


@pytest.mark.parametrize(
    "place",
    [
        OPEN,  # kubectl refuses a null in what it knows to be an object
        {**OPEN, "x-kubernetes-embedded-resource": True},
        {
            "type": "array",
            "x-kubernetes-preserve-unknown-fields": True,
            "items": OPEN,
        },  # and all, for a list of nothing
        {"type": "array", "nullable": True, "items": OPEN},
    ],
)
def test_nor_the_type_of_such_a_place(place: dict[str, Any]) -> None:
    schema = described({"type": "object", "properties": {"spec": place}}, v3=False)["properties"]["spec"]
    assert not schema.keys() & {"type", "properties", "items"}


def test_nor_that_a_field_is_required_which_may_be_null() -> None:
    places = {"a": {"type": "string"}, "b": {"type": "string", "nullable": True}}
    schema = {"type": "object", "properties": places, "required": ["a", "b"]}
    assert described(schema, v3=False)["required"] == ["a"]
    assert described(schema, v3=True)["required"] == ["a", "b"]
