"""What `up` checks before it changes anything. Each check raises StartError."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.compose.conversion._claims import SERVICE, project_of
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases import _takeover, _unsaved
from steersman_cli.compose.releases._pinning import key_of
from steersman_cli.compose.releases._removal import VOLUMES
from steersman_cli.compose.releases._scope import Target
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.backups import savedobjects


async def unsaved_data(
    client: AsyncClient, conversion: Conversion, replaced: Mapping[str, Service], renewed: Collection[str]
) -> None:
    """Refuse to replace a container that has the only copy of some files. The user gives up those of `renewed`."""
    risks = {
        name: await _takeover.paths_at_risk(client, service, conversion, name) for name, service in replaced.items()
    }
    risks = {name: paths for name, paths in risks.items() if paths}
    risks = risks or await _unsaved.at_risk(client, {name: replaced[name] for name in replaced.keys() - set(renewed)})
    if risks:
        raise StartError(
            f"{_unsaved.refusal(replaced, risks, 'Replacing')}. To start only the other services, use `up --no-recreate`"
        )


def owners(target: Target, documents: Sequence[Document], existing: Mapping[str, Service]) -> None:
    """Refuse to overwrite a workload, Service or Ingress of another project.

    Earlier versions allowed that, so an alias of a service that already exists only causes a warning.
    """
    for own in documents:
        other = target.objects.live.get(key_of(own))
        if other is None or project_of(other) == target.project or own["kind"] == "NetworkPolicy":
            continue
        clash = f"{savedobjects.display_name(other)} belongs to the project {project_of(other)}"
        remedy = "Rename it in one of the projects, or choose another namespace with -n"
        if own["spec"].get("selector", {}).get(SERVICE) not in existing:
            raise StartError(f"{clash}, so no service was changed. {remedy}")
        target.say(f"Warning: {clash} too, and is overwritten. {remedy}")


async def mounts(client: AsyncClient, conversion: Conversion, name: str, namespace: str) -> None:
    """Refuse a mount that is impossible."""
    if name in conversion.obstacles:
        raise StartError(f"service {name} cannot start: {conversion.obstacles[name]}")
    required = [source for source, create in conversion.sources.get(name, {}).items() if not create]
    if required:
        await asyncio.to_thread(_on_sources, name, required, Path.stat)
    shared_names = {document["metadata"]["name"] for document in conversion.shared}
    references = (
        ("persistentVolumeClaim", "claimName", VOLUMES),
        ("configMap", "name", "configmaps"),
        ("secret", "secretName", "secrets"),
    )
    for volume in conversion.services[name][-1]["spec"]["template"]["spec"].get("volumes", ()):
        for source, key, kind in references:
            if source not in volume or (external := volume[source][key]) in shared_names:
                continue
            if not (await client.list(kind, namespace, fields=f"metadata.name={external}")).items:
                raise StartError(
                    f"service {name} mounts the external {source} {external}, which does not exist: "
                    f"create it in the namespace {namespace}"
                )


async def create_sources(conversion: Conversion, names: Iterable[str]) -> None:
    """Create the missing source directories of bind mounts, once all checks have passed.

    They then belong to the user. The node would create them as root.
    """

    def create(path: Path) -> None:
        if not path.exists():
            path.mkdir(parents=True)

    for name in names:
        if sources := [source for source, creates in conversion.sources.get(name, {}).items() if creates]:
            await asyncio.to_thread(_on_sources, name, sources, create)


def _on_sources(service: str, sources: Iterable[str], action: Callable[[Path], object]) -> None:
    for source in sources:
        try:
            action(Path(source))
        except PermissionError:
            continue  # the node may have the permission that this user lacks
        except OSError as error:
            raise StartError(f"service {service} cannot mount {source}: {error.strerror}") from None
