"""The user asks what is wrong, and runs the commands that messages suggest."""

from __future__ import annotations

import re
import shlex
from contextlib import suppress

from steersman_common.volumes import local
from steersman_common.volumes.trash import PERIOD, TRASHED
from tests.e2e.advice import USAGE_ERROR
from tests.e2e.datahistories.copies import Copy
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import volumes
from tests.e2e.raised import eventually
from tests.support.patience import PATIENCE_S

REPLACES_DATA = re.compile(r"--overwrite|--replace|^delete |^undo ")
SWITCHED = re.compile(r"claim (\S+) now uses the copy")


def _named_copies(user: History, command: str) -> list[Copy]:
    words = shlex.split(command.replace("--node=", "--node "))
    node = words[words.index("--node") + 1] if "--node" in words else ""
    return [copy for copy in user.model.seen.with_data if copy.name in words and node in ("", copy.node)]


def follow(user: History, command: str) -> None:
    """Run a suggested command. It must not erase the newest data, nor change a claim that works without saying so."""
    model = user.model
    is_deletion = command.startswith("volume delete")
    if is_deletion or f"{PERIOD}=0" in command:
        copies = [c for c in _named_copies(user, command) if c.status in volumes.UNCLAIMED or not is_deletion]
        newest = [copy for copy in copies if model.is_newest(copy) and copy.status != TRASHED]
        model.require(not newest, f"the advice `steer {command}` erases the newest data: {', '.join(map(str, newest))}")
        if is_deletion and copies:
            volumes.erase_copy(user, copies[0], command.replace(" --yes", ""))
        return
    user.cluster.stop(*model.seen.claims)
    working = model.with_data().keys() - {*user.stranded(), *filter(user.is_outdated, model.with_data())}
    for key in working if command.startswith("volume move") else ():
        volumes.give_up_leftovers(user, key)
    result = user.execute(command)
    model.require(USAGE_ERROR not in result.output, "the suggested command is not valid")
    free = {*model.seen.claims, *user.cluster.look().claims} - working
    free |= set(SWITCHED.findall(result.output))
    model.judge(result.status, {}, free=None if REPLACES_DATA.search(command) else free)
    if command.startswith("backup"):
        model.read_backups()


@action(2, urgent_if=lambda user: user.advice)
def follow_advice(user: History) -> None:
    # Those who drain a node or remove it have their own action.
    commands = [command for command in user.advice if not command.startswith(("drain", "cordon", "lab"))]
    # Only a node that is gone for good is to be deleted, and it may have returned since that advice.
    outdated = {f"delete node {node}" for node in user.cluster.disks if user.cluster.is_on(node)}
    if commands := [command for command in commands if command not in outdated]:
        follow(user, user.random.choice(commands))
    else:
        user.advice = []


def _unexplained(user: History) -> list[str]:
    return [key for key in user.stranded() if key not in user.explained]


@action(6, urgent_if=_unexplained)
def ask_why(user: History) -> None:
    """If a claim's data is intact in another place, the answer leads there."""
    model = user.model
    if not (key := user.choose(_unexplained(user))):
        return
    user.explained.add(key)
    if key in model.seen.volumes and user.cluster.is_on(model.seen.volumes[key].node):
        with suppress(AssertionError):  # a node checks its volumes every ten seconds
            eventually(lambda: local.DATA_MISSING in str(user.claim(key)), "a report", PATIENCE_S / 10, every=1)
    output = user.steer("why pvc/{1} -n {0}".format(*key.split("/"))).output
    intact = [
        copy
        for copy in user.unclaimed(*volumes.UNCLAIMED)
        if user.cluster.is_reachable(copy.node)
        and user.claim_of(copy) == key
        and model.descends(copy.contents, model.last_data.get(key, ""))
    ]
    if intact and key in model.seen.volumes:
        is_named = any(
            re.search(f"{copy.directory}.*{copy.node}|{copy.node}.*{copy.directory}", output) for copy in intact
        )
        model.require(is_named or "steer volume restore" in output, f"the answer does not lead to {intact[0]}")
