"""Decides which NetworkPolicies, and which pod addresses, each node needs.

A node needs the policies that select its own pods, and the peer pods of those policies. Both are reference-counted. A
changed pod is matched once against its namespace's policies and its candidate groups, and only the affected nodes are
notified.

A peer is a pod that a policy's `from` or `to` rules match. A `Group` is the set of pods that one selector matches.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from steersman import Cache
from steersman_common.network.networkpolicies import Group, ParsedNetworkPolicy
from steersman_control.sessions.documents import NamespaceDocument, NetworkPolicyDocument, PodDocument
from steersman_control.sessions.published import PodPeerDocument, document

KINDS: Final = (NetworkPolicyDocument.KIND, PodPeerDocument.KIND)

Mark = tuple[str, str]  # the kind and key of an object that may have to be sent to a node
Notify = Callable[[Iterable[str], list[Mark]], None]  # takes nodes, and the objects that may have changed for them


class PolicyScope:
    """Tracks the policies and peers that each node needs. Cache events may arrive in any order."""

    def __init__(
        self,
        pods: Cache[PodDocument],
        policies: Cache[NetworkPolicyDocument],
        namespaces: Cache[NamespaceDocument],
        notify: Notify,
    ) -> None:
        self._pods = pods
        self._namespaces = namespaces
        self._notify = notify
        self._policies: dict[str, dict[str, ParsedNetworkPolicy]] = {}  # by namespace and key
        self._nodes: dict[str, Counter[str]] = {}  # by policy: how many pods it selects on each node
        self._selecting: dict[str, tuple[str, frozenset[str]]] = {}  # by pod: its node, and the policies that select it
        self._needs: dict[str, Counter[Group]] = {}  # by node: how many of its policies name each group
        self._users: Counter[Group] = Counter()  # how many policies name each group
        self._groups: dict[str, set[Group]] = {}  # by the namespace that they are limited to, or ""
        self._members: dict[Group, set[str]] = {}  # the keys of the pods in each group
        self._memberships: dict[str, frozenset[Group]] = {}  # by pod
        self._documents: dict[str, PodPeerDocument] = {}
        pods.subscribe(self._pod_changed)
        policies.subscribe(self._policy_changed)
        namespaces.subscribe(self._namespace_changed)

    # --- for feeds ---

    def marks(self, node: str) -> Iterator[Mark]:
        """Yield the kind and key of every policy and peer that a node needs."""
        for key, nodes in self._nodes.items():
            if nodes[node]:
                yield NetworkPolicyDocument.KIND, key
        for group in self._needs.get(node, ()):
            yield from self._peers(group)

    def needed(self, kind: str, key: str, node: str) -> bool:
        """Whether a node must know this policy or pod."""
        if kind == NetworkPolicyDocument.KIND:
            return self._nodes.get(key, Counter())[node] > 0
        return not self._memberships.get(key, frozenset()).isdisjoint(self._needs.get(node, ()))

    def peer(self, key: str) -> PodPeerDocument | None:
        """Return the reduced pod document that nodes need for policies, or None if the pod has none or is gone."""
        if key not in self._documents:
            pod = self._pods.get(*key.split("/", 1))
            if pod is None or pod.peer is None:
                return None
            peer = document(pod.peer)
            assert isinstance(peer, PodPeerDocument)
            self._documents[key] = peer
        return self._documents[key]

    # --- changes ---

    def _pod_changed(self, old: PodDocument | None, new: PodDocument | None) -> None:
        if old is not None and new is not None and (old.node_name, old.peer) == (new.node_name, new.peer):
            return
        if not self._policies and not self._documents:  # most clusters never had a policy
            return
        self._index_pod((new or old).key, new)  # type: ignore[union-attr]

    def _index_pod(self, key: str, pod: PodDocument | None) -> None:
        """Record the policies that select a pod, and the groups that contain it. `pod` is None after its deletion."""
        self._documents.pop(key, None)
        node, before = self._selecting.pop(key, ("", frozenset()))
        if pod is not None and pod.peer is not None:
            policies = self._policies.get(pod.namespace, {}).items()
            selecting = frozenset(name for name, policy in policies if self._matches(policy.subjects, pod))
            if selecting:
                self._selecting[key] = pod.node_name, selecting
                for policy in selecting:
                    self._count(policy, pod.node_name, 1)
        for policy in before:
            self._count(policy, node, -1)
        self._update_groups(key, pod)

    def _update_groups(self, key: str, pod: PodDocument | None) -> None:
        former, groups = self._memberships.pop(key, frozenset()), frozenset[Group]()
        if pod is not None and pod.peer is not None and pod.peer.address:
            candidates = self._groups.get(pod.namespace, set()) | self._groups.get("", set())
            groups = frozenset(group for group in candidates if self._matches(group, pod))
        for group in former - groups:
            self._members[group].discard(key)
        for group in groups - former:
            self._members[group].add(key)
        if groups:
            self._memberships[key] = groups
        if affected_groups := former | groups:
            nodes = [node for node, needs in self._needs.items() if not affected_groups.isdisjoint(needs)]
            self._notify(nodes, [(PodPeerDocument.KIND, key)])

    def _policy_changed(self, old: NetworkPolicyDocument | None, new: NetworkPolicyDocument | None) -> None:
        if old is not None and new is not None and old.digest == new.digest:
            return
        key, namespace = (new or old).key, (new or old).namespace  # type: ignore[union-attr]
        # An update is handled as the removal of the old policy, followed by the addition of the new policy.
        if old is not None:
            for node in [*self._nodes.get(key, ())]:
                self._count(key, node, -self._nodes[key][node])
            for pod, (node, policies) in [*self._selecting.items()]:
                if policies == {key}:
                    del self._selecting[pod]
                elif key in policies:
                    self._selecting[pod] = node, policies - {key}
            self._count_groups(old.policy, -1)
            self._nodes.pop(key, None)
            del self._policies[namespace][key]
            _drop_if_empty(self._policies, namespace)
        if new is not None:
            self._count_groups(new.policy, 1)
            self._policies.setdefault(namespace, {})[key] = new.policy
            for pod_document in self._pods.list(namespace):
                if pod_document.peer is not None and self._matches(new.policy.subjects, pod_document):
                    _, policies = self._selecting.get(pod_document.key, ("", frozenset()))
                    self._selecting[pod_document.key] = pod_document.node_name, policies | {key}
                    self._count(key, pod_document.node_name, 1)

    def _namespace_changed(self, old: NamespaceDocument | None, new: NamespaceDocument | None) -> None:
        labels = [namespace.metadata.labels if namespace is not None else {} for namespace in (old, new)]
        if labels[0] != labels[1]:
            for pod in self._pods.list((new or old).name):  # type: ignore[union-attr]
                self._update_groups(pod.key, pod)

    # --- counting ---

    def _count_groups(self, policy: ParsedNetworkPolicy, step: int) -> None:
        """Update the reference counts of a policy's groups. `step` is 1 for an added policy and -1 for a removed one."""
        for group in policy.groups:
            self._users[group] += step
            if step > 0 and self._users[group] == step:
                self._groups.setdefault(group.namespace, set()).add(group)
                pods = (pod for pod in self._pods.list(group.namespace) if pod.peer is not None and pod.peer.address)
                self._members[group] = {pod.key for pod in pods if self._matches(group, pod)}
                for key in self._members[group]:
                    self._memberships[key] = self._memberships.get(key, frozenset()) | {group}
            elif not self._users[group]:
                del self._users[group]
                self._groups[group.namespace].discard(group)
                _drop_if_empty(self._groups, group.namespace)
                for key in self._members.pop(group):
                    self._memberships[key] -= {group}
                    _drop_if_empty(self._memberships, key)

    def _count(self, policy: str, node: str, step: int) -> None:
        """Change the count of the pods that a policy selects on a node."""
        nodes = self._nodes.setdefault(policy, Counter())
        before = nodes[node]
        nodes[node] += step
        if not nodes[node]:
            del nodes[node]
        if bool(before) == bool(nodes[node]):
            return
        # The policy has gained its first pod on this node, or has lost its last.
        marks: list[Mark] = [(NetworkPolicyDocument.KIND, policy)]
        needs = self._needs.setdefault(node, Counter())
        for group in self._policies[policy.partition("/")[0]][policy].groups:
            needs[group] += -1 if before else 1
            if not needs[group]:
                del needs[group]
            marks += self._peers(group)
        _drop_if_empty(self._needs, node)
        self._notify([node], marks)

    def _peers(self, group: Group) -> list[Mark]:
        return [(PodPeerDocument.KIND, key) for key in self._members[group]]

    def _matches(self, group: Group, pod: PodDocument) -> bool:
        return group.holds(pod.namespace, pod.metadata.labels, self._labels_of)

    def _labels_of(self, namespace: str) -> Mapping[str, str]:
        cached = self._namespaces.get("", namespace)
        return cached.metadata.labels if cached is not None else {}


def _drop_if_empty(table: dict[str, Any], key: str) -> None:
    if not table[key]:
        del table[key]
