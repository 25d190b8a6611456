"""A database whose claims belong to a custom resource."""

from __future__ import annotations

from tests.e2e.datahistories import classes, operators
from tests.e2e.datahistories.contents import EMPTY, GONE
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.operators import DATABASES
from tests.e2e.datahistories.steps import claims
from tests.e2e.raised import eventually


def _install(user: History, name: str, keys: list[str]) -> None:
    """Create a database, and fail over to its second instance."""
    user.model.begin(f"the operator creates {' and '.join(keys)}")
    user.cluster.lab.apply(operators.DEFINITION)
    resource = eventually(lambda: user.client.create(operators.database(name), namespace=user.namespace), "a Database")
    kind = user.random.choice(["local", "directory"])
    for key in keys:
        claim = classes.claim(key.partition("/")[2], kind, "8Mi")
        claim["metadata"]["ownerReferences"] = [operators.owner_reference(resource)]
        user.client.create(claim, namespace=user.namespace)
    operators.promote(user.client, user.namespace, name, f"{name}-2")
    user.model.judge(0, dict.fromkeys(keys, EMPTY))
    for key in keys:
        claims.fill(user, key)


def _replicate(user: History, name: str, keys: list[str]) -> None:
    """The primary overwrites the other instance. The user expects the second instance to be the primary."""
    model = user.model
    primary = f"{user.namespace}/{operators.primary_of(user.client, user.namespace, name)}"
    if primary == keys[0]:
        model.begin(f"the operator has promoted {primary}, and rewinds {keys[1]}")
        user.cluster.write(keys[1], model.contents(primary), long_path=False)
        user.cluster.stop(keys[1])
        model.judge(0, {})


@action(0.5, "operators")
def undo_deleted_database(user: History) -> None:
    if not user.is_calm():
        return
    model, name = user.model, f"shop{user.model.steps}"
    keys = [f"{user.namespace}/{name}-{number}" for number in (1, 2)]
    _install(user, name, keys)
    saved, named = {key: model.contents(key) for key in keys}, f"{DATABASES}/{name} -n {user.namespace}"
    user.cluster.stop(*keys)
    user.steer(
        f"delete {named} --cascade={user.random.choice(['background', 'foreground'])}", dict.fromkeys(keys, GONE)
    )
    with operators.running(user.client, user.namespace, name):
        result = user.steer(f"undo {named} --yes", saved, writes=8)
        if result.status < 0:
            result = user.steer(f"undo {named} --yes", saved)
    if all(model.contents(key) == saved[key] for key in keys):
        _replicate(user, name, keys)
    else:
        model.require(result.status, "the claims did not come back")
    if not result.status and user.chance(0.7):
        user.steer(f"delete {named}", dict.fromkeys(keys, GONE))
