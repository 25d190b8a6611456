"""The admission chain: small functions that each mutate a document or reject the request with a reason.

A step is a pure function `(request, view) -> ApiError | None`. It may complete `request.document` in place; it reads
nothing but its arguments. The API reads beforehand what `View` holds, in the state that the write is planned on, and lets
the write depend on it (`store.Check`), so that no decision rests on stale state.

`Request` is also what webhooks and policies are asked about (`control.api.webhooks`): they run after the mutating steps,
and once more after the validating ones.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import msgspec

from control.admission.podsecuritystandards.policy import PodSecurityConfig
from control.identity import Caller
from control.registry import Document, Resource
from steersman.errors import ApiError, forbidden

CREATE, UPDATE, DELETE, CONNECT = "CREATE", "UPDATE", "DELETE", "CONNECT"  # operations
SERVICE_NAMESPACES: Final = ("default", "kube-system", "kube-public")  # that the cluster can't do without


class Kind(NamedTuple):
    """A GroupVersionKind."""

    group: str
    version: str
    kind: str


class Request(msgspec.Struct):
    """One write, or one connection to a pod, as steps, webhooks and policies see it (Kubernetes: admission.Attributes).

    Attributes:
        operation: CREATE, UPDATE (also a patch or an apply to what exists), DELETE or CONNECT.
        resource: the resource in the request's path, in the version of the path.
        document: the object as it would be stored, decoded, with defaults and namespace; None when deleting. Of a
            subresource with a kind of its own it is that object: a TokenRequest, PodExecOptions (see `kind`).
        old: what is stored; None when creating.
        subresource: "status", "scale", "binding", …; empty: the object itself.
        dry_run: nothing will be written.
        suffix: random letters for a name that a step makes up.
        warnings: for the client.
        annotations: for the audit log.
    """

    operation: str
    resource: Resource
    document: Document | None
    old: Document | None = None
    subresource: str = ""
    caller: Caller = Caller("")
    dry_run: bool = False
    suffix: str = ""
    warnings: list[str] = msgspec.field(default_factory=list)
    annotations: dict[str, str] = msgspec.field(default_factory=dict)

    @property
    def user(self) -> str:
        return self.caller.user

    @property
    def subject(self) -> Document:
        """The object that the request is about: its new state if there is one."""
        subject = self.document if self.document is not None else self.old
        assert subject is not None
        return subject

    @property
    def kind(self) -> Kind:
        """The kind of the object: the resource's, or that of a subresource with a kind of its own."""
        kind, api_version = self.subject.get("kind"), self.subject.get("apiVersion")
        if kind is None or kind == self.resource.kind or api_version is None:
            return Kind(self.resource.group, self.resource.version, self.resource.kind)
        group, _, version = api_version.rpartition("/")
        return Kind(group, version, kind)

    @property
    def name(self) -> str:
        """metadata.name; empty: the API will make one up."""
        return str(self.subject["metadata"].get("name") or "")

    @property
    def namespace(self) -> str:
        return str(self.subject["metadata"].get("namespace", "")) if self.resource.namespaced else ""

    def concerns(self, plural: str, group: str = "") -> bool:
        """Whether the request is about objects of this resource."""
        return self.resource.plural == plural and self.resource.group == group

    def forbidden(self, why: str) -> ApiError:
        """The refusal of this request."""
        name = self.name or str(self.subject["metadata"].get("generateName") or "")
        return forbidden(self.resource.plural, name, why, group=self.resource.group)


@dataclass(frozen=True, slots=True)
class Config:
    """What an operator sets by flags.

    The two tolerations say how long a pod stays bound to a node that is not ready or unreachable, unless the pod says
    otherwise. A node that itself reports that it is not ready still looks after its pods, which mostly run on:
    Kubernetes' 300 s. The state of an unreachable node is unknown, and only pods that may run twice are replaced:
    waiting would cost availability.
    """

    not_ready_seconds: int = 300
    unreachable_seconds: int = 5
    pod_security: PodSecurityConfig = field(default_factory=PodSecurityConfig)
    service_accounts: bool = False  # whether pods run as accounts that must exist, with tokens mounted


def _find_nothing(_kind: str, _namespace: str, _name: str) -> Mapping[str, Any] | None:
    """The default: an empty cluster."""


def _list_nothing(_kind: str, _namespace: str) -> Sequence[Mapping[str, Any]]:
    """The default: an empty cluster."""
    return ()


class View(msgspec.Struct, frozen=True):
    """The state that the steps decide from.

    Attributes:
        namespace: the namespace of a namespaced object; None: it does not exist.
        account: the ServiceAccount that a new pod names; None: it does not exist.
        find: an object of a kind, by namespace and name, as this member has it.
        objects: those of a kind in a namespace, likewise.
    """

    namespace: Mapping[str, Any] | None = None
    account: Mapping[str, Any] | None = None
    config: Config = msgspec.field(default_factory=Config)
    find: Callable[[str, str, str], Mapping[str, Any] | None] = _find_nothing
    objects: Callable[[str, str], Sequence[Mapping[str, Any]]] = _list_nothing


Step = Callable[[Request, View], ApiError | None]


def run(steps: tuple[Step, ...], request: Request, view: View) -> None:
    """Pass a request through the steps.

    Raises:
        ApiError: the first refusal.
    """
    for step in steps:
        refusal = step(request, view)
        if refusal is not None:
            raise refusal
