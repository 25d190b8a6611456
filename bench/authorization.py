"""Measures the cost of authorizing a request, with and without a cached decision.

It runs in process on an in-memory store, with the default roles and 200 bindings. The caller is a typical user, who has
the role `edit` in one namespace.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from statistics import median

from bench.harness import CLOCK, Figure
from steersman.document import Document
from steersman_control.api.authorization import Access, ClusterAuthorizer, default_roles
from steersman_control.ca.identity import AUTHENTICATED, Caller
from steersman_control.registry import REGISTRY, encode
from steersman_control.store.interface import Put, Txn
from steersman_control.store.local import LocalStore

ROUNDS = 7
REPEATS = 50_000  # cached decisions, which take about 20 ms together
BINDINGS = 200
REACH_US = 5.0  # the goal for a cached decision
GROUP = "rbac.authorization.k8s.io"


def _put(document: Document) -> Put:
    resource = REGISTRY.find(api_version=document["apiVersion"], kind=document["kind"])
    metadata = document["metadata"]
    value, splice = encode({**document, "metadata": {**metadata, "uid": "u"}})
    return Put(resource.key(metadata.get("namespace", ""), metadata["name"]), value, splice)


def _binding(number: int) -> Document:
    return {
        "apiVersion": f"{GROUP}/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "edit", "namespace": f"team-{number}"},
        "roleRef": {"apiGroup": GROUP, "kind": "ClusterRole", "name": "system:aggregate-to-edit"},
        "subjects": [default_roles.user(f"user-{number}")],
    }


def _microseconds(work: Callable[[], object], repeats: int) -> float:
    samples = []
    for _ in range(ROUNDS):
        begin = CLOCK.monotonic()
        for _ in range(repeats):
            work()
        samples.append((CLOCK.monotonic() - begin) / repeats * 1e6)
    return median(samples)


def run() -> list[Figure]:
    store = LocalStore()
    objects = [*default_roles.documents(), *(_binding(number) for number in range(BINDINGS))]
    asyncio.run(store.commit([Txn((_put(document),)) for document in objects]))
    authorizer = ClusterAuthorizer(store)
    caller = Caller("user-7", frozenset((AUTHENTICATED,)))
    access = Access("update", "apps", "deployments", "team-7", "web")
    assert authorizer.refusal(caller, access) is None
    cached = _microseconds(lambda: authorizer.refusal(caller, access), REPEATS)
    names = iter(range(1 << 30))
    uncached = _microseconds(lambda: authorizer.refusal(caller, access._replace(name=f"web-{next(names)}")), 2_000)

    def authorize_after_invalidation() -> None:
        authorizer.roles._invalidate()  # noqa: SLF001 - simulates a change of a role
        authorizer.refusal(caller, access)

    invalidated = _microseconds(authorize_after_invalidation, 200)
    return [
        Figure(
            "authorisation of a request like an earlier one",
            cached,
            "µs",
            reach="≤ 5 µs",
            good=cached <= REACH_US,
        ),
        Figure("authorisation of a new name", uncached, "µs"),
        Figure("authorisation of a caller after a change of roles", invalidated, "µs"),
    ]
