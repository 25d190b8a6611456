"""What `explain` makes of schemas."""

import click
import msgspec
import pytest

from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.explain import explained, wrapped


def schema(description: str = "", **more: object) -> dict:
    return {"description": description, **more} if description else more


def refers(name: str, description: str = "") -> dict:
    return schema(description, allOf=[{"$ref": f"#/components/schemas/com.example.v1.{name}"}])


SHIP = schema(
    "A ship sails.",
    type="object",
    required=["spec"],
    properties={
        "spec": refers("ShipSpec", "What it shall be."),
        "labels": schema(type="object", additionalProperties={"type": "string"}),
    },
)
SPEC = schema(
    "A ShipSpec describes it.",
    type="object",
    properties={
        "masts": schema("How many.", type="array", items=refers("Mast")),
        "flag": schema("Its colour.", type="string", enum=["red", "blue", "white", "green", "black"]),
        "built": refers("Time", "When."),
        "load": refers("Amount", "How much."),
    },
)
MAST = schema("A Mast stands.", type="object", properties={"above": refers("Mast"), "sails": schema(type="integer")})
ANSWER = pb.SchemaResponse(
    kind=pb.KindInfo(api_version="example.com/v1", kind="Ship"),
    root="com.example.v1.Ship",
    schemas=msgspec.json.encode(
        {
            "com.example.v1.Ship": SHIP,
            "com.example.v1.ShipSpec": SPEC,
            "com.example.v1.Mast": MAST,
            "com.example.v1.Time": {"type": "string", "format": "date-time"},
            "com.example.v1.Amount": {"oneOf": [{"type": "string"}, {"type": "number"}]},
        }
    ),
)
HEAD = "GROUP:      example.com\nKIND:       Ship\nVERSION:    v1\n\n"


def page(path: str = "", *, recursive: bool = False) -> str:
    text = "\n".join(explained(ANSWER, path.split(".") if path else [], recursive=recursive))
    assert text.startswith(HEAD)
    return text.removeprefix(HEAD).strip()


def test_a_kind_is_shown_with_its_fields() -> None:
    assert page() == (
        "DESCRIPTION:\n    A ship sails.\n\nFIELDS:\n"
        "  labels\t<map[string]string>\n    <no description>\n\n"
        "  spec\t<ShipSpec> -required-\n    What it shall be."
    )


def test_a_field_is_shown_with_what_its_type_means() -> None:
    assert page("spec.masts") == (
        "FIELD: masts <[]Mast>\n\n\nDESCRIPTION:\n    How many.\n    A Mast stands.\n\nFIELDS:\n"
        "  above\t<Mast>\n    <no description>\n\n  sails\t<integer>\n    <no description>"
    )


def test_a_field_has_all_its_values_and_a_list_of_fields_the_first() -> None:
    assert "ENUM:\n    black\n    blue\n    green\n    red\n    white\n" in page("spec.flag")
    assert "  flag\t<string>\n  enum: black, blue, green, red, ...." in page("spec")


def test_all_fields_below_are_listed_once_for_types_within_themselves() -> None:
    assert page(recursive=True).partition("FIELDS:\n")[2].splitlines() == [
        "  labels\t<map[string]string>",
        "  spec\t<ShipSpec> -required-",
        "    built\t<string>",
        "    flag\t<string>",
        "    enum: black, blue, green, red, ....",
        "    load\t<Amount>",
        "    masts\t<[]Mast>",
        "      above\t<Mast>",
        "      sails\t<integer>",
    ]


def test_a_field_that_is_not_there_is_named() -> None:
    with pytest.raises(click.ClickException, match='field "keel" does not exist'):
        page("spec.keel")


def test_prose_keeps_its_own_lines_and_long_words() -> None:
    address = "https://example.com/" + "x" * 80
    assert wrapped(f"See\n{address} there.") == ["See", address, "there."]
