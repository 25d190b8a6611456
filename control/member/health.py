"""The checks behind `/livez`, `/readyz` and `/healthz`: each returns None, or what is wrong.

They have Kubernetes' names where Kubernetes checks the same. What its hooks do after a start is done here by leaders,
once for the cluster, which leaves objects behind, or by a part of the member that follows objects, which knows when it
has caught up. A member without a leader is alive, since no restart helps it, but not ready.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from control.api.context import ApiContext
from control.api.rest import Check, Checks
from control.api.rest.aggregation import AUTHENTICATION_CONFIG_MAP
from control.raft.interface import RaftStatus
from control.store.interface import StoreError

HOOK_PREFIX: Final = "poststarthook/"
# What leaders make, by where it is stored: kind, namespace, and a name that users cannot delete; "": not all of the
# kind.
BOOTSTRAP_HOOKS: Final[Mapping[str, tuple[str, str, str]]] = {
    f"{HOOK_PREFIX}bootstrap-controller": ("Namespace", "", "default"),
    f"{HOOK_PREFIX}scheduling/bootstrap-system-priority-classes": ("PriorityClass", "", ""),
    f"{HOOK_PREFIX}rbac/bootstrap-roles": ("ClusterRoleBinding", "", ""),
    f"{HOOK_PREFIX}start-cluster-authentication-info-controller": (
        "ConfigMap",
        "kube-system",
        AUTHENTICATION_CONFIG_MAP,
    ),
    f"{HOOK_PREFIX}kube-apiserver-autoregistration": ("APIService", "", ""),
    f"{HOOK_PREFIX}apiservice-status-available-controller": ("APIService", "", ""),
    "autoregister-completion": ("APIService", "", ""),
}
# What Kubernetes starts to follow objects, by the part of a member that does it.
INFORMER_HOOKS: Final[Mapping[str, tuple[str, ...]]] = {
    "custom resources": ("start-apiextensions-informers", "start-apiextensions-controllers", "crd-informer-synced"),
    "aggregation": (
        "start-kube-aggregator-informers",
        "apiservice-registration-controller",
        "apiservice-openapi-controller",
    ),
}
# What looks into the member's own store, and so needs nothing but that.
STORE_HOOKS: Final = ("generic-apiserver-start-informers", "start-kube-apiserver-admission-initializer")


def checks(
    context: ApiContext,
    raft_status: Callable[[], RaftStatus],
    prepared_term: Callable[[], int],
    caught_up: Mapping[str, Callable[[], bool]],
) -> Checks:
    """`prepared_term` returns the term that this member began to lead with everything in place; `caught_up` returns, by
    a part's name, whether it knows all objects that it follows.
    """
    made: set[str] = set()

    async def well() -> str | None:
        return None  # an answer is all that is asked for: it needs the loop, which writes the log, too

    async def own_store() -> str | None:
        return raft_status().problem or None

    async def leader() -> str | None:
        return None if context.leadership.leader else "no leader is known"

    async def begun() -> str | None:
        if context.leadership.is_self and prepared_term() != context.leadership.term:
            return "this member has just become the leader and is still initializing"
        return None

    async def linearizable() -> str | None:
        try:
            async with asyncio.timeout(1.0):
                await context.barrier.wait()
        except (StoreError, TimeoutError) as error:
            return str(error) or "no leader confirmed a read within a second"
        return None

    def hook(name: str) -> Check:
        kind, namespace, wanted = BOOTSTRAP_HOOKS[name]

        async def ask() -> str | None:
            if name not in made and context.leadership.leader:
                if not context.store.present(context.registry.find(kind=kind).key(namespace, wanted)).kvs:
                    return f"the leader has not created the initial {kind} {wanted} yet".rstrip() + " yet"
                made.add(name)
            return None

        return ask

    def followed(*parts: str) -> Check:
        async def ask() -> str | None:
            behind = [part for part in parts if not caught_up[part]()]
            return f"still loading: {', '.join(behind)}" if behind else None

        return ask

    live = {
        "ping": well,
        "log": well,
        "etcd": own_store,
        **{f"{HOOK_PREFIX}{name}": own_store for name in STORE_HOOKS},
        **{f"{HOOK_PREFIX}{name}": followed(part) for part, names in INFORMER_HOOKS.items() for name in names},
        **{name: hook(name) for name in BOOTSTRAP_HOOKS},
    }
    ready = {
        **live,
        "informer-sync": followed(*INFORMER_HOOKS),
        "leader": leader,
        "bootstrap": begun,
        "etcd-readiness": linearizable,
    }
    return Checks(live, ready)
