"""The two steps of `up` for data that exists already: `check` changes nothing, and `bring` copies it."""

from __future__ import annotations

# Most runs of `up` copy no data.
__lazy_modules__ = [
    "steersman_cli.compose.intake",
    "steersman_cli.compose.intake._filling",
    "steersman_common.volumes",
    "steersman_storage.volumes.orphaned",
    "steersman_storage.volumes.transfer",
]

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path

from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.conversion.origins import LocalDirectory, NamedVolume
from steersman_cli.compose.intake import _asking, _filling, _localfiles, _needs, _placing, _verdict
from steersman_cli.compose.intake._filling import FILLED_WITH, DockerVolume, Fill
from steersman_cli.compose.intake._needs import IntakeError, Need, Needs
from steersman_cli.compose.intake._verdict import Verdict
from steersman_cli.compose.loading.project import Project
from steersman_common.notfound import ignoring, or_none
from steersman_common.volumes import builder
from steersman_common.volumes.hostdata import Copy, Findings, Survey
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.transfer import SimulatedNodeError

__all__ = ["Intake", "IntakeError"]


class Intake:
    """The existing data of one `up`. Its methods raise ApiError and IntakeError."""

    def __init__(
        self, client: AsyncClient, project: Project, conversion: Conversion, say: Callable[[str], None]
    ) -> None:
        self._client = client
        self._project = project
        self._conversion = conversion
        self._namespace = conversion.namespace
        self._say = say
        self._manifests = _needs.manifests(conversion)
        self._existing: dict[str, Document] = {}  # the namespace's claims
        self._unfinished: set[str] = set()  # those that wait for their files
        self._verdict = Verdict()
        self._fills: list[Fill] = []
        self._is_done = False
        self._empty_directories: dict[str, str] = {}  # the fingerprints of those that get a new claim, by claim

    @property
    def external_claims(self) -> list[Document]:
        """The claims that `bring` creates for external volumes."""
        return [fill.manifest for fill in self._fills if fill.claim not in self._manifests]

    async def check(self, *, starting: Collection[str], running: Collection[str], new: Collection[str]) -> None:
        """Refuse data that cannot be used, and plan the copies. The arguments are services."""
        if self._conversion.site.is_lab or not (self._conversion.origins or self._manifests):
            return
        await self._read_claims()
        needs = _needs.needs_of(
            self._project, self._conversion, self._existing, self._unfinished, starting, running, new
        )
        self._verdict = await self._judge(needs)
        directories = await asyncio.to_thread(self._read_directories, needs)
        if problems := self._verdict.problems:
            raise IntakeError("\n- ".join(["no service was changed, to protect the project's data:", *problems]))
        if directories or self._verdict.holders:
            self._fills = await self._plan(needs, directories)
        await asyncio.to_thread(self._note_changed_directories)

    async def bring(self) -> None:
        """Create the missing directories, and the claims that start with files. The namespace must exist."""
        if self._is_done:
            return
        self._is_done = True
        for note in self._verdict.notes:
            self._say(note)
        await self._create_directories()
        for name, fingerprint in self._empty_directories.items():
            marked = merge_patch(self._manifests[name], {"metadata": {"annotations": {FILLED_WITH: fingerprint}}})
            with ignoring("AlreadyExists"):
                await self._client.create(marked)
        for name, claim in self._existing.items():
            if name in self._conversion.origins and name not in self._unfinished and _needs.is_filling(claim):
                with ignoring("Forbidden"):  # the claim has its files, and an administrator's `up` will record that
                    await self._finish(claim)
        for fill in self._fills:
            try:
                claim = await _filling.run(self._client, fill, _filling.LineProgress(self._say))
            except (OSError, VolumeError) as error:
                raise IntakeError(f"cannot copy {fill.source}, so no service was started: {error}") from None
            await self._finish(claim)

    async def _read_claims(self) -> None:
        claims = (await self._client.list(CLAIMS, self._namespace)).items
        self._existing = {claim["metadata"]["name"]: claim for claim in claims}
        for name, claim in self._existing.items():
            if not _needs.is_filling(claim) or claim["status"]["phase"] != "Pending":
                continue
            volume = None
            with ignoring("Forbidden", "NotFound"):
                volume = await self._client.get(VOLUMES, claim["spec"]["volumeName"])
            if volume is None:
                self._unfinished.add(name)

    async def _judge(self, needs: Needs) -> Verdict:
        survey = _verdict.survey_for(needs)
        if survey is None:
            return Verdict()
        findings = Findings(is_administrator=False)
        has_new_claims = bool(needs.new_services) or any(need.is_new for need in needs.claims)
        with ignoring(*(() if has_new_claims else ("Forbidden",))):  # starting needs no right to create claims
            findings = await _asking.ask(self._client, survey)
        return _verdict.decide(needs, findings, [copy for copy in findings.copies if await self._is_elsewhere(copy)])

    async def _is_elsewhere(self, copy: Copy) -> bool:
        if copy.namespace == self._namespace:
            return False
        return await or_none(self._client.get(CLAIMS, copy.claim, copy.namespace)) is not None

    def _read_directories(self, needs: Needs) -> dict[str, Path]:
        """Return the directories of this machine that have files for new claims, by claim."""
        directories = {}
        for need in needs.claims:
            if not (need.is_new and isinstance(need.origin, LocalDirectory)):
                continue
            path = need.origin.path
            try:
                fingerprint, has_files = _localfiles.fingerprint(path), _binds.has_files(path)
            except OSError as error:
                self._verdict.problems.append(
                    f"{path} cannot be copied to the cluster: {error.filename}: {error.strerror}. "
                    "Run the first `up` as a user who can read it"
                )
                continue
            if has_files:
                directories[need.claim] = path
            elif need.is_unfinished:
                self._verdict.problems.append(_verdict.unfinished_problem(need, str(path), self._namespace))
            else:
                self._empty_directories[need.claim] = fingerprint
        return directories

    def _note_changed_directories(self) -> None:
        for claim, origin in self._conversion.origins.items():
            recorded = annotations_of(self._existing.get(claim)).get(FILLED_WITH)
            if recorded is None or not isinstance(origin, LocalDirectory):
                continue
            try:
                has_changed = _binds.has_files(origin.path) and _localfiles.fingerprint(origin.path) != recorded
            except OSError:
                continue  # the claim does not need these files
            if has_changed:
                self._verdict.notes.append(
                    f"Warning: {origin.path} has changed, but a writable directory is copied only once, so the claim "
                    f"{claim} keeps its own files. If the services only read it, add `:ro` to copy it with each release"
                )

    async def _plan(self, needs: Needs, directories: Mapping[str, Path]) -> list[Fill]:
        holders: dict[str, Sequence[str]] = {**self._verdict.holders, **dict.fromkeys(directories, ())}
        filled = [need for need in needs.claims if need.claim in holders]
        try:
            manifests = {need.claim: self._manifest_of(need) for need in filled}
            chosen = {}
            for claim, manifest in manifests.items():
                chosen[claim] = await _filling.class_of(self._client, self._existing.get(claim, manifest))
            placements = await _placing.place(
                self._client,
                self._conversion,
                holders,
                new=self._manifests.keys() - self._existing.keys(),
                replicated={claim for claim, each in chosen.items() if builder.settings_of_class(each).is_replicated},
            )
            fills = []
            for need in filled:
                node, holder = placements[need.claim]
                source = _source_of(need, holder)
                fills.append(
                    Fill(manifests[need.claim], source, node, chosen[need.claim], self._existing.get(need.claim))
                )
                await _filling.rehearse(self._client, fills[-1])
        except ApiError as error:
            if error.reason != "Forbidden":
                raise
            raise IntakeError(
                f"only an administrator may fill the claims {', '.join(holders)} with the files that exist for them, so "
                f"no service was changed ({error.message}). Ask an administrator to run the first `up`, or add `:ro` to a "
                "directory that the services only read"
            ) from None
        except SimulatedNodeError:
            return []  # the containers of a test cluster read no files
        except VolumeError as error:
            raise IntakeError(f"the project's files cannot be copied, so no service was changed: {error}") from None
        return fills

    def _manifest_of(self, need: Need) -> Document:
        if need.claim not in self._manifests and isinstance(need.origin, NamedVolume):
            return _needs.external_manifest(need.claim, need.origin, self._namespace)
        return self._manifests[need.claim]

    async def _create_directories(self) -> None:
        if not self._verdict.missing:
            return
        survey = Survey(self._namespace, self._project.name, directories=tuple(self._verdict.missing), creates=True)
        findings = await _asking.ask(self._client, survey)
        for directory in self._verdict.missing:
            if silence := findings.silent.get(directory.node):
                obstacle: str | None = silence.reason
            else:
                obstacle = findings.nodes[directory.node].directories[directory.path].obstacle
            if obstacle is not None:
                raise IntakeError(f"cannot create {directory.path} on {directory.node}: {obstacle}")

    async def _finish(self, claim: Document) -> None:
        try:
            await _filling.finish(self._client, claim, self._conversion.origins[claim["metadata"]["name"]])
        except VolumeError as error:
            raise IntakeError(str(error)) from None


def _source_of(need: Need, holder: str | None) -> DockerVolume | Path:
    if isinstance(need.origin, LocalDirectory):
        return need.origin.path
    assert isinstance(need.origin, NamedVolume)
    assert holder is not None
    return DockerVolume(holder, need.origin.name)
