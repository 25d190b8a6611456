"""The pods that have a volume mounted, or wait for it: how to stop them, and how to send them to its new node."""

from __future__ import annotations

import json
from contextlib import suppress
from functools import partial
from typing import Final

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_common.backups.savedobjects import controller_of, display_name, is_ephemeral_claim
from steersman_common.notfound import ignoring
from steersman_common.pods import stopping
from steersman_common.text.shell import shell_command
from steersman_common.volumes import inplace
from steersman_common.volumes.data import claim_users
from steersman_common.volumes.listing import Volume
from steersman_storage.volumes.orphaned import CLAIMS, VolumeError
from steersman_storage.volumes.transfer import Progress

RETENTION: Final = "persistentVolumeClaimRetentionPolicy"
_EPHEMERAL: Final = (
    "The claim is an ephemeral volume, which is deleted when the pod stops. Save its files with `steer cp`"
)


async def _pods_using(client: AsyncClient, volume: Volume) -> list[Pod]:
    """Return the scheduled, unfinished pods that use the volume's claim."""
    namespace, _, claim = volume.claim.partition("/")
    pods = (await client.list(Pod, namespace)).items if claim else ()
    return claim_users(pods, claim)


async def check_unused(client: AsyncClient, *volumes: Volume) -> None:
    """Raises VolumeError, with the advice for all pods that use the volumes. The servers refuse too, without advice."""
    facts, advice = [], []
    stopped: dict[str, dict[str, None]] = {}  # the names of the pods, by namespace
    for volume in volumes:
        if not (pods := await _pods_using(client, volume)):
            continue
        users = f"the pod {pods[0].key} uses" if len(pods) == 1 else f"the pods {', '.join(p.key for p in pods)} use"
        facts.append(f"{users} the claim {volume.claim}")
        if is_ephemeral_claim(await client.get(CLAIMS, volume.claim.partition("/")[2], pods[0].namespace)):
            advice.append(_EPHEMERAL)
            continue
        for pod in pods:
            if stopping.is_stopped(pod):
                stopped.setdefault(pod.namespace, {})[pod.name] = None
            else:
                advice.append(await _how_to_stop(client, pod))
    for namespace, names in stopped.items():
        delete = shell_command("steer delete pod {}", list(names), namespace=namespace)
        advice.append(
            f"Stopped containers still have their volumes mounted. Run `{delete}`, which deletes their logs and their "
            "files outside volumes. The services stay stopped"
        )
    if facts:
        raise VolumeError(". ".join(["; ".join(facts), *dict.fromkeys(advice)]))


async def _how_to_stop(client: AsyncClient, pod: Pod) -> str:
    """Advise a way to stop a running pod that does not delete its claim."""
    workload = document = pod.to_dict()
    with suppress(ApiError):
        for kinds in (("ReplicaSet", "StatefulSet"), ("Deployment",)):
            if (owner := controller_of(workload)).get("kind") in kinds:
                workload = await client.get(f"{owner['apiVersion']}/{owner['kind']}", owner["name"], pod.namespace)
    name, command = display_name(workload), partial(shell_command, namespace=pod.namespace)
    if controller_of(workload):  # an unknown controller may delete the claims of a workload that is scaled down
        advice = f"pause its {controller_of(workload)['kind']} in a way that keeps the claim"
    elif workload is document:
        advice = f"save its manifest, and run `{command('steer delete {}', name)}`"
    else:
        advice = f"run `{command('steer scale {} --replicas 0', name)}`"
        if workload["spec"].get(RETENTION, {}).get("whenScaled") == "Delete":
            patch = command("steer patch {} -p {}", name, json.dumps({"spec": {RETENTION: {"whenScaled": "Retain"}}}))
            advice = f"scaling down would delete the claim (whenScaled: Delete), so run `{patch}`. Only then {advice}"
    temporary = ", ".join(volume["name"] for volume in document["spec"]["volumes"] if "emptyDir" in volume)
    return f"Stop the pod first: {advice}" + (
        f". That deletes the files in its emptyDir {temporary}" if temporary else ""
    )


async def reschedule_pods(client: AsyncClient, volume: Volume, node: str | None, progress: Progress) -> None:
    """Delete the pods that wait for a volume anywhere but on its new node, if a controller will replace them.

    A pod that has mounted a directory in place would keep it, so it is deleted on that node too.
    """
    for pod in await _pods_using(client, volume):
        if pod.spec.node_name == node and not inplace.is_stand_in(volume.document):
            continue
        if any(owner.controller for owner in pod.metadata.owner_references):
            with ignoring("NotFound", "Conflict"):
                await client.delete(Pod, pod.name, pod.namespace, uid=pod.uid)
        else:
            progress.warn(
                f"the pod {pod.key} waits for the volume on {pod.spec.node_name}: delete it and create it again"
            )
