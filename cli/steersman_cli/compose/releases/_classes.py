"""Checks the storage classes of a project's claims, before `up` changes anything."""

from __future__ import annotations

from collections.abc import Iterable

from steersman.document import Document, annotations_of
from steersman_cli.compose.releases import _ownership
from steersman_cli.compose.releases._pinning import key_of
from steersman_cli.compose.releases._scope import Target
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command
from steersman_common.volumes import builder, failover, local
from steersman_common.volumes.classes import class_name
from steersman_common.wellknown import DEFAULT_CLASS_ANNOTATION


async def check(target: Target, manifests: Iterable[Document]) -> None:
    """Raise StartError for a class that does not exist, or that is not the class of the existing claim."""
    for claim in manifests:
        if claim["kind"] != "PersistentVolumeClaim":
            continue
        live = target.objects.live.get(key_of(claim))
        if class_name(claim) and (live is None or class_name(live) != class_name(claim)):
            await _check_exists(target, claim)
        if live is None:
            continue
        if _has_other_class(claim, live):
            raise StartError(await _refusal(target, claim, live))
        if _loses_limit(claim, live):
            await _warn_of_image(target, live)


async def _check_exists(target: Target, claim: Document) -> None:
    name = class_name(claim)
    with ignoring("Forbidden"):  # the claim's events then say it
        names = sorted(each["metadata"]["name"] for each in await target.client.list("storageclasses"))
        if name in names:
            return
        hint = "Docker's volume plug-ins are not supported"
        if name == failover.CLASS:
            hint = f"It is created when every node has Btrfs. If a node lacks Btrfs, {failover.NEEDS_BTRFS}"
        raise StartError(
            f"the volume {claim['metadata']['name']} has `driver: {name}`, but the cluster's storage classes are "
            f"{', '.join(names) or 'none'}. {hint}"
        )


def _has_other_class(claim: Document, live: Document) -> bool:
    """A volume without a driver accepts any class, unless the file has named that class before."""
    if class_name(claim):
        return class_name(claim) != class_name(live)
    return bool(class_name(_ownership.applied(live)))


async def _refusal(target: Target, claim: Document, live: Document) -> str:
    name, current = claim["metadata"]["name"], class_name(live)
    wanted = class_name(claim) or await _default_class(target)
    if wanted == current:
        return f"the claim {name} was created with `driver: {current}`, so no service was changed. Keep that line in the file"
    problem = f"the claim {name} has the storage class {current or 'none'}, and not {wanted}, so no service was changed"
    if not live["spec"].get("volumeName"):
        delete = shell_command("steer delete pvc {}", name, namespace=target.namespace)
        return f"{problem}. It has no data yet: run `{delete}`, and repeat this command"
    template, values = "steer volume move {} --class {}", [name, wanted]
    if annotations_of(claim).get(local.UNLIMITED) != "true":
        template += " --size {}"
        values.append(claim["spec"]["resources"]["requests"]["storage"])
    move = shell_command(template, *values, namespace=target.namespace)
    return f"{problem}. To move its data, run `{move}`, which says how to stop its pods. Then repeat this command"


async def _default_class(target: Target) -> str:
    with ignoring("Forbidden"):
        for storage_class in await target.client.list("storageclasses"):
            if annotations_of(storage_class).get(DEFAULT_CLASS_ANNOTATION) == "true":
                return str(storage_class["metadata"]["name"])
    return "local"


def _loses_limit(claim: Document, live: Document) -> bool:
    return annotations_of(claim).get(local.UNLIMITED) == "true" and local.UNLIMITED not in annotations_of(live)


async def _warn_of_image(target: Target, live: Document) -> None:
    """Say that a claim of an earlier version keeps its limit, because its data is in a disk image."""
    if not live["spec"].get("volumeName"):
        return
    with ignoring("Forbidden", "NotFound"):
        volume = await target.client.get("persistentvolumes", live["spec"]["volumeName"])
        if builder.is_convertible(volume):
            name, node = live["metadata"]["name"], annotations_of(volume)[local.SELECTED_NODE]
            move = shell_command("steer volume move {} --to {}", name, node, namespace=target.namespace)
            target.say(
                f"Warning: the claim {name} is a disk image of {builder.attainable_capacity(volume)}. To remove that "
                f"limit, run `{move}`, which says how to stop its pods"
            )
