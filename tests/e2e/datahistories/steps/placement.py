"""A claim's workload can run only on some nodes, and its volume is moved, restored or recovered.

The test knows which nodes each rule allows, and the cluster's scheduler places the pod that checks the result.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from steersman.document import Document
from tests.e2e.datahistories import classes
from tests.e2e.datahistories.contents import GONE, WAITING
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.model import WARNING
from tests.e2e.datahistories.steps import backups, claims, deadnodes, failover, hosts, volumes
from tests.e2e.podrules import NEIGHBOUR, TAINT_ARGUMENT, Rule, neighbour_pod, rules
from tests.e2e.raised import pod


def _stopped_workload(name: str, rule: Rule) -> Document:
    spec = pod(name, "sleep 9999", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": name}}])["spec"]
    labels = {"workload": name}
    template = {"metadata": {"labels": labels}, "spec": spec | rule.spec | {"restartPolicy": "Always"}}
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": name},
        "spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": template},
    }


def _set_taint(user: History, node: str, *, is_tainted: bool) -> None:
    user.cluster.lab.steer("taint", "node", node, TAINT_ARGUMENT + "-" * (not is_tainted))


@contextmanager
def _constrained(user: History, key: str, rule: Rule) -> Iterator[None]:
    client, (namespace, name) = user.client, key.split("/")
    user.model.begin(f"the workload of {key} has {rule.name}, and can run on {sorted(rule.allowed)}")
    user.cluster.stop(key)
    client.create(_stopped_workload(name, rule), namespace=namespace)
    user.cluster.pod_rules[key] = rule.spec
    if rule.tainted:
        _set_taint(user, rule.tainted, is_tainted=True)
    if rule.neighbour_on:
        client.create(neighbour_pod(rule.neighbour_on), namespace=namespace)
    yield
    del user.cluster.pod_rules[key]
    client.delete("statefulsets", name, namespace)
    if rule.tainted:
        _set_taint(user, rule.tainted, is_tainted=False)
    if rule.neighbour_on:
        user.cluster.lab.steer("delete", "pod", NEIGHBOUR, "-n", namespace, "--ignore-not-found")


def _other_node(user: History, key: str) -> str:
    (node,) = user.cluster.disks.keys() - {user.model.seen.volumes[key].node}
    return node


def _clear_directory(user: History, directory: str, node: str) -> bool:
    """Erase an old copy, which could be another reason to refuse. Returns whether the directory is free."""
    for copy in user.unclaimed(*volumes.UNCLAIMED):
        if (copy.node, copy.directory) == (node, directory):
            volumes.erase_copy(user, copy, f"volume delete {copy.name} --node {node}")
    return all((copy.node, copy.directory) != (node, directory) for copy in user.model.seen.copies)


def _judge_node(user: History, key: str, rule: Rule, output: str) -> None:
    """After exit code 0, the pod runs, or a warning names it."""
    node = user.model.seen.volumes[key].node
    if node in rule.allowed:
        user.model.require("cannot be scheduled" not in output, f"the pod can run on {node}, despite the warning")
        user.require_pod(key, f"its volume is on {node}")
    else:
        warnings = [line for line in output.splitlines() if WARNING.match(line)]
        is_named = any(f"pod {key}" in warning for warning in warnings)
        user.model.require(is_named, f"the pod cannot run on {node}, and no warning says so")


def _move(user: History, key: str, rule: Rule) -> None:
    """Without `--to`, the move refuses unless the pod can follow."""
    model, target, is_named = user.model, _other_node(user, key), user.chance(0.3)
    volume = model.seen.volumes[key]
    if not _clear_directory(user, volume.directory, target):
        return
    result = user.steer(f"volume move {key}" + f" --to {target}" * is_named, {key: volume.contents})
    if is_named or target in rule.allowed:
        model.require(not result.status, "the move fails")
    else:
        model.require(result.status and model.seen.volumes[key] == volume, "the move does not refuse")
    if not result.status:
        _judge_node(user, key, rule, result.output)


def _restore(user: History, key: str, rule: Rule) -> None:
    """The claim was deleted. Without `--to`, its data goes to a node on which the pod can run."""
    model, label = user.model, user.model.contents(key)
    if not (saved := [backup for backup in backups.back_up_now(user) if backup.claims.get(key) == label]):
        return
    user.steer(f"delete {claims.named(key)}", {key: GONE})
    target = user.random.choice(sorted(user.cluster.disks)) if user.chance(0.3) else ""
    result = user.steer(f"backup restore {saved[-1].id} --claim {key}" + f" --to {target}" * bool(target), {key: label})
    model.require(not result.status, "the restore fails")
    if not result.status:
        node = model.seen.volumes[key].node
        model.require(node in ([target] if target else rule.allowed), f"the data is on {node}")
        _judge_node(user, key, rule, result.output)


def _recover(user: History, key: str, rule: Rule) -> None:
    """A failover copy is always promoted. A backup is restored only if the pod can follow."""
    model, volume, target = user.model, user.model.seen.volumes[key], _other_node(user, key)
    if not _clear_directory(user, volume.directory, target):
        return
    is_replicated = volume.storage_class in classes.WITH_FAILOVER and failover.failover_copy_of(user, volume)
    if is_replicated:
        failover.wait_for_copy(user, volume)
    elif user.themes.get("schedules"):
        backups.run_schedule(user)
    if not (is_replicated or user.has_schedule):
        return
    lost = {other: each for other, each in model.seen.volumes.items() if each.node == volume.node and other != key}
    hosts.switch_off(user, volume.node)
    result = user.execute(f"node recover {volume.node} --yes --timeout 0")
    others = {other: {WAITING, *model.ancestry.line(each.contents)} for other, each in lost.items()}
    model.judge(0, {key: volume.contents}, others)
    has_moved = model.seen.volumes[key].node == target
    if is_replicated or target in rule.allowed:
        model.require(has_moved, f"{key} was not recovered")
    else:
        model.require(result.status and not has_moved, f"{key} was recovered, although its pod cannot follow")
    if has_moved:
        _judge_node(user, key, rule, result.output)
    hosts.switch_on(user, volume.node)


@action(2, "placement")
def place_for_pod(user: History) -> None:
    """The rule may also exclude the volume's present node, as after a change of the workload."""
    model = user.model
    hosts.make_room(user)
    if not (key := deadnodes.choose_claim(user)) or not claims.must_start(user, key):
        return
    rule = user.random.choice(rules(*user.random.sample(sorted(user.cluster.disks), 2)))
    volumes.give_up_leftovers(user, key)
    with _constrained(user, key, rule):
        for operation in user.random.sample([_move, _move, _restore, _recover], 2):
            if key in model.with_data() and user.is_calm():
                operation(user, key, rule)
