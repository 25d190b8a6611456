"""After a change and its undo, the cluster equals one in which the change never happened, or the undo was refused.

Several users create, edit and delete objects of every kind. One of their changes is undone. A second cluster replays
the same history without that change.
"""

from __future__ import annotations

import functools
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import NamedTuple

import pytest

from steersman import ApiError
from steersman.document import Document
from steersman_control.registry import REGISTRY
from tests.sim.undo.world import UndoCluster, definition, manifest, simulate, simulated, workload
from tests.support import depth
from tests.support.kinds import EXAMPLES, example_of

USERS = ("alice", "bob", "carol")
SEEDS = depth.seeds(200)
KINDS = sorted(EXAMPLES)
# Objects that act on objects created later, which no undo reverts: they get the namespace `apart`.
APART = ("limitranges",)
# A controller replaces its objects of these kinds, so they get no controller that does not exist.
REPLACEABLE = ("Pod", "ReplicaSet", "ControllerRevision", "EndpointSlice", "Job", "PersistentVolumeClaim")
WORKLOADS = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job", "CronJob")
example = functools.cache(example_of)


class Command(NamedTuple):
    text: str
    run: Callable[[UndoCluster], Awaitable[int]]
    owner: str = ""
    dependents: tuple[tuple[str, str], ...] = ()
    abandoned_workload: str = ""  # the name of a workload that it deletes without its pods


def instance(version: str, plural: str, namespace: str, number: int) -> Document:
    resource = REGISTRY.find(api_version=version, name=plural)
    name = f"192.0.2.{number}" if plural == "ipaddresses" else f"o{number}"
    name = f"{'apart' if plural in APART else namespace}/{name}" if resource.namespaced else name
    if resource.kind in ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"):
        return workload(resource.kind, name)
    document = manifest(f"{version}/{resource.kind}", name, **example(version, plural))
    if plural == "services":
        document["spec"]["clusterIP"] = f"10.96.1.{number}"
    elif plural == "persistentvolumes":
        document["spec"]["storageClassName"] = "unclaimed"
    elif plural == "nodes":
        document["spec"] = {"podCIDR": f"10.244.{number}.0/24", "taints": [{"key": "a", "effect": "NoSchedule"}]}
    return document


def address(document: Document) -> tuple[str, str]:
    metadata = document["metadata"]
    return f"{document['apiVersion']}/{document['kind']}", f"{metadata.get('namespace', '')}/{metadata['name']}"


def names(world: UndoCluster) -> set[str]:
    return {address(document)[1] for document in world.objects().values()}


def random_command(dice: random.Random, world: UndoCluster, number: int) -> Command:
    """A command that makes sense in the present state. Names and values are unique."""
    user = dice.choice(USERS)
    objects = [o for o in world.objects().values() if "history" in o["metadata"].get("labels", {})]
    objects = [o for o in objects if o["metadata"]["labels"]["history"] == o["kind"]]
    containers = [o for o in objects if o["kind"] in ("Namespace", "CustomResourceDefinition")]
    verb = dice.choice(("create", "create", "edit", "delete")) if objects else "create"
    if verb == "create":
        return random_creation(dice, user, objects, number)
    kind, name = address(dice.choice(objects + containers))
    if verb == "edit":
        patch = {"metadata": {"labels": {dice.choice("ab"): str(number)}}}
        if kind.endswith(("/Deployment", "/ReplicaSet", "/Db")):
            patch["spec"] = {"minReadySeconds": number}
        return Command(f"{user} edits {kind} {name}: {patch}", lambda world: world.patch(kind, name, patch, user))
    policy = dice.choice(("Background", "Foreground", "Orphan"))
    return Command(
        f"{user} deletes {kind} {name}: {policy}",
        lambda world: world.delete(kind, name, user, propagation=policy),
        abandoned_workload=name if policy == "Orphan" and kind.rpartition("/")[2] in WORKLOADS else "",
    )


def random_creation(dice: random.Random, user: str, objects: list[Document], number: int) -> Command:
    namespace = dice.choice(["default", *(o["metadata"]["name"] for o in objects * 2 if o["kind"] == "Namespace")])
    groups = [o["spec"]["group"] for o in objects if o["kind"] == "CustomResourceDefinition"]
    documents = [instance(*dice.choice(KINDS), namespace, number + offset) for offset in range(1, dice.randint(2, 5))]
    extras = [manifest("Namespace", f"o{number}"), definition(f"o{number}.test")]
    documents.append(
        dice.choice(extras + [manifest(f"{group}/v1/Db", f"{namespace}/o{number}", spec={}) for group in groups])
    )
    owners = [address(o) for o in objects if o["metadata"].get("namespace") == namespace]
    owner = dice.choice(owners) if owners and dice.random() < 0.6 else None
    manager = dice.choice(("", user))
    for document in documents:
        document["metadata"]["labels"] = {"history": document["kind"]}

    async def run(world: UndoCluster) -> int:
        references = []
        with suppress(ApiError):
            references = (
                manifest("Pod", "", owner=await world.get(*owner))["metadata"]["ownerReferences"] if owner else []
            )
        client, first = world.client(user), 0
        for document in documents:
            with suppress(ApiError):  # in the replay, its namespace or its kind may be missing
                if references and document["metadata"].get("namespace") == namespace:
                    owned = {"ownerReferences": [references[0] | {"controller": document["kind"] not in REPLACEABLE}]}
                    created = await client.create(document | {"metadata": document["metadata"] | owned}, cause=first)
                elif owner:
                    created = await client.create(document, cause=first)
                else:
                    first = await world.apply(document, user=user, manager=manager, first=first)
                    continue
                first = first or int(created["metadata"]["resourceVersion"])
        await world.settle()
        return first

    text = f"{user} creates {list(map(address, documents))}, owned by {owner}"
    dependents = tuple(address(each) for each in documents if each["metadata"].get("namespace") == namespace)
    return Command(text, run, owner[1], dependents) if owner else Command(text, run)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_change_is_undone_exactly_or_not_at_all(seed: int) -> None:
    dice = random.Random(seed)
    history = [Command("setup", lambda world: world.apply(manifest("Namespace", "apart")))]
    names_before_undo: set[str] = set()

    async def undo_one(world: UndoCluster) -> dict[str, Document] | None:
        await history[0].run(world)
        changes = []
        for number in range(10, 130, 10):
            history.append(command := random_command(dice, world, number))
            existing = world.objects().keys()
            changes.append((command, await command.run(world), world.objects().keys() - existing))
            print(changes[-1][1], command.text)
        await world.cluster.settle(15)
        names_before_undo.update(names(world))
        for command, revision, created in dice.sample(changes, len(changes)):
            before = world.objects()
            if (
                not any(change.revision == revision for change in await world.client().changes(limit=100))
                and "/Db" in command.text
            ):
                continue  # its kind is no longer served
            result = await world.undo(revision)
            print("undo", revision, result)
            if not result.done and not result.undone_by:
                assert world.objects().keys() == before.keys()
                continue
            await world.cluster.settle(15)
            assert before.keys() - world.objects().keys() <= created
            assert result.done or {s.object.kind for s in result.steps if s.error} == {"CertificateSigningRequest"}
            abandoned = [later.abandoned_workload for later in history if later.abandoned_workload]
            if any(key.endswith(f"/{name}") for key in created for name in abandoned):
                return None  # a user has chosen to keep its pods, which the replay would never create
            history.remove(command)
            return world.contents() if result.done else None
        raise AssertionError("every undo was refused")

    async def replay(world: UndoCluster) -> dict[str, Document]:
        for command in history:
            with suppress(ApiError):
                await command.run(world)
            # Undoing an owner's creation does not bring back the dependents that were already deleted with it.
            for kind, name in command.dependents:
                if command.owner not in names(world) and name in names(world) - names_before_undo:
                    await world.delete(kind, name, USERS[0])
        await world.cluster.settle(15)
        return world.contents()

    if (undone := simulate(undo_one)) is not None:
        assert undone == simulate(replay)


@pytest.mark.release
@simulated
async def test_every_kind_is_deleted_and_recreated(world: UndoCluster) -> None:
    empty = world.contents()
    kinds = [kind for kind in KINDS if kind[1] != "certificatesigningrequests"]
    documents = [instance(*kind, "shop", number) for number, kind in enumerate(kinds, 10)]
    change = await world.apply(manifest("Namespace", "shop"), manifest("Namespace", "apart"), *documents)
    await world.cluster.settle(15)
    for expected in (empty, world.contents()):
        result = await world.undo(change, confirm="all")
        assert result.done, [step for step in result.steps if step.conflicts or step.error]
        await world.cluster.settle(15)
        assert world.contents() == expected
        change = result.undone_by
