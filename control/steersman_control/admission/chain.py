"""The admission chain: small functions that each mutate a document or reject the request with a reason.

A step is a function `(request, view) -> ApiError | None`. It may change `request.document` in place, and it reads
nothing but its arguments. The API server builds the `View` from the state that the write is planned on. A create is
committed only if its namespace is still unchanged (`store.Check`), so no object slips into a terminating namespace.

Webhooks and policies (`steersman_control.api.webhooks`) receive the same `Request`. The mutating ones run after the mutating
steps, and the validating ones after the validating steps.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import msgspec

from steersman.document import Document
from steersman.errors import ApiError, forbidden
from steersman_control.admission.podsecuritylevels import PodSecurityConfig
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource

CREATE, UPDATE, DELETE, CONNECT = "CREATE", "UPDATE", "DELETE", "CONNECT"  # operations
SERVICE_NAMESPACES: Final = ("default", "kube-system", "kube-public")  # these namespaces cannot be deleted


class Kind(NamedTuple):
    """A GroupVersionKind."""

    group: str
    version: str
    kind: str


class Request(msgspec.Struct):
    """A write or a connection to a pod, as admission sees it. Kubernetes calls this admission.Attributes.

    Attributes:
        operation: CREATE, UPDATE, DELETE or CONNECT. A patch or an apply to an existing object is an UPDATE.
        resource: The resource and API version in the request's path.
        document: The decoded object, with its defaults and namespace, or None for a DELETE. Some subresources have
            their own kind, such as TokenRequest or PodExecOptions. The document is then of that kind.
        old: The stored object, or None for a CREATE.
        subresource: For example "status", "scale" or "binding". Empty for the object itself.
        dry_run: Whether the request is a dry run, which writes nothing.
        suffix: Random letters that a step can use to generate a name.
        warnings: Warnings to return to the client.
        annotations: Annotations for the audit log.
        options: The fields of the client's CreateOptions, UpdateOptions or DeleteOptions. Set only for webhooks and policies.
        requested_namespace: The object's namespace before webhooks could change it. Empty until they run.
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
    options: Document | None = None
    requested_namespace: str = ""

    @property
    def user(self) -> str:
        return self.caller.user

    @property
    def subject(self) -> Document:
        """The new object, or the old object for a DELETE."""
        subject = self.document if self.document is not None else self.old
        assert subject is not None
        return subject

    @property
    def kind(self) -> Kind:
        """The object's kind. It differs from the resource's kind for subresources such as `scale`."""
        kind, api_version = self.subject.get("kind"), self.subject.get("apiVersion")
        if kind is None or kind == self.resource.kind or api_version is None:
            return Kind(self.resource.group, self.resource.version, self.resource.kind)
        group, _, version = api_version.rpartition("/")
        return Kind(group, version, kind)

    @property
    def name(self) -> str:
        """The object's name. Empty if the API server has yet to generate it."""
        return str(self.subject["metadata"].get("name") or "")

    @property
    def namespace(self) -> str:
        if not self.resource.namespaced:
            return ""
        return self.requested_namespace or str(self.subject["metadata"].get("namespace", ""))

    def concerns(self, plural: str, group: str = "") -> bool:
        """Return whether the request is for this resource."""
        return self.resource.plural == plural and self.resource.group == group

    def forbidden(self, why: str) -> ApiError:
        """Build the Forbidden error that rejects this request."""
        name = self.name or str(self.subject["metadata"].get("generateName") or "")
        return forbidden(self.resource.plural, name, why, group=self.resource.group)


@dataclass(frozen=True, slots=True)
class Config:
    """The admission settings that come from the server's flags.

    `not_ready_seconds` and `unreachable_seconds` are the default tolerations: how long a pod stays bound to a node in
    that condition. A node that reports NotReady still manages its pods, and most of them keep running, so the default
    is Kubernetes' 300 s. `unreachable_seconds` is None unless a flag sets it. The time then depends on the pod: see
    `steersman_common.pods.failover`.
    """

    not_ready_seconds: int = 300
    unreachable_seconds: int | None = None
    pod_security: PodSecurityConfig = field(default_factory=PodSecurityConfig)
    service_accounts: bool = False  # whether each pod needs an existing ServiceAccount and gets its token
    deny_external_ips: bool = False
    disabled: frozenset[str] = frozenset()  # names of plug-ins, see `steersman_control.admission.PLUGINS`
    enforce_owner_permissions: bool = False  # see `steersman_control.api.authorization.owners`


def _find_nothing(_kind: str, _namespace: str, _name: str) -> Mapping[str, Any] | None:
    """The default: an empty cluster."""


def _list_nothing(_kind: str, _namespace: str) -> Sequence[Mapping[str, Any]]:
    """The default: an empty cluster."""
    return ()


def _allow_nothing(_caller: Caller, _verb: str, _resource: str, _namespace: str, _name: str) -> bool:
    """The default: a cluster without roles."""
    return False


class View(msgspec.Struct, frozen=True):
    """The cluster state that admission steps may read.

    Attributes:
        namespace: The object's Namespace, or None if it does not exist.
        account: The ServiceAccount of a new pod, or None if it does not exist.
        find: Looks up an object by kind, namespace and name in this member's store.
        objects: Lists the objects of a kind in a namespace from this member's store.
        is_allowed: Authorizes a caller's verb on a resource of the core group, by namespace and name.
    """

    namespace: Mapping[str, Any] | None = None
    account: Mapping[str, Any] | None = None
    config: Config = msgspec.field(default_factory=Config)
    find: Callable[[str, str, str], Mapping[str, Any] | None] = _find_nothing
    objects: Callable[[str, str], Sequence[Mapping[str, Any]]] = _list_nothing
    is_allowed: Callable[[Caller, str, str, str, str], bool] = _allow_nothing


Step = Callable[[Request, View], ApiError | None]


def run(steps: tuple[Step, ...], request: Request, view: View) -> None:
    """Run the steps in order.

    Raises:
        ApiError: A step rejected the request. The remaining steps do not run.
    """
    for step in steps:
        refusal = step(request, view)
        if refusal is not None:
            raise refusal


def newest_name(classes: Iterable[Mapping[str, Any]]) -> str:
    """Choose among default classes: the newest, and then the first by name. Return "" if there is none."""
    created = {item["metadata"]["name"]: item["metadata"].get("creationTimestamp", "") for item in classes}
    return str(max(sorted(created), key=created.__getitem__, default=""))
