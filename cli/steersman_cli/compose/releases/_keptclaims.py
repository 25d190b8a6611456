"""Says which data `down` has kept, and where that data is."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman_cli.compose.conversion import _binds
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command
from steersman_common.volumes import inplace


async def volume_of(client: AsyncClient, claim: Document) -> Document | None:
    """Return a claim's volume. It has the right node after a move, but few users may read it."""
    if name := claim["spec"].get("volumeName"):
        with ignoring("Forbidden", "NotFound"):
            volume: Document = await client.get("persistentvolumes", name)
            return volume
    return None


async def report(client: AsyncClient, namespace: str, claims: Iterable[Document], say: Callable[[str], None]) -> None:
    """Only its volume shows whether a claim still uses the directory that it has adopted."""
    volumes: list[str] = []
    copies: list[str] = []
    directories, warnings = [], []
    for claim in claims:
        name = claim["metadata"]["name"]
        if (place := _binds.place_of(claim)) is None:
            (copies if _binds.BIND_SOURCE in annotations_of(claim) else volumes).append(name)
        elif (volume := await volume_of(client, claim)) is None:
            warnings.append(
                f"the claim {name} was kept. Its volume cannot be read, so it is unknown whether {place.path} on node "
                f"{place.node} has the current data. Let an administrator repeat `down` before you use that directory"
            )
        elif inplace.is_in_place(volume):
            directories.append(name)
        else:
            warnings.append(
                f"{place.path} on node {place.node} is out of date: since a restore, a move or a recovery, only the "
                f"claim {name} has the current data. The claim was kept. Before Docker uses the directory, copy the "
                "data back (docs/operating/move-from-compose.md)"
            )
    if volumes:
        say(f"volumes were kept: {', '.join(volumes)}; `down --volumes` deletes the project's own")
    if copies:
        delete = shell_command("steer delete pvc {}", copies, namespace=namespace)
        say(f"the data of bind mounts was kept; `{delete}` deletes it")
    if directories:
        delete = shell_command("steer delete pvc {}", directories, namespace=namespace)
        say(f"the directories in place stay as they are, and in backups until `{delete}`")
    for warning in warnings:
        say(f"Warning: {warning}")
