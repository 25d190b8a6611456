"""An entry of an undo's plan. It is apart from `plan`, so that simulations can name it without loading the rules."""

from __future__ import annotations

from typing import Any

import msgspec

from steersman.document import Document
from steersman.undoing import Step


class Inverse(msgspec.Struct, frozen=True):
    """An entry of a plan: the writes that undo the change to one object.

    Attributes:
        uid: the UID of the object to change or delete, or the former UID of an object to recreate.
        document: the object to create or update.
        patch: a merge patch that is applied after all creations. Former UIDs in it stand for the recreated objects.
        overwrites: the object is created together with its namespace, so it may exist already.
    """

    key: str
    step: Step
    uid: str = ""
    document: Document | None = None
    patch: Document | None = None
    overwrites: bool = False

    @property
    def is_due(self) -> bool:
        """Whether the entry still has a write to make."""
        return self.document is not None or self.patch is not None or self.step.action == "delete"

    def with_step(self, **values: Any) -> Inverse:
        return msgspec.structs.replace(self, step=msgspec.structs.replace(self.step, **values))
