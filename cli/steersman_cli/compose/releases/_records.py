"""Reads, writes and prunes the records of a project's releases. `composereleases` has their format."""

from __future__ import annotations

import base64
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, Final

import msgspec

from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.document import Document
from steersman_cli.compose.releases import _contents
from steersman_cli.compose.releases._contents import Contents
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.notfound import ignoring
from steersman_common.pods import composereleases
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.composereleases import OBJECTS_KEY, RELEASE, SUMMARY_KEY, Image, Release, State
from steersman_common.text.shell import shell_command

KEPT: Final = 10  # records, besides the current release's
GIT_TIMEOUT_S: Final = 10.0
UNFINISHED: Final = (State.PENDING, State.FAILED, State.INTERRUPTED)  # some services may run such a release


@dataclass
class Record:
    """A stored release."""

    summary: Release
    namespace: str
    encoded: str

    @property
    def number(self) -> int:
        return self.summary.number

    @property
    def origin(self) -> int:
        """The number under which this release first ran."""
        return self.number if self.summary.restores is None else self.summary.restores

    @property
    def name(self) -> str:
        return composereleases.record_name(self.summary.project, self.number)

    @cached_property
    def contents(self) -> Contents:
        """Raises StartError if the record is damaged."""
        try:
            return _contents.decode(base64.b64decode(self.encoded), self.summary.project, self.namespace)
        except ValueError as error:
            delete = shell_command("steer delete configmap {}", self.name, namespace=self.namespace)
            raise StartError(
                f"the record of release {self.number} is damaged: {error}. Delete it with `{delete}`"
            ) from None

    def __str__(self) -> str:
        summary = self.summary
        facts = [f"commit {summary.commit[:7]}{' with changes' if summary.dirty else ''}"] if summary.commit else []
        if summary.user:
            facts.append(f"by {summary.user}")
        return f"release {self.number} ({', '.join(facts)})" if facts else f"release {self.number}"


class History:
    """The records of one project, oldest first. Only the holder of the project's lock may write them."""

    def __init__(self, client: AsyncClient, project: str, namespace: str) -> None:
        self.records: list[Record] = []
        self._client = client
        self._project = project
        self._namespace = namespace
        self._next_number = 1

    async def load(self) -> None:
        listed = await self._client.list("configmaps", self._namespace, labels=composereleases.selector(self._project))
        for config_map in listed.items:
            if (summary := composereleases.summary_of(config_map)) is not None:
                encoded = (config_map.get("binaryData") or {}).get(OBJECTS_KEY, "")
                self.records.append(Record(summary, self._namespace, encoded))
            with suppress(ValueError):  # an unreadable record keeps its number too
                self._next_number = max(self._next_number, int(config_map["metadata"]["labels"][RELEASE]) + 1)
        self.records.sort(key=lambda record: record.number)

    @property
    def succeeded(self) -> list[Record]:
        return [record for record in self.records if record.summary.state is State.SUCCEEDED]

    @property
    def current(self) -> Record | None:
        return next(reversed(self.succeeded), None)

    @property
    def unfinished(self) -> list[Record]:
        """The releases since the current one that have neither succeeded nor been taken back."""
        current = self.current
        later = [record for record in self.records if current is None or record.number > current.number]
        return [record for record in later if record.summary.state in UNFINISHED]

    async def add(
        self, contents: Contents, images: Mapping[str, Image], *, is_found: bool = False, **fields: Any
    ) -> Record:
        """Write a pending release with these `fields` of `Release`, or one that `is_found` running."""
        for record in self.records:
            if record.summary.state is State.PENDING:
                await self.update(record, state=State.INTERRUPTED)
        summary = Release(
            project=self._project,
            number=0 if is_found and self._next_number == 1 and not self.records else self._next_number,
            state=State.SUCCEEDED if is_found else State.PENDING,
            time=SystemClock().now().replace(microsecond=0),
            images=dict(images),
            **fields,
        )
        record = Record(summary, self._namespace, base64.b64encode(_contents.encode(contents)).decode())
        labels = {COMPOSE_PROJECT: self._project, RELEASE: str(record.number)}
        config_map = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": record.name, "namespace": self._namespace, "labels": labels},
            "data": _data(summary),
            "binaryData": {OBJECTS_KEY: record.encoded},
        }
        await self._client.create(config_map)
        self.records.append(record)
        self._next_number = record.number + 1
        return record

    async def update(self, record: Record, **fields: Any) -> None:
        """Change some fields of a release's summary."""
        summary = msgspec.structs.replace(record.summary, **fields)
        await self._client.patch("configmaps", record.name, {"data": _data(summary)}, self._namespace)
        record.summary = summary

    async def prune(self) -> None:
        """Delete all but the newest records. The current release stays, and so does the one before it."""
        needed = [self.current, self.before_current()]
        for record in self.records[:-KEPT]:
            if record not in needed:
                with ignoring("NotFound"):
                    await self._client.delete("configmaps", record.name, self._namespace)
                self.records.remove(record)

    def before_current(self) -> Record | None:
        """Return the release that ran before the current one first did. So a second rollback goes further back."""
        if (current := self.current) is None:
            return None
        earlier = [record for record in self.succeeded if record.number < current.origin]
        return next(reversed(earlier), None)


def commit_of(directory: Path) -> dict[str, Any]:
    """Return the fields `commit` and `dirty` for a directory, or none if it is not in a Git work tree."""
    command = ["git", "-C", str(directory), "describe", "--always", "--dirty", "--abbrev=64", "--exclude=*"]
    try:
        result = subprocess.run(command, capture_output=True, text=True, check=True, timeout=GIT_TIMEOUT_S)
    except (OSError, subprocess.SubprocessError):
        return {}
    commit, _, dirty = result.stdout.strip().partition("-")
    return {"commit": commit, "dirty": bool(dirty)}


def _data(summary: Release) -> Document:
    return {SUMMARY_KEY: msgspec.json.encode(summary).decode()}
