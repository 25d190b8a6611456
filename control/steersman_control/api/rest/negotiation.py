"""Content negotiation: JSON, YAML or protobuf; whole objects, their metadata, or a Table (KEP 555, meta.k8s.io).

Parsed Accept headers are cached. Objects are stored as JSON, so clients that accept JSON and protobuf equally get JSON.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final

from steersman.errors import ApiError

JSON_TYPE: Final = "application/json"
YAML_TYPE: Final = "application/yaml"
PROTOBUF_TYPE: Final = "application/vnd.kubernetes.protobuf"
ANYTHING: Final = ("*/*", "application/*")
META: Final = "meta.k8s.io"
VERSIONS: Final = ("v1", "v1beta1")

WHOLE, TABLE, METADATA = "", "Table", "PartialObjectMetadata"
_AS: Final = {"Table": TABLE, "PartialObjectMetadata": METADATA, "PartialObjectMetadataList": METADATA}


@dataclass(frozen=True, slots=True)
class Representation:
    """The form and media type in which a client wants a response.

    Attributes:
        kind: WHOLE, TABLE or METADATA.
        version: the meta.k8s.io version of a TABLE or METADATA response.
        media: JSON_TYPE, YAML_TYPE or PROTOBUF_TYPE.
        for_protobuf: whether Kubernetes would send this metadata as protobuf, where list items have no kind.
    """

    kind: str = WHOLE
    version: str = "v1"
    media: str = JSON_TYPE
    for_protobuf: bool = False

    @property
    def api_version(self) -> str:
        """The apiVersion of a Table or PartialObjectMetadata response."""
        return f"{META}/{self.version}"


PLAIN: Final = Representation()


@dataclass(frozen=True, slots=True)
class MediaRange:
    """One media range of an Accept header."""

    media: str
    parameters: dict[str, str]
    quality: float


@lru_cache(maxsize=512)  # clients send only a few distinct values
def media_ranges(accept: str) -> tuple[MediaRange, ...]:
    """Return an Accept header's media ranges, best first."""
    ranges = []
    for part in accept.split(","):
        media, *parameters = (piece.strip() for piece in part.split(";"))
        if not media:
            continue
        options = {}
        for parameter in parameters:
            key, _, value = parameter.partition("=")
            options[key.strip().lower()] = value.strip().strip('"')
        try:
            quality = float(options.pop("q", "1"))
        except ValueError:
            quality = 0.0
        if quality > 0:
            ranges.append(MediaRange(media.lower(), options, quality))
    return tuple(sorted(ranges, key=lambda media_range: -media_range.quality))


@lru_cache(maxsize=512)
def representation_of(accept: str, *, stream: bool = False, protobuf: bool = False) -> Representation:
    """Choose the representation of a response.

    Args:
        accept: the header.
        stream: whether it is for a watch.
        protobuf: whether whole objects have a protobuf encoding; their metadata always has one.

    Raises:
        ApiError: 406.
    """
    if not accept.strip():
        return PLAIN
    protobuf_choice: tuple[float, Representation] | None = None  # used unless JSON is equally acceptable
    for media_range in media_ranges(accept):
        if protobuf_choice is not None and media_range.quality < protobuf_choice[0]:
            break
        representation = _representation(media_range, stream=stream, protobuf=protobuf)
        if representation is None:
            continue
        if representation.media != PROTOBUF_TYPE:
            replaces_protobuf = protobuf_choice is not None and representation.kind is METADATA
            return replace(representation, for_protobuf=True) if replaces_protobuf else representation
        protobuf_choice = protobuf_choice or (media_range.quality, representation)
    if protobuf_choice is not None:
        return protobuf_choice[1]
    offered = [JSON_TYPE, *((PROTOBUF_TYPE,) if protobuf else ())]
    if stream:
        raise not_acceptable(*(f"{media};stream=watch" for media in offered))
    raise not_acceptable(JSON_TYPE, YAML_TYPE, *offered[1:])


def _representation(media_range: MediaRange, *, stream: bool, protobuf: bool) -> Representation | None:
    """Return the representation that a media range requests, or None if it is not available."""
    if media_range.media not in (JSON_TYPE, YAML_TYPE, PROTOBUF_TYPE, *ANYTHING) or (
        media_range.media == YAML_TYPE and stream
    ):
        return None
    media = JSON_TYPE if media_range.media in ANYTHING else media_range.media
    parameters = media_range.parameters
    as_kind, version = parameters.get("as", ""), parameters.get("v", "v1")
    if not as_kind:
        if "g" in parameters or "v" in parameters:
            return None  # a group or version without a kind
        return Representation(media=media) if protobuf or media != PROTOBUF_TYPE else None
    if as_kind == TABLE and media == PROTOBUF_TYPE:  # a Table's cells are untyped
        return None
    if as_kind in _AS and parameters.get("g", META) == META and version in VERSIONS:
        return Representation(_AS[as_kind], version, media)
    return None


def not_acceptable(*offered: str) -> ApiError:
    """Return the 406 error for a client that accepts none of the offered media types."""
    return ApiError(
        "NotAcceptable", f"only the following media types are accepted: {', '.join(offered or (JSON_TYPE, YAML_TYPE))}"
    )
