"""Postponed annotations find the same classes as evaluated annotations."""

from __future__ import annotations

from typing import Literal

from steersman.models import Model, Resource, field


def test_nested_and_local_classes_are_found() -> None:
    Colour = Literal["red"]  # noqa: N806

    class Site(Resource, api_version="example.com/v1"):
        class Port(Model):
            colour: Colour

        class Spec(Model):
            ports: list[Port]  # noqa: F821
            parent: Spec = field()  # noqa: F821

        spec: Spec

    assert Site.from_dict({"spec": {"ports": [{"colour": "red"}]}}).spec.ports == [Site.Port(colour="red")]
    assert "'enum': ['red']" in str(Site.crd())
