"""The checks behind `/livez`, `/readyz` and `/healthz`. Each returns an error message, or None if it passes.

Checks have the same names as their Kubernetes equivalents. A post-start hook passes once the leader has created the
corresponding objects, or once the corresponding informer has synced. A member without a leader is not ready, but it is
live, because a restart would not help.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from steersman_control.api.context import ApiContext
from steersman_control.api.rest import Check, Checks
from steersman_control.api.rest.aggregation import AUTHENTICATION_CONFIG_MAP
from steersman_control.raft.disk_stall import STALLED
from steersman_control.raft.interface import RaftStatus
from steersman_control.store.interface import StoreError

HOOK_PREFIX: Final = "poststarthook/"
# For each hook, the object whose existence completes it: kind, namespace, and a name that users cannot delete. An empty
# name matches any object of the kind.
BOOTSTRAP_HOOKS: Final[Mapping[str, tuple[str, str, str]]] = {
    f"{HOOK_PREFIX}bootstrap-controller": ("Namespace", "", "default"),
    f"{HOOK_PREFIX}start-system-namespaces-controller": ("Namespace", "", "kube-system"),
    f"{HOOK_PREFIX}scheduling/bootstrap-system-priority-classes": ("PriorityClass", "", ""),
    f"{HOOK_PREFIX}rbac/bootstrap-roles": ("ClusterRoleBinding", "", ""),
    f"{HOOK_PREFIX}start-cluster-authentication-info-controller": (
        "ConfigMap",
        "kube-system",
        AUTHENTICATION_CONFIG_MAP,
    ),
    f"{HOOK_PREFIX}kube-apiserver-autoregistration": ("APIService", "", ""),
    f"{HOOK_PREFIX}apiservice-status-local-available-controller": ("APIService", "", ""),
    f"{HOOK_PREFIX}apiservice-status-available-controller": ("APIService", "", ""),  # its name in older versions
    "autoregister-completion": ("APIService", "", ""),
}
# Kubernetes' informer hooks, by the component that does the same work here.
INFORMER_HOOKS: Final[Mapping[str, tuple[str, ...]]] = {
    "custom resources": ("start-apiextensions-informers", "start-apiextensions-controllers", "crd-informer-synced"),
    "aggregation": (
        "start-kube-aggregator-informers",
        "apiservice-registration-controller",
        "apiservice-status-remote-available-controller",
        "apiservice-openapi-controller",
    ),
}
# Hooks that need only the member's own store.
STORE_HOOKS: Final = (
    "generic-apiserver-start-informers",
    "storage-readiness",
    "start-apiserver-admission-initializer",
    "start-kube-apiserver-admission-initializer",  # its name in older versions
    "start-service-ip-repair-controllers",  # an address is stored in its Service's transaction, so nothing is repaired
)


def checks(
    context: ApiContext,
    raft_status: Callable[[], RaftStatus],
    prepared_term: Callable[[], int],
    caught_up: Mapping[str, Callable[[], bool]],
) -> Checks:
    """Build the liveness and readiness checks.

    `prepared_term` returns the term for which this member has finished initializing as the leader. `caught_up` tells
    for each component whether its informers have synced.
    """
    completed_hooks: set[str] = set()

    async def responsive() -> str | None:
        return None  # any response shows that the event loop, which also writes the log, is running

    async def own_store() -> str | None:
        problem = raft_status().problem
        if problem.startswith(STALLED):
            return None  # the member serves from memory, and could not start again
        return problem or None

    async def leader() -> str | None:
        return None if context.leadership.leader else "no leader is known"

    async def initialized() -> str | None:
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
        kind, namespace, object_name = BOOTSTRAP_HOOKS[name]

        async def check() -> str | None:
            if name not in completed_hooks and context.leadership.leader:
                if not context.store.present(context.registry.find(kind=kind).key(namespace, object_name)).kvs:
                    return f"the leader has not created the initial {kind} {object_name}".rstrip() + " yet"
                completed_hooks.add(name)
            return None

        return check

    def synced(*parts: str) -> Check:
        async def check() -> str | None:
            behind = [part for part in parts if not caught_up[part]()]
            return f"still loading: {', '.join(behind)}" if behind else None

        return check

    live = {
        "ping": responsive,
        "log": responsive,
        "etcd": own_store,
        **{f"{HOOK_PREFIX}{name}": own_store for name in STORE_HOOKS},
        **{f"{HOOK_PREFIX}{name}": synced(part) for part, names in INFORMER_HOOKS.items() for name in names},
        **{name: hook(name) for name in BOOTSTRAP_HOOKS},
    }
    ready = {
        **live,
        "informer-sync": synced(*INFORMER_HOOKS),
        "leader": leader,
        "bootstrap": initialized,
        "etcd-readiness": linearizable,
    }
    return Checks(live, ready)
