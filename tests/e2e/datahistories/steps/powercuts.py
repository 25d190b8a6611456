"""A host loses its power while a command transfers data. The command may fail, but the invariants still hold."""

from __future__ import annotations

from threading import Timer

from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import volumes

LONGEST_DELAY_S = 1.5  # about as long as a transfer takes


def _choose_transfer(user: History, key: str) -> tuple[str, str]:
    """Return a command, and what the claim has after it."""
    backups = [backup for backup in user.repository.backups.values() if key in backup.claims]
    if not backups or user.chance(0.5):
        return f"volume move {key}", user.model.contents(key)
    node = f" --to {user.random.choice(user.cluster.lab.nodes)}" * user.chance(0.5)
    return f"backup restore {backups[-1].id} --claim {key} --overwrite{node}", backups[-1].claims[key]


@action(0.7, "nodes")
def cut_power(user: History) -> None:
    model, world = user.model, user.world
    if not (user.is_calm() and (key := user.choose(model.with_data()))):
        return
    user.cluster.stop(key)
    volumes.give_up_leftovers(user, key)
    command, contents = _choose_transfer(user, key)
    host = user.random.choice([host for host in world.running if host.role != "storage"])
    delay_s = user.random.uniform(0, LONGEST_DELAY_S)
    model.begin(f"{host.name} loses its power {delay_s:.1f} s into the next step")
    (timer := Timer(delay_s, world.cut_power, [host.name])).start()
    result = user.execute(command, is_stuck=True)
    timer.join()
    if host.role == "control" or user.chance(0.5):
        print(f"      {host.name} is powered on", flush=True)
        world.power_on(host.name)
    world.settle()
    model.judge(result.status, {key: contents})
    if result.status and user.chance(0.6):
        user.steer(command, {key: contents})
