"""The dependencies that all API handlers share."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final, Protocol

from steersman.clock import Clock, Entropy
from steersman.document import Document
from steersman.errors import forbidden
from steersman.v1 import objects_pb2 as pb
from steersman_control import admission
from steersman_control.admission import View, noderestriction
from steersman_control.api.authorization import (
    Access,
    Authorizer,
    ClusterAuthorizer,
    escalation,
    owners,
    require,
    signers,
)
from steersman_control.api.leadership import Leadership
from steersman_control.api.unchanged_applies import UnchangedApplies
from steersman_control.ca.identity import Caller
from steersman_control.config.apiserver import ApiServerConfig
from steersman_control.registry import REGISTRY, Context, Registry, Resource, decode_stored
from steersman_control.registry.kinds import certificates, rbac
from steersman_control.registry.kinds.core import NAMESPACES
from steersman_control.registry.kinds.trashedvolumes import TRASHED_VOLUMES
from steersman_control.store.barrier import Barrier
from steersman_control.store.index import Index
from steersman_control.store.interface import Cause, KeyValue, Store
from steersman_control.watchdog.timeslice import TimeSlice

if TYPE_CHECKING:
    from steersman_control.api.selection import Selection
    from steersman_control.api.virtual import SubresourceAction, Virtual

PERMISSION_GRANTING_GROUPS: Final = frozenset((certificates.GROUP, rbac.GROUP))
CACHED_NAMESPACES: Final = 10_000  # above this the cache is cleared, which also drops deleted namespaces

INDEXED_AT_ONCE = 200  # objects indexed in one time slice: about 2 ms


class DynamicAdmission(Protocol):
    """The admission webhooks and policies that users configure (`steersman_control.api.webhooks.admission`)."""

    def concerns(self, resource: Resource) -> bool:
        """Return whether any webhook or policy may apply to a resource."""
        ...

    async def mutate(self, request: admission.Request, view: View, answers: dict[bytes, Any]) -> None:
        """Run mutating admission on `request.document`, before validation. Raises ApiError."""
        ...

    async def validate(self, request: admission.Request, view: View, answers: dict[bytes, Any]) -> None:
        """Run validating admission on `request.document`, after validation. Raises ApiError."""
        ...


@dataclass(frozen=True)
class ClusterNetwork:
    """The address plan that allocations come from (flags of `steer-control run`)."""

    cluster_cidr: str = "10.244.0.0/16"
    service_cidr: str = "10.96.0.0/16"
    node_cidr_mask: int = 24
    node_ports: tuple[int, int] = ApiServerConfig().node_ports  # the first and the last


@dataclass(frozen=True)
class ApiContext:
    """The injected dependencies that the handlers share."""

    store: Store
    leadership: Leadership
    clock: Clock
    entropy: Entropy
    registry: Registry = REGISTRY
    given_authorizer: Authorizer | None = None  # None: authorize by the roles in the store
    admission: admission.Config = field(default_factory=admission.Config)
    network: ClusterNetwork = field(default_factory=ClusterNetwork)
    # PEM, published in every namespace. If empty, new namespaces get neither the CA nor a default service account.
    root_ca: str = ""
    # Returns the webhooks and policies. It is a function, because they need this context themselves.
    dynamic_admission: Callable[[], Iterable[DynamicAdmission]] = field(kw_only=True)
    virtuals: dict[str, Virtual] = field(default_factory=dict)  # by `Resource.prefix`; see `virtual`
    # By `Resource.qualified`, subresource.
    actions: dict[tuple[str, str], SubresourceAction] = field(default_factory=dict)
    credentials_clock: Clock | None = None  # accepts a jump sooner than `clock` does
    # If False, writes leave out what Kubernetes' controllers do: namespace defaults, pod CIDRs and counting for quotas.
    has_controllers: bool = True

    @cached_property
    def authorizer(self) -> Authorizer:
        """The injected authorizer, or else the cluster's own."""
        return self.given_authorizer or ClusterAuthorizer(self.store)

    @cached_property
    def barrier(self) -> Barrier:
        """Coalesced linearizable reads."""
        return Barrier(self.store)

    @cached_property
    def unchanged_applies(self) -> UnchangedApplies:
        """The recent server-side applies that changed nothing."""
        return UnchangedApplies()

    @cached_property
    def index(self) -> Index | None:
        """The store's indexes, if it has them."""
        return getattr(self.store, "index", None)

    async def indexed(self, resource: Resource) -> Index | None:
        """Like `index`, but first brings a resource's index nearly up to date, in slices, so that a lookup is quick."""
        index, time_slice = self.index, TimeSlice(self.clock)
        while index is not None and index.catch_up(resource.prefix, INDEXED_AT_ONCE):
            await time_slice.yield_if_due()
        return index

    @cached_property
    def _namespaces(self) -> dict[str, tuple[KeyValue, Document]]:
        """The most recently decoded namespaces, cached because every write of a namespaced object reads one."""
        return {}

    def namespace(self, name: str) -> tuple[KeyValue, Mapping[str, Any]] | None:
        """Return a namespace's stored value and document from the local store.

        The document is shared, so do not modify it.
        """
        kv = self.store.peek(NAMESPACES.key("", name))
        if kv is None:
            self._namespaces.pop(name, None)
            return None
        cached = self._namespaces.get(name)
        if cached is None or cached[0] is not kv:
            if len(self._namespaces) >= CACHED_NAMESPACES:
                self._namespaces.clear()
            cached = self._namespaces[name] = kv, decode_stored(kv.value)
        return cached

    def namespace_uid(self, name: str) -> str:
        """Return a namespace's UID from the local store, or "" if the namespace does not exist."""
        cached = self.namespace(name)
        return str(cached[1]["metadata"]["uid"]) if cached is not None else ""

    def time(self) -> Context:
        """Return the registry context for a write that creates no object. It holds only the time."""
        return Context(self.clock.now())

    def now(self, uid: str = "", *, named: bool = False) -> Context:
        """Return the registry context for a creation: the time, a UID and a suffix for `generateName`.

        Pass `uid` if the request has already chosen the UID, and `named` if no name has to be generated.
        """
        return Context(self.clock.now(), uid or self.entropy.uid(), "" if named else self.entropy.suffix())

    def resource(self, type_ref: pb.Type) -> Resource:
        """Return the resource that a request names. Raises ApiError NotFound."""
        return self.registry.find(api_version=type_ref.api_version, kind=type_ref.kind, name=type_ref.resource)

    def require(
        self,
        caller: Caller,
        verb: str,
        resource: Resource,
        namespace: str = "",
        name: str = "",
        subresource: str = "",
        selection: Selection | None = None,
    ) -> Access:
        """Authorize a request, and return what was authorized.

        Raises ApiError Forbidden if the request is not allowed. Lists and watches pass their `selection`, because a
        field selector lets agents read their own pods, and users their namespace's TrashedVolumes.
        """
        access = access_to(verb, resource, namespace, name, subresource)
        if selection is not None and selection.fields and (caller.node or resource is TRASHED_VOLUMES):
            access = access._replace(fields=tuple(sorted(selection.fields.equalities().items())))
        require(self.authorizer, caller, access)
        return access

    def require_grant(
        self,
        caller: Caller,
        resource: Resource,
        document: Document,
        old: Document | None,
        subresource: str = "",
        *,
        is_post: bool = False,
    ) -> None:
        """Prevent privilege escalation. `is_post` marks a plain create request, whose URL has no name.

        Raises ApiError Forbidden when a write would hand out rights that the caller does not hold.
        """
        if self.admission.enforce_owner_permissions and (
            problem := owners.problem(self.authorizer, self.registry, caller, resource, document, old, subresource)
        ):
            raise forbidden(resource.plural, document["metadata"].get("name", ""), problem, group=resource.group)
        if resource.group not in PERMISSION_GRANTING_GROUPS:
            return
        authorizer = self.authorizer
        refusal = signers.refusal(authorizer, caller, resource, document, old, subresource)
        if refusal is not None:
            raise refusal
        if isinstance(authorizer, ClusterAuthorizer):
            refusal = escalation.refusal(authorizer, caller, resource, document, old, is_post=is_post)
            if refusal is not None:
                raise refusal

    def require_own(
        self, caller: Caller, resource: Resource, namespace: str, name: str, subresource: str, body: Document
    ) -> None:
        """Apply the node restriction to a subresource.

        Raises ApiError Forbidden if an agent acts on an object of another node, for example by requesting a token for
        that node's pod.
        """
        if caller.node and "NodeRestriction" not in self.admission.disabled:
            document = {**body, "metadata": {"name": name, "namespace": namespace}}
            request = admission.Request(admission.CREATE, resource, document, None, subresource, caller)
            refusal = noderestriction.admit(request, self.admission_view())
            if refusal is not None:
                raise refusal

    def find(self, kind: str, namespace: str, name: str) -> Document | None:
        """Return an object of a built-in kind from the local store, without a read barrier."""
        resource = self.registry.find(kind=kind)
        kv = self.store.peek(resource.key(namespace, name))
        return decode_stored(kv.value) if kv is not None else None

    def objects(self, kind: str, namespace: str) -> list[Document]:
        """Return a namespace's objects of a built-in kind from the local store, without a read barrier."""
        prefix = self.registry.find(kind=kind).namespace_prefix(namespace)
        return [decode_stored(kv.value) for kv in self.store.present(prefix).kvs]

    def namespace_of(self, resource: Resource, document: Document) -> Mapping[str, Any] | None:
        """Return an object's Namespace from the local store, or None if there is none."""
        cached = self.namespace(document["metadata"].get("namespace", "")) if resource.namespaced else None
        return cached[1] if cached is not None else None

    def admission_view(self, namespace: Mapping[str, Any] | None = None, account: Document | None = None) -> View:
        """Build admission's view of the cluster, including the objects that the write has already read."""
        return View(namespace, account, self.admission, self.find, self.objects, self._is_allowed)

    def _is_allowed(self, caller: Caller, verb: str, resource: str, namespace: str, name: str) -> bool:
        return self.authorizer.refusal(caller, Access(verb, "", resource, namespace, name)) is None

    def webhooks_for(self, resource: Resource) -> DynamicAdmission | None:
        """Return the webhooks and policies to ask about writes of a resource, or None if there are none."""
        for admitter in self.dynamic_admission():
            if admitter.concerns(resource):
                return admitter
        return None


def access_to(verb: str, resource: Resource, namespace: str, name: str, subresource: str = "") -> Access:
    """Return the permission that a request needs. A Namespace is in its own scope, so a RoleBinding can grant it."""
    scope = namespace if resource.namespaced else name if resource is NAMESPACES else ""
    return Access(verb, resource.group, resource.plural, scope, name, subresource)


def cause_of(options: pb.WriteOptions, caller: Caller) -> Cause:
    """Return the cause to store with a write: its actor, and the revision that the actor reacted to.

    Only the control plane may choose any actor name. Other callers' actors are prefixed with their user name.
    """
    cause = options.cause
    actor = cause.actor
    if not caller.is_member:
        actor = f"user:{caller.user}/{actor}" if actor else f"user:{caller.user}"
    return Cause(cause.revision, actor or caller.user)


_MODES = {
    pb.WriteOptions.FIELD_VALIDATION_UNSPECIFIED: "Strict",
    pb.WriteOptions.IGNORE: "Ignore",
    pb.WriteOptions.WARN: "Warn",
    pb.WriteOptions.STRICT: "Strict",
}


def mode_of(options: pb.WriteOptions) -> str:
    """Return the requested field validation mode, as the registry names it."""
    return _MODES.get(options.field_validation, "Strict")
