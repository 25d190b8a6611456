"""RBAC: resolves the stored roles and bindings into a caller's rules.

`Roles` has no background task and never waits. Each query first applies the events that its watch on the local store
has collected (`Watch.drain`). Bindings are indexed by subject, and a service account by its user name. Each caller's
rules and decisions are cached. Any change to a role or binding increments `generation` and clears the cache.

A decision sees every role and binding that this member had applied at the time. So a role written through this member
is in force here as soon as the client has the response. Other members follow as they apply the log.

A binding to a missing role grants nothing, and the refusal names the role, as in Kubernetes. If the watch falls behind
the retained history, the current state is reloaded. An object that cannot be decrypted raises `StoreError`, so
authorization fails closed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec

from steersman_control.api.authorization.access import Access
from steersman_control.api.authorization.rules import Rule, allows
from steersman_control.ca.identity import ACCOUNT_PREFIX, Caller
from steersman_control.registry.kinds.rbac import CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, GROUP, ROLE_BINDINGS, ROLES
from steersman_control.store.interface import Event, Store, Watch

PREFIX: Final = f"/{GROUP}/"  # the store prefix of all four RBAC kinds
# Above this many callers the cache is cleared, and each caller's rules are collected again.
CALLER_CACHE_SIZE: Final = 10_000
DECISION_CACHE_SIZE: Final = 5_000  # cached decisions per caller, cleared likewise

Subject = tuple[str, str]  # "User" or "Group", and the name
NamespacedName = tuple[str, str]  # namespace ("" for the cluster's) and name


class _Document(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    """The fields of a role or a binding that authorization reads."""


class _Role(_Document, frozen=True):
    rules: tuple[Rule, ...] | None = None


class _RoleRef(_Document, frozen=True):
    kind: str = ""
    name: str = ""


class _Subject(_Document, frozen=True):
    kind: str = ""
    name: str = ""
    namespace: str = ""


class _Binding(_Document, frozen=True):
    role_ref: _RoleRef = msgspec.field(default_factory=_RoleRef)
    subjects: tuple[_Subject, ...] | None = None


_role = msgspec.json.Decoder(_Role)
_binding = msgspec.json.Decoder(_Binding)


@dataclass(frozen=True, slots=True)
class Rules:
    """The permissions of a caller in a namespace.

    Attributes:
        incomplete: whether the caller may have further permissions. An agent's permissions depend on its pods, and a
            binding may name a missing role.
        problem: why it is incomplete.
    """

    resources: tuple[Rule, ...] = ()
    paths: tuple[Rule, ...] = ()
    incomplete: bool = False
    problem: str = ""


@dataclass(slots=True)
class _Rights:
    """One caller's rules and resolution errors by namespace ("" is cluster-wide), and its cached decisions."""

    rules: dict[str, list[Rule]] = field(default_factory=dict)
    problems: dict[str, list[str]] = field(default_factory=dict)
    decisions: dict[Access, str | None] = field(default_factory=dict)

    def within(self, namespace: str) -> Iterator[Rule]:
        yield from self.rules.get("", ())
        if namespace:
            yield from self.rules.get(namespace, ())

    def problem(self, namespace: str) -> str:
        problems = [*self.problems.get("", ()), *(self.problems.get(namespace, ()) if namespace else ())]
        return ", ".join(problems) if len(problems) < 2 else f"[{', '.join(problems)}]"


class Roles:
    """The roles and bindings of one store."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._watch: Watch | None = None
        self._roles: dict[NamespacedName, tuple[Rule, ...]] = {}
        self._bindings: dict[NamespacedName, _Binding] = {}
        self._bindings_by_subject: dict[Subject, dict[NamespacedName, None]] = {}
        self._rights: dict[tuple[str, frozenset[str]], _Rights] = {}
        self.generation = 0

    # --- decisions ---

    def refusal(self, caller: Caller, access: Access) -> str | None:
        """Return None if a rule allows the access, or else the reason for refusing, which is usually empty."""
        rights = self._rights_of(caller)
        try:
            return rights.decisions[access]
        except KeyError:
            pass
        allowed = any(allows(rule, access) for rule in rights.within(access.namespace))
        problem = "" if allowed else rights.problem(access.namespace)
        decision = None if allowed else f"RBAC: {problem}" if problem else ""
        if len(rights.decisions) >= DECISION_CACHE_SIZE:
            rights.decisions.clear()
        rights.decisions[access] = decision
        return decision

    def rules_of(self, caller: Caller, namespace: str) -> tuple[list[Rule], str]:
        """Return a caller's rules in a namespace ("" is cluster-wide), and any resolution errors."""
        rights = self._rights_of(caller)
        return list(rights.within(namespace)), rights.problem(namespace)

    def rules_by_namespace(self, caller: Caller) -> Mapping[str, Sequence[Rule]]:
        """Return the rules of a caller's bindings, by the bindings' namespaces ("" is cluster-wide)."""
        return self._rights_of(caller).rules

    def rules_of_role(self, kind: str, name: str, namespace: str) -> tuple[Rule, ...] | None:
        """Return the rules of the role that a binding in `namespace` names, or None if there is no such role."""
        self._refresh()
        return self._roles.get((namespace if kind == ROLES.kind else "", name))

    def _rights_of(self, caller: Caller) -> _Rights:
        self._refresh()
        key = (caller.user, caller.groups)
        rights = self._rights.get(key)
        if rights is None:
            if len(self._rights) >= CALLER_CACHE_SIZE:
                self._rights.clear()
            rights = self._rights[key] = self._gather(caller)
        return rights

    def _gather(self, caller: Caller) -> _Rights:
        rights = _Rights()
        subjects: list[Subject] = [("User", caller.user), *(("Group", group) for group in sorted(caller.groups))]
        binding_ids = dict.fromkeys(
            binding_id for subject in subjects for binding_id in self._bindings_by_subject.get(subject, ())
        )
        for namespace, name in binding_ids:
            role = self._bindings[namespace, name].role_ref
            rules = self._roles.get((namespace if role.kind == ROLES.kind else "", role.name))
            if rules is None:
                kind = role.kind.lower()
                rights.problems.setdefault(namespace, []).append(f'{kind}.{GROUP} "{role.name}" not found')
            else:
                rights.rules.setdefault(namespace, []).extend(rules)
        return rights

    # --- following the store ---

    def _refresh(self) -> None:
        watch, self._watch = self._watch, None  # a failure below loses the drained events, so the next call starts over
        events = watch.drain() if watch is not None else None
        if events is None:
            watch = self._reload()
        elif events:
            for event in events:
                self._apply_event(event)
            self._invalidate()
        self._watch = watch

    def _reload(self) -> Watch:
        watch = self._store.watch(PREFIX, self._store.revision)
        self._roles.clear()
        self._bindings.clear()
        self._bindings_by_subject.clear()
        watch.drain()  # start the watch before reading the state, so that no change is missed
        for kv in self._store.present(PREFIX).kvs:
            self._put(kv.key, kv.value)
        self._invalidate()
        return watch

    def _invalidate(self) -> None:
        self.generation += 1
        self._rights.clear()

    def _apply_event(self, event: Event) -> None:
        self._put(event.key, None if event.deleted else event.value)

    def _put(self, key: str, value: bytes | None) -> None:
        if key.startswith((ROLES.prefix, CLUSTER_ROLES.prefix)):
            role_id = _namespaced_name(key, ROLES.prefix, CLUSTER_ROLES.prefix)
            if value is None:
                self._roles.pop(role_id, None)
            else:
                self._roles[role_id] = _role.decode(value).rules or ()
        elif key.startswith((ROLE_BINDINGS.prefix, CLUSTER_ROLE_BINDINGS.prefix)):
            self._bind(_namespaced_name(key, ROLE_BINDINGS.prefix, CLUSTER_ROLE_BINDINGS.prefix), value)

    def _bind(self, binding_id: NamespacedName, value: bytes | None) -> None:
        old = self._bindings.pop(binding_id, None)
        for subject in _subjects(old, binding_id[0]):
            binding_ids = self._bindings_by_subject[subject]
            binding_ids.pop(binding_id, None)
            if not binding_ids:
                del self._bindings_by_subject[subject]
        if value is not None:
            binding = self._bindings[binding_id] = _binding.decode(value)
            for subject in _subjects(binding, binding_id[0]):
                self._bindings_by_subject.setdefault(subject, {})[binding_id] = None


def _namespaced_name(key: str, namespaced: str, clusterwide: str) -> NamespacedName:
    if key.startswith(clusterwide):
        return "", key[len(clusterwide) :]
    namespace, _, name = key[len(namespaced) :].partition("/")
    return namespace, name


def _subjects(binding: _Binding | None, namespace: str) -> set[Subject]:
    subjects: set[Subject] = set()
    for subject in (binding.subjects if binding is not None else None) or ():
        if subject.kind == "ServiceAccount":
            account_namespace = subject.namespace or namespace
            if account_namespace:
                subjects.add(("User", f"{ACCOUNT_PREFIX}{account_namespace}:{subject.name}"))
        else:
            subjects.add((subject.kind, subject.name))
    return subjects
