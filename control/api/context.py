"""The dependencies that all API handlers share."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final, Protocol

from control import admission
from control.admission import View, noderestriction
from control.api.authorization import Access, Authorizer, ClusterAuthorizer, escalation, require, signers
from control.api.leadership import Leadership
from control.identity import Caller
from control.registry import REGISTRY, Context, Document, Registry, Resource, decode_stored
from control.registry.kinds import certificates, rbac
from control.registry.kinds.core import NAMESPACES
from control.registry.kinds.trashedvolumes import TRASHED_VOLUMES
from control.store.barrier import Barrier
from control.store.index import Index
from control.store.interface import Cause, KeyValue, Store
from control.timeslice import TimeSlice
from steersman.clock import Clock, Entropy
from steersman.v1 import objects_pb2 as pb

if TYPE_CHECKING:
    from control.api.selection import Selection
    from control.api.virtual import SubresourceAction, Virtual

PERMISSION_GRANTING_GROUPS: Final = frozenset((certificates.GROUP, rbac.GROUP))
CACHED_NAMESPACES: Final = 10_000  # above this the cache is cleared, which also drops deleted ones

INDEXED_AT_ONCE = 200  # objects: about 2 ms


class DynamicAdmission(Protocol):
    """The webhooks and policies that users put before writes (`control.api.webhooks.admission`)."""

    def concerns(self, resource: Resource) -> bool:
        """Whether any of them may apply to this resource."""
        ...

    async def mutate(self, request: admission.Request, view: View, answers: dict[bytes, Any]) -> None:
        """Let them change `request.document` before it is validated. Raises ApiError."""
        ...

    async def validate(self, request: admission.Request, view: View, answers: dict[bytes, Any]) -> None:
        """Let them refuse `request.document` after it was validated. Raises ApiError."""
        ...


@dataclass(frozen=True)
class ClusterNetwork:
    """The address plan that allocations come from (flags of `steer-control run`)."""

    cluster_cidr: str = "10.244.0.0/16"
    service_cidr: str = "10.96.0.0/16"
    node_cidr_mask: int = 24


@dataclass(frozen=True)
class ApiContext:
    """The parts that handlers share; all of them injected."""

    store: Store
    leadership: Leadership
    clock: Clock
    entropy: Entropy
    registry: Registry = REGISTRY
    given_authorizer: Authorizer | None = None  # None: what the store's roles say
    admission: admission.Config = field(default_factory=admission.Config)
    network: ClusterNetwork = field(default_factory=ClusterNetwork)
    root_ca: str = ""  # PEM, published in every namespace; empty: namespaces are made without it and without an account
    dynamic_admission: list[DynamicAdmission] = field(default_factory=list)  # one in a member, none in most tests
    virtuals: dict[str, Virtual] = field(default_factory=dict)  # by `Resource.prefix`; see `virtual`
    # By `Resource.qualified`, subresource.
    actions: dict[tuple[str, str], SubresourceAction] = field(default_factory=dict)

    @cached_property
    def authorizer(self) -> Authorizer:
        """Who may do what."""
        return self.given_authorizer or ClusterAuthorizer(self.store)

    @cached_property
    def barrier(self) -> Barrier:
        """Coalesced linearizable reads."""
        return Barrier(self.store)

    @cached_property
    def index(self) -> Index | None:
        """The store's indexes, if it has them."""
        return getattr(self.store, "index", None)

    async def indexed(self, resource: Resource) -> Index | None:
        """Like `index`, but first brings a resource's index nearly up to date, in slices, so that a lookup is quick."""
        index, turn = self.index, TimeSlice(self.clock)
        while index is not None and index.catch_up(resource.prefix, INDEXED_AT_ONCE):
            await turn.over()
        return index

    @cached_property
    def _namespaces(self) -> dict[str, tuple[KeyValue, Document]]:
        """The most recently decoded namespaces, cached because every write of a namespaced object reads one."""
        return {}

    def namespace(self, name: str) -> tuple[KeyValue, Mapping[str, Any]] | None:
        """A namespace as this member has it, without waiting: its state and its document, which nobody may change."""
        kv = self.store.peek(NAMESPACES.key("", name))
        if kv is None:
            self._namespaces.pop(name, None)
            return None
        known = self._namespaces.get(name)
        if known is None or known[0] is not kv:
            if len(self._namespaces) >= CACHED_NAMESPACES:
                self._namespaces.clear()
            known = self._namespaces[name] = kv, decode_stored(kv.value)
        return known

    def namespace_uid(self, name: str) -> str:
        """The UID of a namespace as this member has it; empty if there is no such namespace."""
        known = self.namespace(name)
        return str(known[1]["metadata"]["uid"]) if known is not None else ""

    def time(self) -> Context:
        """The time of a write that makes no object."""
        return Context(self.clock.now())

    def now(self, uid: str = "", *, named: bool = False) -> Context:
        """The time and the generated identifiers for one creation. `uid`: set if the request fixed it. `named`: no name
        has to be generated.
        """
        return Context(self.clock.now(), uid or self.entropy.uid(), "" if named else self.entropy.suffix())

    def resource(self, wanted: pb.Type) -> Resource:
        """The resource that a request names. Raises ApiError NotFound."""
        return self.registry.find(api_version=wanted.api_version, kind=wanted.kind, name=wanted.resource)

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

        Raises ApiError Forbidden when the caller may not. A list or a watch says what it selects: agents may read
        their pods, and users the trash of their namespace.
        """
        scope = namespace if resource.namespaced else name if resource is NAMESPACES else ""
        access = Access(verb, resource.group, resource.plural, scope, name, subresource)
        if selection is not None and selection.fields and (caller.node or resource is TRASHED_VOLUMES):
            access = access._replace(fields=tuple(sorted(selection.fields.equalities().items())))
        require(self.authorizer, caller, access)
        return access

    def require_grant(
        self, caller: Caller, resource: Resource, document: Document, old: Document | None, subresource: str = ""
    ) -> None:
        """Prevent privilege escalation.

        Raises ApiError Forbidden when a write would hand out rights that the caller does not hold.
        """
        if resource.group not in PERMISSION_GRANTING_GROUPS:
            return
        authorizer = self.authorizer
        refused = signers.refusal(authorizer, caller, resource, document, old, subresource)
        if refused is not None:
            raise refused
        if isinstance(authorizer, ClusterAuthorizer):
            refused = escalation.refusal(authorizer, caller, resource, document, old)
            if refused is not None:
                raise refused

    def require_own(
        self, caller: Caller, resource: Resource, namespace: str, name: str, subresource: str, body: Document
    ) -> None:
        """Apply the node restriction to a subresource.

        Raises ApiError Forbidden when an agent acts through a subresource on what is not its own: on a token for
        others' pods.
        """
        if caller.node:
            document = {**body, "metadata": {"name": name, "namespace": namespace}}
            request = admission.Request(admission.CREATE, resource, document, None, subresource, caller)
            refused = noderestriction.admit(request, self.admission_view())
            if refused is not None:
                raise refused

    def find(self, kind: str, namespace: str, name: str) -> Document | None:
        """An object of a built-in kind as this member has it, without waiting."""
        resource = self.registry.find(kind=kind)
        kv = self.store.peek(resource.key(namespace, name))
        return decode_stored(kv.value) if kv is not None else None

    def objects(self, kind: str, namespace: str) -> list[Document]:
        """The objects of a built-in kind in a namespace, likewise."""
        prefix = self.registry.find(kind=kind).namespace_prefix(namespace)
        return [decode_stored(kv.value) for kv in self.store.present(prefix).kvs]

    def namespace_of(self, resource: Resource, document: Document) -> Mapping[str, Any] | None:
        """The namespace of an object, as this member has it; None: it has none."""
        found = self.namespace(document["metadata"].get("namespace", "")) if resource.namespaced else None
        return found[1] if found is not None else None

    def admission_view(self, namespace: Mapping[str, Any] | None = None, account: Document | None = None) -> View:
        """What admission decides from: what the write has read already, and how to find more."""
        return View(namespace, account, self.admission, self.find, self.objects)

    def webhooks_for(self, resource: Resource) -> DynamicAdmission | None:
        """The webhooks and policies to ask about writes of a resource; None: there are none."""
        for admitter in self.dynamic_admission:
            if admitter.concerns(resource):
                return admitter
        return None


def cause_of(options: pb.WriteOptions, caller: Caller) -> Cause:
    """What is stored as the cause of a write. Only the control plane itself may act under any name: any other caller's
    actor is prefixed with its user name.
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
    """The registry's name of the field validation asked for."""
    return _MODES.get(options.field_validation, "Strict")
