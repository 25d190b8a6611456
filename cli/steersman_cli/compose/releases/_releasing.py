"""Records a release while it is applied, and deletes what no record needs any more."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from steersman.config import ClusterConfig
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.compose.conversion import _ingresses
from steersman_cli.compose.conversion._names import is_version
from steersman_cli.compose.releases import _images, _pinning, _states
from steersman_cli.compose.releases._applying import Application
from steersman_cli.compose.releases._contents import Contents
from steersman_cli.compose.releases._objects import FILE_KINDS
from steersman_cli.compose.releases._records import History, Record
from steersman_cli.compose.releases._removal import REVISIONS
from steersman_cli.compose.releases._scope import Target
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.backups.savedobjects import mappings
from steersman_common.images.reference import short_digest
from steersman_common.notfound import ignoring
from steersman_common.pods.composereleases import Image, State

ERROR_LENGTH: Final = 2000  # of the message in a record
_POD_OWNERS: Final = (*_states.WORKLOADS, "statefulsets", "cronjobs", *REVISIONS, "pods")


@dataclass(frozen=True, slots=True)
class Author:
    """Who changes a project. `holder` is the identity in the project's lock."""

    user: str | None = None
    holder: str | None = None


class Releaser:
    """Applies the releases of one command. Without `cluster`, the registry is left alone."""

    def __init__(self, target: Target, history: History, author: Author, cluster: ClusterConfig | None) -> None:
        self.target = target
        self.history = history
        self._author = author
        self._cluster = cluster

    async def begin(self, contents: Contents, images: Mapping[str, Image], **fields: Any) -> Record:
        """Write a pending record, with more `fields` of its summary."""
        record = await self.history.add(contents, images, user=self._author.user, holder=self._author.holder, **fields)
        await self._keep_images(record)
        return record

    async def record_found(self, contents: Contents, existing: Mapping[str, Service]) -> None:
        """Record the release that an earlier version has started."""
        await self._keep_images(await self.history.add(contents, images_of(contents, existing), is_found=True))

    async def apply(self, record: Record | None, application: Application, timeout_s: float) -> None:
        """Apply a release up to its success, and record the outcome. Raises StartError and ApiError."""
        try:
            await application.add_networks()
            await application.start(timeout_s)
            await application.switch()
        except (StartError, ApiError) as error:
            if record is not None:
                service = (error.service or None) if isinstance(error, StartError) else None
                with suppress(ApiError):  # it then shows as interrupted
                    await self.history.update(
                        record, state=State.FAILED, error=problem_of(error)[:ERROR_LENGTH], failed_service=service
                    )
            raise
        if record is not None:
            images = images_of(record.contents, application.existing, record.summary.images)
            await self.history.update(record, state=State.SUCCEEDED, images=images)

    async def missing_images(self, images: Mapping[str, Image]) -> list[str]:
        return await asyncio.to_thread(_images.missing, self._cluster, images) if self._cluster else []

    async def point_tags(self, images: Mapping[str, Image]) -> None:
        """Make the next `up` without --build start these images."""
        if self._cluster is None:
            return
        digests = {image.name: image.digest or "" for image in images.values()}
        try:
            for name in await asyncio.to_thread(_images.point_tags, self._cluster, images):
                self.target.say(f"image/{name} points to {short_digest(digests[name])} again")
        except ApiError as error:
            self.target.say(f"Warning: cannot point the image tags at this release: {error.message}")

    async def point_tags_back(self, contents: Contents, images: Mapping[str, Image], later: Collection[Record]) -> None:
        """Point back the tags of those images that a `later` release has changed. Others may have a build that waits."""
        changed = {}
        for name in sorted(images, key=lambda name: not contents.services[name].is_job):  # the last one wins a tag
            if any(record.summary.images.get(name, images[name]) != images[name] for record in later):
                changed[name] = images[name]
        await self.point_tags(changed)

    async def finish(self, application: Application, timeout_s: float) -> None:
        """Remove what a release that has succeeded lacks. Raises StartError."""
        try:
            await application.finish(timeout_s)
        except (StartError, ApiError) as error:
            raise StartError(
                f"{self.history.current} runs, but not all of the one before is removed: {problem_of(error)}. "
                "Repeat `up` to remove it"
            ) from None

    async def tidy(self, withdrawn: Collection[Record] = (), needed: Collection[_pinning.FileKey] = ()) -> None:
        """Delete what no release needs any more. If that fails, the next release tries again."""
        try:
            if withdrawn:
                await self._forget_revisions(withdrawn)
            await self._prune(needed)
        except (StartError, ApiError) as error:
            self.target.say(f"Warning: cannot delete the remains of old releases: {problem_of(error)}")

    async def _forget_revisions(self, withdrawn: Collection[Record]) -> None:
        """Delete the revisions of failed releases, so that no `rollout undo` starts one."""
        existing = await self.target.remover.services()
        hashes = {_states.config_hash(plan.workload) for each in withdrawn for plan in each.contents.services.values()}
        for record in self.history.succeeded:
            hashes -= {_states.config_hash(plan.workload) for plan in record.contents.services.values()}
        hashes -= {_states.config_hash(service.workload) for service in existing.values()}

        def is_withdrawn(revision: Document) -> bool:
            return _states.config_hash(revision.get("data", revision)) in hashes

        await self.target.remover.delete_revisions(existing.values(), is_withdrawn)

    async def _prune(self, needed: Collection[_pinning.FileKey]) -> None:
        """Delete old records, and the images' tags and the files that nothing names any more."""
        target = self.target
        await self.history.prune()
        if self._cluster is not None:
            summaries = [record.summary for record in self.history.records]
            await asyncio.to_thread(_images.prune, self._cluster, target.project, summaries)
        files = {_pinning.key_of(each): each for each in target.objects.own(FILE_KINDS)}
        unused = {key for key in files.keys() - set(needed) if is_version(key[1])}
        unused -= _ingresses.login_secrets(target.objects.live.values())  # a rollback keeps a host's login
        for record in self.history.records:
            unused -= record.contents.files()
        if not unused:
            return
        with ignoring("Forbidden"):
            for kind in _POD_OWNERS:
                for spec in mappings((await target.client.list(kind, target.namespace)).items):
                    unused -= _pinning.mounted_files(spec) if "containers" in spec else set()
            for key in sorted(unused):
                await target.objects.delete(files[key])

    async def _keep_images(self, record: Record) -> None:
        if self._cluster is not None:
            await asyncio.to_thread(_images.keep, self._cluster, record.summary)


def images_of(
    contents: Contents, existing: Mapping[str, Service], known: Mapping[str, Image] | None = None
) -> dict[str, Image]:
    """Return a release's images. One that nodes pull has the digest that runs, or else the one that is `known`."""
    images = {}
    for name, plan in contents.services.items():
        image, earlier = plan.image, (known or {}).get(name)
        is_running = name in existing and plan.is_run_by(existing[name])
        if image.digest is None and is_running and not plan.is_in_registry:
            image = msgspec.structs.replace(image, digest=running_digest(existing[name]))
        if image.digest is None and earlier is not None and earlier.name == image.name:
            image = msgspec.structs.replace(image, digest=earlier.digest)
        images[name] = image
    return images


def running_digest(service: Service) -> str | None:
    """Return the digest of a service's present containers, if they agree."""
    digests = {container.status.image_id.partition("@")[2] for container in service.current} - {""}
    return digests.pop() if len(digests) == 1 else None


def problem_of(error: StartError | ApiError) -> str:
    """Return an error's message, without the advice that holds only while the failed container exists."""
    return error.message if isinstance(error, ApiError) else str(error).removesuffix(f": {error.advice}")
