"""The images that a tag has had, and the choice of the one to go back to."""

from __future__ import annotations

import msgspec

from steersman.errors import ApiError
from steersman_common.images.reference import Reference, short_digest
from steersman_common.text.shell import shell_command


class ReplacedImage(msgspec.Struct, frozen=True):
    """An image that had a tag from `pushed` until `replaced`."""

    digest: str
    pushed: str
    replaced: str


class TagHistory(msgspec.Struct, frozen=True, rename="camel"):
    """A tag's current image, and those before it.

    Attributes:
        namespace: the tag's scope. Empty for a cluster-wide tag.
        history: the replaced images, newest first.
        kept: the digests to which the tag can be pointed back, newest first.
    """

    digest: str
    by: str = ""
    namespace: str = ""
    is_rollback: bool = False
    history: tuple[ReplacedImage, ...] = ()
    kept: tuple[str, ...] = ()

    def digest_at(self, time: str) -> str:
        """Return the tag's image at a time in RFC 3339 format, or its oldest known image if that came later."""
        return next((entry.digest for entry in reversed(self.history) if entry.replaced > time), self.digest)

    def choose(self, name: Reference, wanted: str) -> str:
        """Return the digest that starts with `wanted`, or by default the previous one. Raises ApiError.

        After a rollback the default is the current image, so that repeating the command does not restore the bad one.
        """
        if wanted:
            prefix = wanted.removeprefix("sha256:")
            matches = [digest for digest in (self.digest, *self.kept) if digest.startswith(f"sha256:{prefix}")]
            if len(matches) == 1:
                return matches[0]
            problem = f"{wanted} matches {'several' if matches else 'none'} of the images of {name.familiar}"
            raise ApiError("BadRequest" if matches else "NotFound", f"{problem}. {self.describe_kept()}")
        if self.is_rollback:
            return self.digest
        if not self.kept:
            raise ApiError("NotFound", f"cannot roll back {name.familiar}. {self.describe_kept()}")
        return self.kept[0]

    def describe_kept(self) -> str:
        """Return a sentence that lists the kept images."""
        if not self.kept:
            return "The registry keeps no earlier image of this tag: build or load that version again"
        pushed = {entry.digest: entry.pushed for entry in reversed(self.history)}
        choices = ", ".join(f"{short_digest(digest)} (pushed {pushed[digest]})" for digest in self.kept)
        return f"--to accepts these earlier images: {choices}"

    def command(self, name: Reference, digest: str) -> str:
        """Return the command that points the tag back to an image."""
        return shell_command(
            "steer image rollback {} --to {}", name.familiar, short_digest(digest), namespace=self.namespace
        )
