"""The representation of a response, from Accept."""

from __future__ import annotations

import pytest

from steersman.errors import ApiError
from steersman_control.api.rest.discovery import aggregated_version
from steersman_control.api.rest.negotiation import (
    METADATA,
    PLAIN,
    PROTOBUF_TYPE,
    TABLE,
    Representation,
    representation_of,
)
from steersman_control.api.rest.openapi import media_v2

KUBECTL = (
    "application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json"
)


@pytest.mark.parametrize(
    ("accept", "expected"),
    [
        ("", PLAIN),
        ("*/*", PLAIN),
        ("application/vnd.kubernetes.protobuf, application/json", PLAIN),
        (KUBECTL, Representation(TABLE, "v1")),
        ("application/json;as=Table;v=v1beta1;g=meta.k8s.io", Representation(TABLE, "v1beta1")),
        ("application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io", Representation(METADATA, "v1")),
        ("application/json;as=Table;v=v3;g=meta.k8s.io,application/json", PLAIN),
        ("application/yaml", Representation(media="application/yaml")),
        ("application/json;q=0.5,application/yaml;q=0.9", Representation(media="application/yaml")),
        ("application/json;stream=watch", PLAIN),
        ("application/vnd.kubernetes.protobuf, */*", PLAIN),
        ("application/vnd.kubernetes.protobuf", Representation(media=PROTOBUF_TYPE)),
        ("application/vnd.kubernetes.protobuf, application/json;q=0.5", Representation(media=PROTOBUF_TYPE)),
        ("application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io,application/json", PLAIN),
    ],
)
def test_the_best_available_representation_is_chosen(accept: str, expected: Representation) -> None:
    assert representation_of(accept, protobuf=True) == expected


@pytest.mark.parametrize(
    "accept",
    ["image/png", "application/vnd.kubernetes.protobuf", "application/json;q=0", "application/json;as=Table;v=v9"],
)
def test_what_cannot_be_given_is_refused(accept: str) -> None:
    with pytest.raises(ApiError) as refused:
        representation_of(accept)
    assert refused.value.code == 406


def test_custom_kinds_have_only_their_metadata_in_protobuf() -> None:
    accept = f"{PROTOBUF_TYPE};as=PartialObjectMetadata;v=v1;g=meta.k8s.io,{PROTOBUF_TYPE}"
    assert representation_of(accept) == Representation(METADATA, "v1", PROTOBUF_TYPE)


def test_clients_of_every_age_get_the_discovery_that_they_know() -> None:
    new = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
    older = new.replace("v2", "v2beta1")
    assert aggregated_version(f"{new},{older},application/json") == "v2"
    assert aggregated_version(f"{older},application/json") == "v2beta1"
    assert aggregated_version("application/json, */*") is None
    assert media_v2("application/com.github.proto-openapi.spec.v2@v1.0+protobuf").endswith("v2.v1.0+protobuf")
    assert media_v2("") == "application/json"
