"""The asynchronous client: Kubernetes' verbs on typed views or plain documents.

A kind is named by a view class (`Pod`) or by a string (`"pods"`, `"deploy"`, `"Widget.example.com"` once such a kind
exists). With a class, objects come back as that view; with a string, as parsed JSON documents. Every method raises
`ApiError`.

    async with AsyncClient.connect() as client:
        for pod in (await client.list(Pod, namespace="default", labels="app=web")).items:
            print(pod.name, pod.status.phase)

The module is long because a client has every verb of the API, each a few lines, in one class.
"""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Generic, Literal, Self, TypeVar, overload

import msgspec

from steersman import config as configuration
from steersman.answers import Answer, Finding
from steersman.clock import Entropy, SystemEntropy
from steersman.errors import ApiError
from steersman.manifests import Document, manifests
from steersman.traces import Trace
from steersman.transport import DEFAULT_TIMEOUT_S, Duplex, GrpcTransport, Transport
from steersman.types import KubeObject
from steersman.undoing import Undoing
from steersman.v1 import cluster_pb2, scheduling_pb2, streams_pb2
from steersman.v1 import objects_pb2 as pb

K = TypeVar("K", bound=KubeObject)
T = TypeVar("T")
Propagation = Literal["", "Background", "Foreground", "Orphan"]
PatchFormat = Literal["json", "merge", "strategic"]

_PROPAGATION: dict[str, Any] = {
    "": pb.DeleteRequest.PROPAGATION_UNSPECIFIED,
    "Background": pb.DeleteRequest.BACKGROUND,
    "Foreground": pb.DeleteRequest.FOREGROUND,
    "Orphan": pb.DeleteRequest.ORPHAN,
}
_FORMAT: dict[str, Any] = {
    "json": pb.PatchRequest.JSON,
    "merge": pb.PatchRequest.MERGE,
    "strategic": pb.PatchRequest.STRATEGIC,
}
RESUME_BACKOFF_S = (0.02, 0.1, 0.3, 1.0)  # between tries to resume a watch; the last one repeats


@dataclass(frozen=True, slots=True)
class ObjectList(Generic[T]):
    """The result of a list request. All items show the state at `revision`."""

    items: tuple[T, ...]
    revision: int
    continue_token: str = ""

    def __iter__(self) -> Any:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)


@dataclass(frozen=True, slots=True)
class WatchEvent(Generic[T]):
    """One change from a watch. `type` is ADDED, MODIFIED, DELETED or BOOKMARK (whose object is None)."""

    type: str
    object: T
    revision: int
    cause: pb.Cause


@dataclass(frozen=True, slots=True)
class WriteResult:
    """The result of one write. `outcome` is CREATED, CHANGED, UNCHANGED, DELETED, DELETING, or "" when `error` is
    set.
    """

    outcome: str
    object: pb.Object | None
    warnings: tuple[str, ...] = ()
    error: ApiError | None = None

    @property
    def document(self) -> Document:
        """The stored document. Raises the write's error, if it has one."""
        if self.error is not None:
            raise self.error
        return msgspec.json.decode(self.object.json) if self.object is not None and self.object.json else {}


def type_of(kind: type[KubeObject] | str) -> pb.Type:
    """Convert a view class or a string to the API's type identifier.

    A string may be a kind, plural, singular or short name, optionally with `.group`, or `group/version/kind`.
    """
    if not isinstance(kind, str):
        return pb.Type(api_version=kind.API_VERSION, kind=kind.KIND)
    head, slash, tail = kind.rpartition("/")
    if slash:
        return pb.Type(api_version=head, kind=tail) if tail[:1].isupper() else pb.Type(api_version=head, resource=tail)
    return pb.Type(kind=kind) if kind[:1].isupper() else pb.Type(resource=kind)


def _decode(kind: type[K] | str, message: pb.Object) -> Any:
    return msgspec.json.decode(message.json) if isinstance(kind, str) else kind.decode(message.json)


def _listed(kind: type[K] | str, answer: pb.ListResponse) -> ObjectList[Any]:
    items = tuple(msgspec.json.decode(answer.items)) if isinstance(kind, str) else kind.decode_all(answer.items)
    return ObjectList(items, answer.revision, answer.continue_token)


def encode(obj: KubeObject | Document) -> bytes:
    """An object's JSON document."""
    return obj.encode() if isinstance(obj, KubeObject) else msgspec.json.encode(obj)


class AsyncClient:
    """The asyncio client for one cluster.

    Args:
        transport: how calls travel; `connect` makes the usual one.
        namespace: of namespaced objects that name none.
        actor: recorded as the cause of writes; the server writes the user when it is empty.
    """

    def __init__(
        self,
        transport: Transport,
        *,
        namespace: str = "default",
        actor: str = "",
        field_manager: str = "",
        entropy: Entropy | None = None,
    ) -> None:
        self.transport = transport
        self.namespace = namespace
        self._actor = actor
        self._field_manager = field_manager or actor or "steersman"
        self._entropy = entropy or SystemEntropy()

    @classmethod
    def connect(cls, cluster: str = "", *, path: Path | None = None) -> AsyncClient:
        """Create a client for a cluster in the configuration file (`steersman.config`), by default the current one.

        `path` may also be a kubeconfig. `cluster` then names a context.

        Raises:
            ConfigError: there is none, or its files cannot be read.
        """
        found = configuration.load(path, cluster)
        return cls(GrpcTransport.from_config(found), namespace=found.namespace)

    def acting_as(self, actor: str) -> AsyncClient:
        """Return a client on the same connection whose writes are attributed to `actor`."""
        return AsyncClient(self.transport, namespace=self.namespace, actor=actor, entropy=self._entropy)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the connections."""
        await self.transport.close()

    async def _objects(self, method: str, request: Any, timeout: float, *, idempotent: bool = True) -> Any:
        return await self.transport.unary("Objects", method, request, timeout=timeout, idempotent=idempotent)

    def _namespace(self, kind: type[KubeObject] | str, namespace: str | None) -> str:
        if namespace is not None:
            return namespace
        return "" if not isinstance(kind, str) and not kind.NAMESPACED else self.namespace

    def options(self, cause: int = 0, *, dry_run: bool = False, validation: str = "") -> pb.WriteOptions:
        """The options that this client sends with every write."""
        return pb.WriteOptions(
            dry_run=dry_run,
            field_manager=self._field_manager,
            field_validation=pb.WriteOptions.FieldValidation.Value(validation)
            if validation
            else pb.WriteOptions.FIELD_VALIDATION_UNSPECIFIED,
            cause=pb.Cause(revision=cause, actor=self._actor),
        )

    # --- reads ---

    @overload
    async def get(
        self,
        kind: type[K],
        name: str,
        namespace: str | None = ...,
        *,
        revision: int = ...,
        at: str = ...,
        timeout: float = ...,
    ) -> K: ...
    @overload
    async def get(
        self,
        kind: str,
        name: str,
        namespace: str | None = ...,
        *,
        subresource: str = ...,
        revision: int = ...,
        at: str = ...,
        timeout: float = ...,
    ) -> Document: ...
    async def get(
        self,
        kind: Any,
        name: str,
        namespace: str | None = None,
        *,
        subresource: str = "",
        revision: int = 0,
        at: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Any:
        """Read one object.

        `revision` or `at` reads an earlier state. `at` is a duration ago ("10m"), an RFC 3339 time or a revision. A
        compacted state raises ApiError `Expired`. With `subresource="scale"`, the result is the object's Scale.
        """
        request = pb.GetRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            name=name,
            subresource=subresource,
            revision=revision,
            at=at,
        )
        return _decode(kind, (await self._objects("Get", request, timeout)).object)

    @overload
    async def list(
        self,
        kind: type[K],
        namespace: str | None = ...,
        *,
        labels: str = ...,
        fields: str = ...,
        limit: int = ...,
        continue_token: str = ...,
        revision: int = ...,
        at: str = ...,
        stale_ok: bool = ...,
        timeout: float = ...,
    ) -> ObjectList[K]: ...
    @overload
    async def list(
        self,
        kind: str,
        namespace: str | None = ...,
        *,
        labels: str = ...,
        fields: str = ...,
        limit: int = ...,
        continue_token: str = ...,
        revision: int = ...,
        at: str = ...,
        stale_ok: bool = ...,
        timeout: float = ...,
    ) -> ObjectList[Document]: ...
    async def list(
        self,
        kind: Any,
        namespace: str | None = "",
        *,
        labels: str = "",
        fields: str = "",
        limit: int = 0,
        continue_token: str = "",
        revision: int = 0,
        at: str = "",
        stale_ok: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> ObjectList[Any]:
        """List the objects of one kind in a namespace, or in all namespaces ("").

        `revision` or `at` reads an earlier state, as in `get`.
        """
        request = pb.ListRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            label_selector=labels,
            field_selector=fields,
            limit=limit,
            continue_token=continue_token,
            revision=revision,
            at=at,
            stale_ok=stale_ok,
        )
        answer = await self._objects("List", request, timeout)
        return _listed(kind, answer)

    def watch_batches(
        self,
        kind: type[KubeObject] | str,
        namespace: str = "",
        *,
        labels: str = "",
        fields: str = "",
        revision: int = 0,
    ) -> AsyncIterator[pb.WatchResponse]:
        """Open a raw watch stream. Each response holds whole revisions, and a broken stream is not resumed."""
        request = pb.WatchRequest(
            type=type_of(kind),
            namespace=namespace,
            label_selector=labels,
            field_selector=fields,
            revision=revision,
            bookmarks=True,
        )
        return self.transport.stream("Objects", "Watch", request)

    async def watch(
        self, kind: type[K] | str, namespace: str = "", *, labels: str = "", fields: str = "", revision: int = 0
    ) -> AsyncIterator[WatchEvent[Any]]:
        """Watch for changes after `revision`. Revision 0 starts with an ADDED event for each existing object.

        A broken stream is resumed, on another member if necessary. ApiError `Expired` means that the revision to
        resume from has been compacted, and the caller must list again.
        """
        failures = 0
        while True:
            initial = revision == 0
            try:
                async for response in self.watch_batches(
                    kind, namespace, labels=labels, fields=fields, revision=revision
                ):
                    failures = 0
                    for event in response.events:
                        name = pb.WatchEvent.Kind.Name(event.kind)
                        if name != "BOOKMARK":
                            yield WatchEvent(
                                name, _decode(kind, event.object), event.object.revision, event.object.cause
                            )
                    if response.synced or not initial:
                        revision = response.revision
            except ApiError as error:
                if error.reason not in ("ServiceUnavailable", "Timeout"):
                    raise
            pause = RESUME_BACKOFF_S[min(failures, len(RESUME_BACKOFF_S) - 1)]
            failures += 1
            await asyncio.sleep(pause * (0.5 + self._entropy.jitter() / 2))

    async def kinds(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> Sequence[pb.KindInfo]:
        """List the kinds that the cluster serves."""
        return (await self._objects("Kinds", pb.KindsRequest(), timeout)).kinds

    async def schema(self, kind: type[KubeObject] | str, *, timeout: float = DEFAULT_TIMEOUT_S) -> pb.SchemaResponse:
        """Return a kind's OpenAPI schema, and the schemas that it refers to."""
        return await self._objects("Schema", pb.SchemaRequest(type=type_of(kind)), timeout)

    async def history(
        self,
        kind: type[KubeObject] | str,
        name: str,
        namespace: str | None = None,
        *,
        limit: int = 0,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> pb.HistoryResponse:
        """List the writes to an object, newest first, with their time, author, cause and changed fields."""
        request = pb.HistoryRequest(
            type=type_of(kind), namespace=self._namespace(kind, namespace), name=name, limit=limit
        )
        return await self._objects("History", request, timeout)

    async def moment(self, at: str = "", *, timeout: float = DEFAULT_TIMEOUT_S) -> pb.MomentResponse:
        """Return the revision at a point in time (`at`, see `get`; empty means now), and the oldest readable
        revision.
        """
        return await self._objects("Moment", pb.MomentRequest(at=at), timeout)

    async def why(
        self,
        kind: type[KubeObject] | str,
        name: str,
        namespace: str | None = None,
        *,
        at: str = "",
        since: str = "",
        client: str = "",
        verb: str = "",
        refusal: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Answer:
        """Explain an object's state, or why it does not exist.

        `at` explains an earlier state (see `get`). `since` adds what has changed since that point. For a Service,
        `client` checks whether that pod ("NAME" or "NAMESPACE/NAME") can reach it. `verb` explains the caller's
        permission instead, and `refusal` explains an error message.
        """
        request = pb.WhyRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            name=name,
            at=at,
            since=since,
            client=client,
            verb=verb,
            refusal=refusal,
        )
        return Answer.decode((await self._objects("Why", request, timeout)).json)

    async def why_url(self, url: str, namespace: str = "default", *, timeout: float = DEFAULT_TIMEOUT_S) -> Answer:
        """Follow a GET request through an Ingress or Gateway, and name the first step that fails.

        If no route matches and the caller may not list routes in all namespaces, those of `namespace` are examined.
        """
        return Answer.decode((await self._objects("Why", pb.WhyRequest(url=url, namespace=namespace), timeout)).json)

    async def problems(self, namespace: str = "", *, at: str = "", timeout: float = DEFAULT_TIMEOUT_S) -> Answer:
        """List everything that is wrong in a namespace, or in all. Each finding is a cause, with its consequences."""
        return Answer.decode((await self._objects("Why", pb.WhyRequest(namespace=namespace, at=at), timeout)).json)

    async def changes(
        self, namespace: str = "", *, limit: int = 0, timeout: float = DEFAULT_TIMEOUT_S
    ) -> builtins.list[Finding]:
        """List recent changes made by users, newest first. All writes of one command form one change."""
        answer = await self._objects("Changes", pb.ChangesRequest(namespace=namespace, limit=limit), timeout)
        return builtins.list(Finding.decode_all(answer.json))

    async def trace(self, change: pb.ChangeName, *, timeout: float = DEFAULT_TIMEOUT_S) -> Trace:
        """Return the timeline of a change, from the write until its containers were ready."""
        return Trace.decode((await self._objects("Trace", pb.TraceRequest(change=change), timeout)).json)

    async def undo(
        self,
        change: pb.ChangeName,
        *,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        confirm: str = "",
        partial: bool = False,
        started_at: int = 0,
    ) -> Undoing:
        """Revert a change. Check `done` in the result.

        Nothing is reverted if an object has a conflict, unless `partial` is set. An undo that would delete data, or
        objects that the change did not create, needs `confirm`: the `confirmation` of an earlier result, or "all".

        An undo by revision is safe to repeat. To repeat an undo by object, pass the revision that `moment` returned
        before the first attempt as `started_at`.
        """
        request = pb.UndoRequest(
            change=change, dry_run=dry_run, confirm=confirm, partial=partial, started_at=started_at
        )
        return Undoing.decode((await self._objects("Undo", request, timeout, idempotent=False)).json)

    async def table(self, request: pb.ListRequest, *, timeout: float = DEFAULT_TIMEOUT_S) -> Document:
        """List objects as a meta.k8s.io/v1 Table, with the columns that `steer get` prints."""
        request.as_table = True
        return msgspec.json.decode((await self._objects("List", request, timeout)).table)

    # --- writes ---

    async def create(
        self,
        obj: KubeObject | Document,
        *,
        namespace: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Any:
        """Create an object, and return it as stored. Raises ApiError `AlreadyExists` if the name is taken."""
        request = pb.CreateRequest(
            object=pb.Object(json=encode(obj)),
            namespace=namespace or self.namespace,
            options=self.options(cause, dry_run=dry_run),
        )
        answer = await self._objects("Create", request, timeout, idempotent=False)
        return self._same(obj, answer.object)

    async def update(
        self,
        obj: KubeObject | Document,
        *,
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Any:
        """Replace an object. Raises ApiError `Conflict` if its resourceVersion is out of date."""
        request = pb.UpdateRequest(
            object=pb.Object(json=encode(obj)), subresource=subresource, options=self.options(cause, dry_run=dry_run)
        )
        return self._same(obj, (await self._objects("Update", request, timeout)).object)

    @staticmethod
    def _same(obj: KubeObject | Document, message: pb.Object) -> Any:
        return type(obj).decode(message.json) if isinstance(obj, KubeObject) else msgspec.json.decode(message.json)

    async def apply(
        self,
        manifest: str | bytes | Document | Iterable[Any],
        *,
        namespace: str = "",
        dry_run: bool = False,
        validation: str = "",
        server_side: bool = False,
        force: bool = False,
        field_manager: str = "",
        check: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> builtins.list[WriteResult]:
        """Create or update the objects in a manifest, in the manifest's order.

        Returns one result per document, errors among them; raises only when the manifest itself cannot be read, or,
        with `check`, the first refusal: the documents before it have then been applied, and those after it have not.
        `server_side`: by ownership of fields (KEP-555) instead of what was applied last; then a field that another
        manager owns and the manifest changes is a Conflict, unless `force` takes it over. `field_manager`: who owns
        what is applied; empty: this client's.

        Raises:
            ValueError: the manifest is not YAML or JSON of objects.
            ApiError: with `check`, one of them was refused.
        """
        results = []
        for document in manifests(manifest):
            options = self.options(dry_run=dry_run, validation=validation)
            options.field_manager = field_manager or options.field_manager
            request = pb.ApplyRequest(
                object=pb.Object(json=encode(document)),
                namespace=namespace or self.namespace,
                options=options,
                server_side=server_side,
                force=force,
            )
            try:
                results.append(_result(await self._objects("Apply", request, timeout)))
            except ApiError as error:
                if check:
                    raise
                results.append(WriteResult("", None, (), error))
        return results

    def patch_request(
        self,
        kind: type[KubeObject] | str,
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        format: PatchFormat = "merge",  # noqa: A002 - the wire's name
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
    ) -> pb.PatchRequest:
        """Build a patch request for `batch`. A `metadata.resourceVersion` in the patch acts as a precondition."""
        return pb.PatchRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            name=name,
            format=_FORMAT[format],
            patch=patch if isinstance(patch, bytes) else msgspec.json.encode(patch),
            subresource=subresource,
            options=self.options(cause, dry_run=dry_run),
        )

    async def patch(
        self,
        kind: type[K] | str,
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        format: PatchFormat = "merge",  # noqa: A002 - the wire's name
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Any:
        """Patch an object, and return it as stored."""
        request = self.patch_request(
            kind, name, patch, namespace, format=format, subresource=subresource, cause=cause, dry_run=dry_run
        )
        return _decode(kind, (await self._objects("Patch", request, timeout)).object)

    def delete_request(
        self,
        kind: type[KubeObject] | str,
        name: str,
        namespace: str | None = None,
        *,
        propagation: Propagation = "",
        grace: int | None = None,
        uid: str = "",
        revision: int = 0,
        cause: int = 0,
        dry_run: bool = False,
    ) -> pb.DeleteRequest:
        """Build a delete request for `batch`. `uid` and `revision` are preconditions, and `grace` is in seconds."""
        request = pb.DeleteRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            name=name,
            propagation=_PROPAGATION[propagation],
            preconditions=pb.Preconditions(uid=uid, revision=revision),
            options=self.options(cause, dry_run=dry_run),
        )
        if grace is not None:
            request.grace_period_seconds = grace
        return request

    async def delete(
        self,
        kind: type[KubeObject] | str,
        name: str,
        namespace: str | None = None,
        *,
        propagation: Propagation = "",
        grace: int | None = None,
        uid: str = "",
        revision: int = 0,
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> WriteResult:
        """Delete an object. The outcome is DELETING while finalizers or a grace period delay the deletion."""
        request = self.delete_request(
            kind,
            name,
            namespace,
            propagation=propagation,
            grace=grace,
            uid=uid,
            revision=revision,
            cause=cause,
            dry_run=dry_run,
        )
        return _result(await self._objects("Delete", request, timeout))

    async def batch(
        self,
        writes: Sequence[pb.CreateRequest | pb.UpdateRequest | pb.PatchRequest | pb.DeleteRequest | pb.ApplyRequest],
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> builtins.list[WriteResult]:
        """Send many independent writes in one request. Returns a result for each in order, including failures."""
        request = pb.BatchRequest()
        for write in writes:
            request.writes.add(**{_BATCH_FIELD[type(write)]: write})
        answer = await self._objects("Batch", request, timeout, idempotent=False)
        return [
            WriteResult("", None, (), ApiError.from_proto(result.error))
            if result.HasField("error")
            else _result(result.response)
            for result in answer.results
        ]

    def create_request(
        self, obj: KubeObject | Document, namespace: str = "", *, subresource: str = "", name: str = "", cause: int = 0
    ) -> pb.CreateRequest:
        """Build a create request for `batch`."""
        return pb.CreateRequest(
            object=pb.Object(json=encode(obj)),
            namespace=namespace or self.namespace,
            subresource=subresource,
            name=name,
            options=self.options(cause),
        )

    # --- streams and the cluster ---

    def logs(self, request: streams_pb2.LogsRequest) -> AsyncIterator[streams_pb2.LogsResponse]:
        """Stream a container's log as chunks of bytes."""
        return self.transport.stream("Streams", "Logs", request)

    async def exec(self, start: streams_pb2.ExecStart) -> Duplex:
        """Run a command in a container; send stdin, resize and close_stdin frames, receive stdout, stderr and exit."""
        duplex = self.transport.duplex("Streams", "Exec")
        await duplex.send(streams_pb2.StreamFrame(exec=start))
        return duplex

    async def attach(self, start: streams_pb2.AttachStart) -> Duplex:
        """Attach to a container's main process. Frames are as in `exec`, but `exit` only means that the output has
        ended.
        """
        duplex = self.transport.duplex("Streams", "Attach")
        await duplex.send(streams_pb2.StreamFrame(attach=start))
        return duplex

    async def port_forward(self, pod: str, port: int, namespace: str = "") -> Duplex:
        """Open one connection to a pod's port. Send stdin and close_stdin frames, and receive stdout and exit.

        To listen on local ports, use `steersman.streams.PortForward`.
        """
        duplex = self.transport.duplex("Streams", "PortForward")
        start = streams_pb2.DialStart(namespace=namespace or self.namespace, pod=pod, port=port)
        await duplex.send(streams_pb2.StreamFrame(dial=start))
        return duplex

    async def offers(self, scheduler: str, *, wait_s: int = 20) -> scheduling_pb2.OffersResponse:
        """For a custom scheduler: wait for its pending pods, and return them with the nodes' free capacity."""
        request = scheduling_pb2.OffersRequest(scheduler_name=scheduler, wait_seconds=wait_s)
        return await self.transport.unary("Scheduling", "Offers", request, timeout=wait_s + DEFAULT_TIMEOUT_S)

    async def bind(
        self, places: Iterable[tuple[pb.Object, str]], *, together: bool = False, timeout: float = DEFAULT_TIMEOUT_S
    ) -> Sequence[str]:
        """Bind pods to nodes. Returns the reason for each failure, or "". With `together`, all are bound or none."""
        request = scheduling_pb2.BindRequest(together=together)
        for pod, node in places:
            request.placements.add(namespace=pod.namespace, name=pod.name, uid=pod.uid, node=node)
        answer = await self.transport.unary("Scheduling", "Bind", request, timeout=timeout, idempotent=False)
        return tuple(answer.refused)

    def over(self, transport: Transport) -> AsyncClient:
        """Return a client with the same settings on another transport."""
        return AsyncClient(
            transport,
            namespace=self.namespace,
            actor=self._actor,
            field_manager=self._field_manager,
            entropy=self._entropy,
        )

    async def pause(self, seconds: float) -> bool:
        """Sleep on the cluster's clock. Returns False if the cluster is a simulation that has stopped changing."""
        pause = getattr(self.transport, "pause", None)
        if pause is not None:
            return bool(await pause(seconds))
        await asyncio.sleep(seconds)
        return True

    async def cluster_status(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.ClusterStatus:
        """Return the control plane's members, leader, Raft term and revision."""
        answer = await self.transport.unary("Cluster", "Status", cluster_pb2.ClusterStatusRequest(), timeout=timeout)
        return answer

    async def sync_members(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> builtins.list[str]:
        """Use the current members from now on instead of the configured ones; return their addresses.

        For programs that outlive the members they began with. Not automatic: behind a balancer, members' own
        addresses may be out of reach. A transport without addresses (in a member's own process) is left as it is.
        """
        status = await self.cluster_status(timeout=timeout)
        addresses = [member.grpc_address for member in status.members if member.grpc_address]
        if addresses and isinstance(self.transport, GrpcTransport):
            self.transport.use_members(addresses)
        return addresses

    async def members(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """List the members with their health and replication progress, as seen by the leader."""
        return await self.transport.unary("Cluster", "Members", cluster_pb2.MembersRequest(), timeout=timeout)

    async def add_member(
        self, name: str, raft_address: str, *, timeout: float = DEFAULT_TIMEOUT_S
    ) -> cluster_pb2.MembersResponse:
        """Add a learner with the Raft address host:port. It does not vote until it is promoted. Idempotent."""
        request = cluster_pb2.AddMemberRequest(name=name, raft_address=raft_address)
        return await self.transport.unary("Cluster", "AddMember", request, timeout=timeout)

    async def promote_member(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """Promote a learner to a voter. Raises ApiError `BadRequest` if it has not caught up, or quorum would be
        lost.
        """
        request = cluster_pb2.PromoteMemberRequest(name=name)
        return await self.transport.unary("Cluster", "PromoteMember", request, timeout=timeout)

    async def remove_member(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """Remove a member, transferring its leadership first. Raises ApiError `BadRequest` if quorum would be lost."""
        request = cluster_pb2.RemoveMemberRequest(name=name)
        return await self.transport.unary("Cluster", "RemoveMember", request, timeout=timeout, idempotent=False)

    async def transfer_leader(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.ClusterStatus:
        """Transfer leadership to a member, and wait until it is the leader."""
        request = cluster_pb2.TransferLeaderRequest(member=name)
        return await self.transport.unary("Cluster", "TransferLeader", request, timeout=timeout)

    def snapshot_parts(self) -> AsyncIterator[cluster_pb2.SnapshotPart]:
        """Stream a snapshot of the cluster's state, for `steersman_common.snapshots.save`. A broken stream raises ApiError."""
        return self.transport.stream("Cluster", "SaveSnapshot", cluster_pb2.SaveSnapshotRequest())

    async def create_join_token(
        self,
        *,
        ttl_seconds: int = 0,
        uses: int = 0,
        description: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
        control: bool = False,
    ) -> cluster_pb2.JoinToken:
        """Create a token that nodes can use to join the cluster. With `control`, it also admits members."""
        request = cluster_pb2.CreateJoinTokenRequest(
            ttl_seconds=ttl_seconds, uses=uses, description=description, control=control
        )
        return await self.transport.unary("Cluster", "CreateJoinToken", request, timeout=timeout, idempotent=False)


_BATCH_FIELD: dict[type, str] = {
    pb.CreateRequest: "create",
    pb.UpdateRequest: "update",
    pb.PatchRequest: "patch",
    pb.DeleteRequest: "delete",
    pb.ApplyRequest: "apply",
}


def _result(response: pb.WriteResponse) -> WriteResult:
    return WriteResult(pb.WriteResponse.Outcome.Name(response.outcome), response.object, tuple(response.warnings))
