"""The changes that the dashboard can make.

Each action is a function of a client. The same function runs first on a simulated copy of the cluster, for the
forecast, and then on the cluster.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final, Literal

import click
import msgspec

from steersman._client.rollouts import WORKLOADS
from steersman.answers import Patch
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.manifests import parsed_text
from steersman_cli.commands.admin.drain import drain_node, mark_unschedulable
from steersman_cli.commands.insight.fix import RESTART_NEEDED, apply_fix
from steersman_cli.commands.objects.generators.workloads import job_from_cronjob
from steersman_cli.commands.workloads.rollout import mark_restarted
from steersman_cli.commands.workloads.rollout_history import Rollback
from steersman_cli.compose.releases import _images, _jobs, _unsaved, lock
from steersman_cli.compose.releases._records import History
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.framework.errors import with_context
from steersman_cli.framework.manifests import parse_manifests
from steersman_cli.framework.merging import apply_edit
from steersman_cli.framework.session import Session, label_of
from steersman_common.backups.savedobjects import controller_of
from steersman_common.managers import Manager, manager_of
from steersman_storage.updates import Change, Update, update_object

DRAIN_TIMEOUT_S: Final = 120.0  # a browser waits for the answer; a drain that takes longer can be repeated
COMPOSE_TIMEOUT_S: Final = 120.0  # a browser waits for this answer too, and the action can be repeated
LOCK_TIMEOUT_S: Final = lock.DURATION_S + 10.0  # long enough to take over from a killed command
MAX_OWNERS: Final = 4  # owner references can form a cycle
QUOTED_PATCH: Final = re.compile(r"\AInvalid value: .*[}…]: ", re.DOTALL)  # the user has never seen that JSON
SOURCE: Final = "the YAML"  # the name of the editor's text in error messages


class _Action(msgspec.Struct, frozen=True, kw_only=True, rename="camel", tag_field="action"):
    """An action's parameters, as the dashboard sends them."""

    namespace: str = ""

    @property
    def recreated(self) -> str:
        """The object that the action creates again if it deletes it, for `forecast_rows`."""
        return ""

    async def check(self, session: Session, client: AsyncClient) -> None:
        """Refuse the change for a reason that objects do not show. Raises ApiError, click.ClickException."""

    @asynccontextmanager
    async def locked(self, session: Session, client: AsyncClient) -> AsyncIterator[AsyncClient]:  # noqa: ARG002
        """Keep out the commands that must not run during the change, and yield the client for it."""
        yield client

    async def perform(self, client: AsyncClient) -> list[str]:
        """Make the change, and return the server's warnings. Raises ApiError, click.ClickException."""
        raise NotImplementedError


class Apply(_Action, frozen=True, tag="apply"):
    """`steer apply`. `namespace` is for the objects that name none."""

    text: str

    async def perform(self, client: AsyncClient) -> list[str]:
        manifests = list(parse_manifests(SOURCE, self.text))
        if not manifests:
            raise click.ClickException("the YAML contains no objects")
        warnings = _repeated_keys(self.text)
        for manifest in manifests:
            document = manifest.document
            (result,) = await client.apply([document], namespace=self.namespace, validation="STRICT")
            label = label_of(document["apiVersion"], document["kind"], manifest.name)
            if result.error is not None:
                raise with_context(f"cannot apply {label}", result.error)
            warnings += result.warnings
            if result.outcome == "CHANGED":
                warnings += [f"{label}: {text}" for text in await _revert_warnings(client, result.document)]
        return warnings


class Fix(_Action, frozen=True, tag="fix"):
    """`steer why --fix`."""

    patch: Patch

    @property
    def recreated(self) -> str:
        return label_of(self.patch.object.api_version, self.patch.object.kind, self.patch.object.name)

    async def perform(self, client: AsyncClient) -> list[str]:
        return [*await apply_fix(client, self.patch), *(f"{RESTART_NEEDED} {step}" for step in self.patch.next_steps)]


class Compose(_Action, frozen=True, tag="compose"):
    """`steer compose stop`, `start`, `restart` and `down`. Without the Compose file, services have no order."""

    project: str
    verb: Literal["stop", "start", "restart", "down"]

    @asynccontextmanager
    async def locked(self, session: Session, client: AsyncClient) -> AsyncIterator[AsyncClient]:
        if client._is_simulated:  # noqa: SLF001 - nobody renews or releases a lock in a forecast
            yield client
            return
        said: list[str] = []
        async with session.connect() as lock_client, AsyncExitStack() as stack:
            force = self.verb in ("stop", "down")
            holding = lock.held(lock_client, self.project, self.namespace, self.verb, said.append, force=force)
            try:
                async with asyncio.timeout(LOCK_TIMEOUT_S):
                    held = await stack.enter_async_context(holding)
            except TimeoutError:
                raise click.ClickException(" ".join([*said[-1:], "Nothing was changed: try again later."])) from None
            yield await stack.enter_async_context(held.guard(client))
            if self.verb == "down":  # the registry is no part of a forecast, so `perform` leaves it alone
                cluster = replace(session.registry_config(), namespace=self.namespace)
                await asyncio.to_thread(_images.prune, cluster, self.project, [])

    async def perform(self, client: AsyncClient) -> list[str]:
        messages: list[str] = []
        remover = Remover(client, self.project, self.namespace, messages.append, quiet=True)
        if not (services := await remover.services()):
            raise click.ClickException(f"project {self.project} has no services in namespace {self.namespace}")
        if self.verb in ("stop", "restart") and (risks := await _unsaved.at_risk(client, services)):
            raise click.ClickException(_unsaved.refusal(services, risks, "Stopping"))
        if self.verb == "restart":
            history = History(client, self.project, self.namespace)
            await history.load()
            if migrations := _jobs.recorded_migrations(history, services):
                raise click.ClickException(
                    f"nothing was restarted, because service {', '.join(migrations)} is still running. "
                    "Try again when it has finished"
                )
        try:
            async with asyncio.timeout(COMPOSE_TIMEOUT_S):
                if self.verb == "down":
                    await remover.down(services, None, volumes=False, whole=True, grace=None)
                elif self.verb != "start":
                    await remover.stop(services, None, restarting=self.verb == "restart")
        except TimeoutError:
            raise click.ClickException(
                f"the pods are still stopping after {COMPOSE_TIMEOUT_S:g} s: repeat the action when they are gone"
            ) from None
        if self.verb in ("start", "restart"):
            for name, service in (await remover.services()).items():
                if service.is_halted or service.kind != "jobs" or service.idle():
                    await remover.resume(service)
                elif all(container.pod.finished for container in service.containers):
                    messages.append(
                        f"service {name} has exited: run it again with `{service.command('start {}', name)}`"
                    )
        return messages


class _ObjectAction(_Action, frozen=True, kw_only=True):
    """An action on the object that a page shows."""

    api_version: str
    kind: str
    name: str
    uid: str

    @property
    def type(self) -> str:
        return f"{self.api_version}/{self.kind}"

    async def read(self, client: AsyncClient) -> Document:
        """Read the object. Fail if it has been deleted and recreated since the page was loaded."""
        document: Document = await client.get(self.type, self.name, self.namespace)
        if document["metadata"].get("uid") != self.uid:
            raise click.ClickException(
                f"{self.kind} {self.name} was deleted and created again: close this dialog and try again"
            )
        return document

    def check_has_rollouts(self) -> None:
        if self.api_version != "apps/v1" or self.kind not in WORKLOADS:
            raise click.ClickException(f"a {self.kind} has no rollouts")

    async def update(self, client: AsyncClient, change: Change, subresource: str = "") -> Update:
        options = client.options(validation="STRICT")
        return await update_object(
            client, self.type, self.name, self.namespace, change, subresource=subresource, uid=self.uid, options=options
        )


class Scale(_ObjectAction, frozen=True, tag="scale"):
    """`steer scale`."""

    replicas: int

    async def perform(self, client: AsyncClient) -> list[str]:
        warnings = await _revert_warnings(client, await self.read(client))
        with suppress(ApiError):  # the user may lack the permission
            for autoscaler in (await client.list("autoscaling/v2/HorizontalPodAutoscaler", self.namespace)).items:
                target = autoscaler["spec"]["scaleTargetRef"]
                if self.replicas and (target["kind"], target["name"]) == (self.kind, self.name):  # 0 turns it off
                    name = f"HorizontalPodAutoscaler {autoscaler['metadata']['name']}"
                    warnings.append(Manager(name, "its minReplicas or maxReplicas").warning)
        update = await self.update(client, lambda scale: scale.update(spec={"replicas": self.replicas}), "scale")
        return [*warnings, *update.warnings]


class Restart(_ObjectAction, frozen=True, tag="restart"):
    """`steer rollout restart`."""

    async def perform(self, client: AsyncClient) -> list[str]:
        self.check_has_rollouts()
        return list((await self.update(client, mark_restarted)).warnings)


class RollBack(_ObjectAction, frozen=True, tag="rollback"):
    """`steer rollout undo`. Revision 0 is the previous one."""

    revision: int = 0

    async def check(self, session: Session, client: AsyncClient) -> None:
        self.check_has_rollouts()
        await Rollback(client, self.revision, session).change(await self.read(client))

    async def perform(self, client: AsyncClient) -> list[str]:
        self.check_has_rollouts()
        update = await self.update(client, Rollback(client, self.revision).change)
        return [*await _revert_warnings(client, update.before), *update.warnings]


class Delete(_ObjectAction, frozen=True, tag="delete"):
    """`steer delete --no-wait`."""

    async def perform(self, client: AsyncClient) -> list[str]:
        warnings = await _revert_warnings(client, await self.read(client))
        result = await client.delete(self.type, self.name, self.namespace, propagation="Background", uid=self.uid)
        return [*warnings, *result.warnings]


class Cordon(_ObjectAction, frozen=True, tag="cordon"):
    """`steer cordon` and `steer uncordon`."""

    unschedulable: bool

    async def perform(self, client: AsyncClient) -> list[str]:
        update = await self.update(client, partial(mark_unschedulable, unschedulable=self.unschedulable))
        return list(update.warnings)


class Drain(_ObjectAction, frozen=True, tag="drain"):
    """`steer drain --ignore-daemonsets`."""

    force: bool = False
    delete_emptydir_data: bool = False

    async def perform(self, client: AsyncClient) -> list[str]:
        await self.read(client)
        await drain_node(
            client, self.name, force=self.force, delete_emptydir_data=self.delete_emptydir_data, timeout=DRAIN_TIMEOUT_S
        )
        return []


class RunNow(_ObjectAction, frozen=True, tag="run"):
    """`steer create job JOB --from cronjob/NAME`."""

    job: str

    async def perform(self, client: AsyncClient) -> list[str]:
        await self.read(client)
        job = await job_from_cronjob(Session(namespace=self.namespace), client, self.job, f"cronjob.batch/{self.name}")
        await client.create({"apiVersion": "batch/v1", "kind": "Job", **job}, namespace=self.namespace)
        return []


class Edit(_ObjectAction, frozen=True, tag="edit"):
    """`steer edit`: only the difference between `original` and `text` is written.

    Others' changes to other fields are kept. If someone has changed an edited field meanwhile, the edit is refused,
    unless that field is in `overwrite`.
    """

    original: str
    text: str
    overwrite: tuple[str, ...] = ()

    async def perform(self, client: AsyncClient) -> list[str]:
        original, edited = _only_document(self.original), _only_document(self.text)
        if _identity(edited) != _identity(original):
            raise click.ClickException(
                "an edit cannot change apiVersion, kind, name or namespace. To create a copy, use Apply YAML"
            )
        try:
            update = await self.update(client, partial(apply_edit, original, edited, overwrite=self.overwrite))
        except ApiError as error:
            if reasons := [cause.message for cause in error.causes if cause.field == "patch"]:
                raise click.ClickException(QUOTED_PATCH.sub("", reasons[0])) from None
            raise
        return [*_repeated_keys(self.text), *await _revert_warnings(client, update.before), *update.warnings]


Action = Apply | Fix | Compose | Scale | Restart | RollBack | Delete | Cordon | Drain | RunNow | Edit


async def _revert_warnings(client: AsyncClient, document: Document) -> list[str]:
    """Warn if a controller or a tool will revert a change. Name the topmost controller that the user can find."""
    if controller_of(document).get("kind") in ("Job", "CronJob"):
        return []  # they do not restore a run
    namespace = document["metadata"].get("namespace", "")
    with suppress(ApiError):
        for _ in range(MAX_OWNERS):
            if not (reference := controller_of(document)):
                break
            owner = await client.get(f"{reference['apiVersion']}/{reference['kind']}", reference["name"], namespace)
            if not controller_of(owner):
                break
            document = owner
    return [manager.warning] if (manager := manager_of(document)) else []


def _repeated_keys(text: str) -> list[str]:
    """Return a warning for each duplicate key in a valid YAML text."""
    warnings: list[str] = []
    parsed_text(text, warnings)
    return warnings


def _only_document(text: str) -> Document:
    manifests = list(parse_manifests(SOURCE, text))
    if len(manifests) != 1:
        raise click.ClickException(f"the YAML must contain one object, not {len(manifests)}")
    return manifests[0].document


def _identity(document: Document) -> tuple[Any, ...]:
    metadata = document.get("metadata") or {}
    return document["apiVersion"], document["kind"], metadata.get("namespace"), metadata.get("name")
