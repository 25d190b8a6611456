"""Reads what identifies an object from JSON that may not have been validated, such as a request or an echoed review."""

from __future__ import annotations

from typing import Any

import msgspec

from steersman.types import View


class HeadMetadata(View, frozen=True):
    name: Any = ""  # always a string after decoding: clients send null together with generateName
    namespace: str | None = None
    # These accept any type, so that an invalid value does not hide the name from the audit log.
    uid: Any = ""
    resource_version: Any = "0"
    labels: Any = None

    def __post_init__(self) -> None:
        if not isinstance(self.name, str):
            msgspec.structs.force_setattr(self, "name", "")


class Head(View, frozen=True):
    api_version: str | None = None
    kind: str | None = None
    metadata: HeadMetadata = HeadMetadata()


def head_of(body: bytes) -> Head:
    """Return an object's head, which is empty if the JSON is malformed."""
    try:
        return Head.decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        return Head()
