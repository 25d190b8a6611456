"""PostgreSQL runs on a claim while it is backed up or cloned. It runs only during these actions, so other steps stay cheap."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager

from steersman import quantity
from steersman.types import Pod
from tests.e2e.datahistories import classes, database
from tests.e2e.datahistories.contents import EMPTY, GONE
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import backups, claims, hosts


def _with_database(user: History) -> list[str]:
    return [key for key, label in user.model.with_data().items() if user.model.ledger.rows(label) is not None]


def _choose_claim(user: History) -> str:
    if keys := _with_database(user):
        return user.choose(keys)
    kinds = [kind for kind in user.kinds if kind not in ("block", classes.HAND_MADE, classes.SHARED)]
    is_shared = classes.SHARED in user.kinds and user.chance(0.1)  # rare, because it is slow
    return claims.create(user, "pg", classes.SHARED if is_shared else user.random.choice(kinds), database.CLAIM_SIZE)


def _back_up_under_load(user: History, label: str, client: database.Client) -> None:
    """Only backups get this label's data, so its rows in the ledger are those from before the backup began."""
    model, earlier = user.model, set(user.repository.backups)
    if user.chance(0.5):
        hosts.fill_disks(user)
    model.ledger.record(label, client.acknowledged)
    rows = model.ledger.rows(label)
    nightly = backups.run_schedule if user.themes.get("schedules") else backups.prune
    user.random.choice([backups.back_up, backups.prune, nightly])(user)
    for backup in user.repository.backups.values():
        if backup.id in earlier or label not in backup.labels:
            continue
        if problem := database.examine(user.repository.archive(backup, label), rows):
            print(f"      {backup.id} is torn: {problem}", flush=True)
            model.ledger.record_torn(label)
            model.require(label in backup.live, f"{backup.id} passes for consistent, but {problem}")


def can_run(user: History, key: str) -> bool:
    """Whether a claim has an intact database or is empty, and nothing keeps its pod waiting."""
    contents = user.model.contents(key)
    return claims.must_start(user, key) and (contents == EMPTY or user.model.ledger.rows(contents) is not None)


@contextmanager
def writing(
    user: History, key: str, node: str = "", *, is_evictable: bool = False
) -> Iterator[tuple[str, database.Client]]:
    """Start PostgreSQL, and write rows during the block. Yields the claim's new label too. The pod keeps running."""
    model = user.model
    rows = model.ledger.rows(model.contents(key))
    model.begin(f"start PostgreSQL on {key}")
    sidecar = database.sidecar(user.directory, is_new=rows is None)
    if (
        user.themes.get("failover") and not is_evictable
    ):  # a full disk would evict any other pod, whatever its volume's class
        sidecar["priorityClassName"] = "system-node-critical"
    assert user.cluster.start(key, node=node, sidecar=sidecar), "PostgreSQL does not start"
    pod = user.client.get(Pod, *reversed(key.split("/")))
    with closing(database.Client(user.cluster.lab, pod.spec.node_name, pod.status.pod_ip)) as client:
        problem = database.compare(client.acknowledged, rows or ())
        model.require(not problem, problem)
        yield claims.overwrite(user, key, {model.contents(key)}, stop=False), client


def stop(user: History, key: str, client: database.Client) -> None:
    """Delete the pod after `writing`. The claim gets a label that stands for all rows."""
    model = user.model
    model.begin(f"stop PostgreSQL on {key}")
    model.ledger.record(claims.overwrite(user, key, {model.contents(key)}, stop=True), client.acknowledged)


@action(0.8, "database", urgent_if=lambda user: not _with_database(user))
def back_up_database(user: History) -> None:
    hosts.make_room(user)
    if not user.is_calm() or not can_run(user, key := _choose_claim(user)):
        return
    with writing(user, key) as (label, client):
        _back_up_under_load(user, label, client)
    stop(user, key, client)
    user.focus = key
    saved = [backup for backup in user.repository.backups.values() if backup.claims.get(key) == label]
    if saved and user.chance(0.7):
        hosts.make_room(user)
        if user.chance(0.5):
            user.steer(f"delete {claims.named(key)}", {key: GONE})
        backups.restore(user, f"{saved[-1].id} --claim {key}", {key: label}, {})


@action(0.6, "database")
def clone_database(user: History) -> None:
    """The model examines the database in the clone, which must have the rows from before it was asked for."""
    hosts.make_room(user)
    if not user.is_calm() or not can_run(user, key := _choose_claim(user)):
        return
    if (kind := classes.kind_of(user.claim(key))) == classes.SHARED:  # the pods of other nodes cannot be paused
        return
    with writing(user, key) as (label, client):
        user.model.ledger.record(label, client.acknowledged)
        claims.clone_as(user, key, kind, quantity.units(database.CLAIM_SIZE))
        user.model.require(client.is_writing(), "the database has stopped")
    stop(user, key, client)
