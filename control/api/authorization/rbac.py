"""RBAC: from the stored roles and bindings to the rules of one caller.

Mechanism. `Roles` follows the role kinds in its member's own store by pull: each query first applies the events that
the store's watch has gathered meanwhile (`Watch.drain`), so nothing runs in between and nothing waits. Bindings are
indexed by subject, a service account under its user name. For each caller (user and groups) the rules are gathered
once, and each decision about an access is remembered; any change of a role or binding raises `generation` and forgets
all of that.

Promise (freshness): a decision sees every role and binding that this member had applied when it was asked. So a client
that wrote a role through this member and got the response finds it in force here; other members follow as they apply
the log.

Failure: a binding to a role that does not exist grants nothing and is named in the refusal, as Kubernetes does. When the
watch fell behind the retained history, the current state is read again. What cannot be decrypted raises `StoreError`:
nobody is let in on a guess.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

import msgspec

from control.api.authorization.access import Access
from control.api.authorization.rules import Rule, allows
from control.identity import ACCOUNT_PREFIX, Caller
from control.registry.kinds.rbac import CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, GROUP, ROLE_BINDINGS, ROLES
from control.store.interface import Event, Store, Watch

PREFIX: Final = f"/{GROUP}/"  # of the store's keys of all four kinds
# callers in the cache; above this it is cleared, and each caller's rules are collected again
CALLER_CACHE_SIZE: Final = 10_000
DECISION_CACHE_SIZE: Final = 5_000  # cached decisions per caller, cleared likewise

Subject = tuple[str, str]  # "User" or "Group", and the name
RequestInfo = tuple[str, str]  # namespace ("" for the cluster's) and name


class _Document(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    """What authorization reads of a role or a binding."""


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
    """What a caller may do in a namespace, as far as it can be listed.

    Attributes:
        incomplete: whether there may be more: agents' rights depend on pods, and a role that a binding names may be
            missing.
        problem: why it is incomplete.
    """

    resources: tuple[Rule, ...] = ()
    paths: tuple[Rule, ...] = ()
    incomplete: bool = False
    problem: str = ""


@dataclass(slots=True)
class _Rights:
    """One caller's rights: rules by namespace ("" everywhere), what could not be resolved, and decisions already made."""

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
        self._roles: dict[RequestInfo, tuple[Rule, ...]] = {}
        self._bindings: dict[RequestInfo, _Binding] = {}
        self._bound: dict[Subject, dict[RequestInfo, None]] = {}
        self._rights: dict[tuple[str, frozenset[str]], _Rights] = {}
        self.generation = 0

    # --- decisions ---

    def refusal(self, caller: Caller, access: Access) -> str | None:
        """None, or why no rule allows it: usually just ""."""
        rights = self._of(caller)
        try:
            return rights.decisions[access]
        except KeyError:
            pass
        allowed = any(allows(rule, access) for rule in rights.within(access.namespace))
        problem = "" if allowed else rights.problem(access.namespace)
        answer = None if allowed else f"RBAC: {problem}" if problem else ""
        if len(rights.decisions) >= DECISION_CACHE_SIZE:
            rights.decisions.clear()
        rights.decisions[access] = answer
        return answer

    def rules_of(self, caller: Caller, namespace: str) -> tuple[list[Rule], str]:
        """A caller's rules in a namespace ("": those for the whole cluster), and what could not be resolved."""
        rights = self._of(caller)
        return list(rights.within(namespace)), rights.problem(namespace)

    def rules_of_role(self, kind: str, name: str, namespace: str) -> tuple[Rule, ...] | None:
        """The rules of the role that a binding in `namespace` names; None: there is no such role."""
        self._refresh()
        return self._roles.get((namespace if kind == ROLES.kind else "", name))

    def _of(self, caller: Caller) -> _Rights:
        self._refresh()
        key = (caller.user, caller.groups)
        found = self._rights.get(key)
        if found is None:
            if len(self._rights) >= CALLER_CACHE_SIZE:
                self._rights.clear()
            found = self._rights[key] = self._gather(caller)
        return found

    def _gather(self, caller: Caller) -> _Rights:
        rights = _Rights()
        subjects: list[Subject] = [("User", caller.user), *(("Group", group) for group in sorted(caller.groups))]
        places = dict.fromkeys(place for subject in subjects for place in self._bound.get(subject, ()))
        for namespace, name in places:
            role = self._bindings[namespace, name].role_ref
            rules = self._roles.get((namespace if role.kind == ROLES.kind else "", role.name))
            if rules is None:
                kind = role.kind.lower()
                rights.problems.setdefault(namespace, []).append(f'{kind}.{GROUP} "{role.name}" not found')
            else:
                rights.rules.setdefault(namespace, []).extend(rules)
        return rights

    # --- following ---

    def _refresh(self) -> None:
        watch, self._watch = self._watch, None  # a failure below loses the drained events, so the next call starts over
        events = watch.drain() if watch is not None else None
        if events is None:
            watch = self._reload()
        elif events:
            for event in events:
                self._take(event)
            self._changed()
        self._watch = watch

    def _reload(self) -> Watch:
        watch = self._store.watch(PREFIX, self._store.revision)
        self._roles.clear()
        self._bindings.clear()
        self._bound.clear()
        watch.drain()  # it goes live before the state is read, so that nothing in between is missed
        for kv in self._store.present(PREFIX).kvs:
            self._put(kv.key, kv.value)
        self._changed()
        return watch

    def _changed(self) -> None:
        self.generation += 1
        self._rights.clear()

    def _take(self, event: Event) -> None:
        self._put(event.key, None if event.deleted else event.value)

    def _put(self, key: str, value: bytes | None) -> None:
        if key.startswith((ROLES.prefix, CLUSTER_ROLES.prefix)):
            place = _place(key, ROLES.prefix, CLUSTER_ROLES.prefix)
            if value is None:
                self._roles.pop(place, None)
            else:
                self._roles[place] = _role.decode(value).rules or ()
        elif key.startswith((ROLE_BINDINGS.prefix, CLUSTER_ROLE_BINDINGS.prefix)):
            self._bind(_place(key, ROLE_BINDINGS.prefix, CLUSTER_ROLE_BINDINGS.prefix), value)

    def _bind(self, place: RequestInfo, value: bytes | None) -> None:
        old = self._bindings.pop(place, None)
        for subject in _subjects(old, place[0]):
            bound = self._bound[subject]
            bound.pop(place, None)
            if not bound:
                del self._bound[subject]
        if value is not None:
            binding = self._bindings[place] = _binding.decode(value)
            for subject in _subjects(binding, place[0]):
                self._bound.setdefault(subject, {})[place] = None


def _place(key: str, namespaced: str, clusterwide: str) -> RequestInfo:
    if key.startswith(clusterwide):
        return "", key[len(clusterwide) :]
    namespace, _, name = key[len(namespaced) :].partition("/")
    return namespace, name


def _subjects(binding: _Binding | None, namespace: str) -> set[Subject]:
    found: set[Subject] = set()
    for subject in (binding.subjects if binding is not None else None) or ():
        if subject.kind == "ServiceAccount":
            home = subject.namespace or namespace
            if home:
                found.add(("User", f"{ACCOUNT_PREFIX}{home}:{subject.name}"))
        else:
            found.add((subject.kind, subject.name))
    return found
