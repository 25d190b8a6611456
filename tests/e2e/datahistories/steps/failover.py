"""PostgreSQL writes to a replicated volume, while either node dies and the volume and the disks fill.

- A failover copy, promoted or not, has every row that was acknowledged before its stated time.
- The loss that a recovery states is never too low.
- A planned move loses no row, and neither does the copy of a node that returns.
- A complete failover copy stays until a later one replaces it.
- The database continues, whatever happens to the failover copy.

The node that keeps the failover copy is called the keeper here.
"""

from __future__ import annotations

import re
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Event, Thread

from steersman.clock import parse_time
from steersman.document import annotations_of
from steersman_common.volumes import failover, local
from tests.e2e.datahistories import btrfsimages, classes, database
from tests.e2e.datahistories.btrfsimages import FailoverCopy
from tests.e2e.datahistories.cluster import VOLUMES
from tests.e2e.datahistories.contents import WAITING
from tests.e2e.datahistories.copies import ORPHANED, Copy
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import claims, databases, fulldisks, hosts, volumes
from tests.e2e.raised import eventually
from tests.support.patience import PATIENCE_S

POLL_S = 0.02
LONGEST_DELAY_S = 0.6  # about as long as a round or a promotion takes
ROOM_BYTES = 400 << 20  # for a database's failover copy beside its orphan
STATED_TIME = r"claim {} has its failover copy on \S+, from (\S+)"
STATED_LOSS = r"claim {} has lost the writes since (\S+) \(up to (?:(\d+)m)?(?:(\d+)s)?\)"


def prepare(user: History) -> str:
    """Choose or create a replicated claim with a database. Returns "" if that is impossible now."""
    hosts.make_room(user)
    model = user.model
    if not user.is_calm():
        return ""
    keys = [key for key, volume in model.seen.volumes.items() if volume.storage_class in classes.WITH_FAILOVER]
    keys = [key for key in keys if model.ledger.rows(model.contents(key)) is not None and databases.can_run(user, key)]
    for copy in user.unclaimed(*volumes.UNCLAIMED):
        is_in_the_way = any(model.seen.volumes[key].directory == copy.directory for key in keys)
        if is_in_the_way or user.cluster.disks[copy.node].spare()[0] < 2 * ROOM_BYTES:
            volumes.erase_copy(user, copy, f"volume delete {copy.name} --node {copy.node}")
    # A copy that a second claim has adopted, or whose erasure was killed, makes a move or a recovery refuse.
    copies = Counter(copy.directory for copy in model.seen.copies)
    keys = [key for key in keys if copies[model.seen.volumes[key].directory] == 1]
    if any(disk.spare()[0] < ROOM_BYTES for disk in user.cluster.disks.values()):
        return ""
    kind = classes.REPLICATED_RESERVED if user.chance(0.3) else classes.REPLICATED
    return user.choose(keys) or claims.create(user, "pg", kind, database.CLAIM_SIZE)


def keeper_of(user: History, volume: Copy) -> str:
    (node,) = user.cluster.disks.keys() - {volume.node}
    return node


def failover_copy_of(user: History, volume: Copy) -> FailoverCopy | None:
    return btrfsimages.failover_copy(user.cluster.disks[keeper_of(user, volume)].directory, volume.directory)


def wait_for_copy(user: History, volume: Copy) -> FailoverCopy:
    """Wait until the failover copy is from later than now."""
    now = time.time()

    def current() -> FailoverCopy | None:
        copy = failover_copy_of(user, volume)
        is_current = copy is not None and copy.time > now
        assert is_current, (copy, _annotations(user, volume).get(failover.PROBLEM))
        return copy

    return eventually(current, "the failover copy catches up", every=0.2)


def _annotations(user: History, volume: Copy) -> dict[str, str]:
    """Those of a PersistentVolume. It is missing for a moment while it moves."""
    documents = [each for each in user.client.list(VOLUMES) if each["metadata"]["name"] == volume.name]
    return dict(annotations_of(documents[0])) if documents else {}


# --- faults ---


def _wait_for_round(user: History, volume: Copy) -> None:
    """Return at a random moment of the next round. The keeper mounts its image only to receive."""
    keeper = keeper_of(user, volume)
    with Path(f"/proc/{user.cluster.lab.pid(keeper, 'node')}/mountinfo").open() as mounts:
        deadline = time.monotonic() + 1.5 * failover.PERIOD_S
        while "steersman-subvolumes" not in mounts.read() and time.monotonic() < deadline:
            time.sleep(POLL_S)
            mounts.seek(0)
    time.sleep(user.random.uniform(0, LONGEST_DELAY_S))


@contextmanager
def _failing(user: History, node: str, has_begun: Callable[[], object]) -> Iterator[None]:
    """Soon after something has begun in the block, a node loses its agent or its power. It then returns."""
    delay_s, loses_power = user.random.uniform(0, LONGEST_DELAY_S), user.chance(0.6)
    user.model.begin(f"{node} loses its {'power' if loses_power else 'agent'} during the next step")
    ended = Event()

    def fail() -> None:
        while not has_begun() and not ended.wait(POLL_S):
            pass
        time.sleep(delay_s)
        if loses_power:
            user.world.cut_power(node)
            user.world.power_on(node)
        else:
            user.cluster.lab.kill_process(node, "node")

    (thread := Thread(target=fail)).start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
        user.world.settle()


def _cut_keeper(user: History, volume: Copy, client: database.Client, earlier: FailoverCopy) -> None:
    model, keeper = user.model, keeper_of(user, volume)
    model.begin(f"the keeper {keeper} loses its power during a round")
    _wait_for_round(user, volume)
    user.world.cut_power(keeper)
    copy = failover_copy_of(user, volume)
    model.require(copy and copy.number >= earlier.number, f"the failover copy {earlier} has become {copy}")
    if copy:
        problem = database.examine(copy.archive(database.DIRECTORY), client.acknowledged_before(copy.time))
        model.require(not problem, f"the failover copy is wrong: {problem}")
    model.require(client.is_writing(), "the database has stopped with the keeper")
    hosts.switch_on(user, keeper)


def _kill_agent(user: History, volume: Copy, client: database.Client, _earlier: FailoverCopy) -> None:
    node = user.random.choice(sorted(user.cluster.disks))
    user.model.begin(f"the agent of {node} is killed during a round")
    _wait_for_round(user, volume)
    user.cluster.lab.kill_process(node, "node")
    user.world.settle()
    user.model.require(client.is_writing(), "the database has stopped with the agent")
    user.model.judge(0, {})


def _fill_volume(user: History, volume: Copy, client: database.Client, earlier: FailoverCopy) -> None:
    """A file takes far more than the capacity, but leaves the database some space."""
    model, (namespace, name) = user.model, volume.claim.split("/")
    model.begin(f"a file fills {volume.claim}")
    fill = "free=$(df -k /data | awk 'END {print $4}'); head -c $(((free - 16000) * 1024)) /dev/urandom >/data/filler"
    user.cluster.lab.run("exec", "-n", namespace, name, "-c", "c", "--", "sh", "-c", f"{fill}; sync -f /data")
    _watch_while_full(user, volume, client, earlier)
    model.begin(f"the file is deleted from {volume.claim}")
    user.cluster.lab.steer("exec", "-n", namespace, name, "-c", "c", "--", "rm", "/data/filler")
    wait_for_copy(user, volume)


def _fill_disks(user: History, volume: Copy, client: database.Client, earlier: FailoverCopy) -> None:
    """The keeper's disk has no free block, nor has a reserved volume's. The critical pod is not evicted."""
    is_reserved = volume.storage_class == classes.REPLICATED_RESERVED
    nodes = sorted(user.cluster.disks) if is_reserved else [keeper_of(user, volume)]
    user.model.begin(f"the disks of {nodes} are completely full")
    for node in nodes:
        user.cluster.disks[node].fill_completely()
    _watch_while_full(user, volume, client, earlier)
    hosts.make_room(user)
    fulldisks.wait_until_relieved(user)


def _watch_while_full(user: History, volume: Copy, client: database.Client, earlier: FailoverCopy) -> None:
    time.sleep(failover.PERIOD_S)
    copy = failover_copy_of(user, volume)
    user.model.require(copy and copy.number >= earlier.number, f"the failover copy {earlier} has become {copy}")
    user.model.require(client.is_writing(), "the database has stopped")
    user.model.judge(0, {})


def _disturb(user: History, volume: Copy, client: database.Client) -> None:
    """Wait for a failover copy with the claim's label, and cause some faults that the database survives."""
    copy = wait_for_copy(user, volume)
    while user.chance(0.45):
        fault = user.random.choices([_cut_keeper, _kill_agent, _fill_volume, _fill_disks], [3, 2, 1, 1.5])[0]
        fault(user, volume, client, copy)


# --- a dead node ---


def recover(user: History, volume: Copy, label: str, client: database.Client) -> bool:
    """Run `node recover` until it has promoted the failover copy. Returns whether it has."""
    key, keeper = volume.claim, keeper_of(user, volume)
    command, output = f"node recover {volume.node} --yes --timeout 0", ""
    recorded = failover_copy_of(user, volume)
    if user.chance(0.5):
        with _failing(user, keeper, lambda: failover.PROMOTE in _annotations(user, volume)):
            output = user.execute(command).output
    output += user.execute(command).output
    if not judge_promotion(user, volume, label, client.acknowledged_before(_copy_time(recorded, key, output))):
        return False
    _judge_stated_loss(user, key, output, client.last_acknowledged_at)
    return True


def _judge_stated_loss(user: History, key: str, output: str, written_at: float) -> None:
    """The result states a loss that lasts at least until the last row was acknowledged."""
    stated = re.findall(STATED_LOSS.format(key), output)
    user.model.require(stated, f"the result does not state what {key} has lost")
    for since, minutes, seconds in stated:
        missing_s = written_at - parse_time(since).timestamp() - 60 * int(minutes or 0) - int(seconds or 0)
        user.model.require(missing_s <= 0, f"the stated loss of {key} is too low by {missing_s:.1f} s")


def _copy_time(recorded: FailoverCopy, key: str, output: str) -> float:
    """The later of the times that the keeper has recorded and that the command has stated."""
    stated = re.findall(STATED_TIME.format(key), output)
    stated += [since for since, _, _ in re.findall(STATED_LOSS.format(key), output)]
    return max([recorded.time, *(parse_time(text).timestamp() for text in stated)])


def judge_promotion(user: History, volume: Copy, label: str, rows: Collection[int]) -> bool:
    """Require that a claim gets its failover copy, with these rows. Returns whether it has got the copy."""
    model, key, keeper = user.model, volume.claim, keeper_of(user, volume)
    model.ledger.record(label, rows)
    with suppress(AssertionError):
        eventually(lambda: user.cluster.look().claims[key] == label, "the copy is promoted", PATIENCE_S / 4, every=0.3)
    others = {
        other: {WAITING, *model.ancestry.line(model.last_data.get(other, each.contents))}
        for other, each in model.seen.volumes.items()
        if each.node == volume.node and other != key
    }
    model.judge(0, {key: label}, others)
    is_promoted = model.seen.volumes[key].node == keeper
    model.require(is_promoted, f"{key} has not got its failover copy")
    return is_promoted


def _check_returned_copy(user: History, volume: Copy, client: database.Client) -> None:
    """The old node gets a new failover copy, and keeps the rows that the promoted copy lacks."""
    model = user.model
    wait_for_first_copy(user, model.seen.volumes[volume.claim])
    model.judge(0, {})
    orphans = [copy for copy in model.seen.copies if (copy.place, copy.status) == (volume.place, ORPHANED)]
    problem = database.examine(orphans[0].source, client.acknowledged) if orphans else "it is gone"
    model.require(not problem, f"the copy of the node that has returned is wrong: {problem}")


def wait_for_first_copy(user: History, volume: Copy) -> None:
    eventually(lambda: failover_copy_of(user, volume), "the volume has a failover copy again", every=0.3)


@action(3, "failover")
def fail_over(user: History) -> None:
    if key := prepare(user):
        lose_and_promote(user, key, is_disturbed=True)


def lose_and_promote(user: History, key: str, *, is_disturbed: bool) -> bool:
    """The volume's node dies, is recovered and returns. Returns whether the claim has changed its node."""
    model = user.model
    with databases.writing(user, key) as (label, client):
        volume = model.seen.volumes[key]
        if is_disturbed:
            _disturb(user, volume, client)
        else:
            wait_for_copy(user, volume)
        if is_disturbed and user.chance(0.6):
            _wait_for_round(user, volume)
        hosts.switch_off(user, volume.node)
    return recover_and_return(user, volume, label, client)


def recover_and_return(user: History, volume: Copy, label: str, client: database.Client) -> bool:
    """Recover a node that is off, and switch it on again. Returns whether the claim has changed its node."""
    model, key = user.model, volume.claim
    if not recover(user, volume, label, client):
        model.ledger.record(label, client.acknowledged)
        hosts.switch_on(user, volume.node)
        return False
    with databases.writing(user, key) as (_, promoted):
        hosts.switch_on(user, volume.node)
        _check_returned_copy(user, volume, client)
    databases.stop(user, key, promoted)
    return True


# --- a planned move ---


def _move(user: History, key: str) -> None:
    model, volume = user.model, user.model.seen.volumes[key]
    keeper = keeper_of(user, volume)
    command, wants = f"volume move {key} --to {keeper}", {key: model.contents(key)}
    volumes.give_up_leftovers(user, key)
    if user.chance(0.7):
        stage = user.random.choice([local.MOVING_TO, local.COPIED_TO, local.MOVED_FROM])
        with _failing(user, user.random.choice([volume.node, keeper]), lambda: stage in _annotations(user, volume)):
            status = user.execute(command).status
        model.judge(status, wants)
    else:
        status = user.steer(command, wants, writes=12).status
    if status:
        model.require(user.steer(command, wants).status <= 0, "the move cannot be repeated")


@action(3, "failover")
def swap_roles(user: History) -> None:
    """The last rows are in no failover copy when the move begins. The volume may also move back."""
    if not (key := prepare(user)):
        return
    with databases.writing(user, key) as (_, client):
        if user.chance(0.3):
            _disturb(user, user.model.seen.volumes[key], client)
        wait_for_first_copy(user, user.model.seen.volumes[key])
    databases.stop(user, key, client)
    for _ in range(user.random.randint(1, 3)):
        _move(user, key)
