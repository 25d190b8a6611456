"""The methods of the blocking client. Generated from `AsyncClient` by scripts/generate-reference: do not edit."""
# ruff: noqa: A002

from __future__ import annotations

import builtins
import datetime as dt
from collections.abc import (
    Callable,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Literal, TypedDict, Unpack, cast, overload

from steersman import streams
from steersman._client.base import (
    K,
    Kind,
    Labels,
)
from steersman._client.batches import PatchFormat, Propagation
from steersman._client.pods import PodReference
from steersman._client.results import ObjectList, WatchEvent, WriteResult
from steersman._client.thread import LoopThread
from steersman._client.waits import LONG_WAIT_S, UNSET_TIMEOUT
from steersman._directreads import read_directly
from steersman._objects import Typed
from steersman.answers import Answer, Finding, ProblemRecords
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.traces import Trace
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.undoing import Undoing
from steersman.v1 import cluster_pb2, scheduling_pb2, streams_pb2
from steersman.v1 import objects_pb2 as pb


class NoOptions(TypedDict):
    """Makes type checkers reject every keyword that a method does not list."""


class BlockingCalls:
    _client: AsyncClient
    _thread: LoopThread

    def close(self) -> None:
        """Close the connections."""
        return self._thread.run(self._client.close())

    @overload
    def create(
        self, obj: Document, *, namespace: str = ..., cause: int = ..., dry_run: bool = ..., timeout: float = ...
    ) -> Document: ...
    @overload
    def create(
        self, obj: K, *, namespace: str = ..., cause: int = ..., dry_run: bool = ..., timeout: float = ...
    ) -> K: ...
    def create(
        self,
        obj: Typed | Document,
        *,
        namespace: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        **options: Unpack[NoOptions],
    ) -> Any:
        """Create an object, and return it as stored. Raises ApiError `AlreadyExists` if the name is taken."""
        return self._thread.run(
            cast(Any, self._client).create(
                obj, namespace=namespace, cause=cause, dry_run=dry_run, timeout=timeout, **options
            )
        )

    @overload
    def update(
        self, obj: Document, *, subresource: str = ..., cause: int = ..., dry_run: bool = ..., timeout: float = ...
    ) -> Document: ...
    @overload
    def update(
        self, obj: K, *, subresource: str = ..., cause: int = ..., dry_run: bool = ..., timeout: float = ...
    ) -> K: ...
    def update(
        self,
        obj: Typed | Document,
        *,
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        **options: Unpack[NoOptions],
    ) -> Any:
        """Replace an object. Raises ApiError `Conflict` if its resourceVersion is out of date."""
        return self._thread.run(
            cast(Any, self._client).update(
                obj, subresource=subresource, cause=cause, dry_run=dry_run, timeout=timeout, **options
            )
        )

    def modify(
        self,
        kind: type[K] | str,
        name: str,
        change: Callable[[K], object],
        namespace: str | None = None,
        *,
        subresource: Literal["", "status"] = "",
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> K:
        """Read an object, call `change` with it, write it back, and return it as stored.

        `change` edits the object in place and returns None, or returns an edited copy. If someone else writes the
        object in between, all three steps are repeated. ApiError `Conflict` is raised only after `timeout` seconds.
        """
        return self._thread.run(
            self._client.modify(
                kind, name, change, namespace, subresource=subresource, dry_run=dry_run, timeout=timeout
            )
        )

    def apply(
        self,
        manifest: str | bytes | Path | Typed | Document | Iterable[Any],
        *,
        namespace: str = "",
        dry_run: bool = False,
        validation: str = "",
        server_side: bool = False,
        force: bool = False,
        field_manager: str = "",
        check: bool = False,
        timeout: float = UNSET_TIMEOUT,
        wait: bool = False,
        **options: Unpack[NoOptions],
    ) -> builtins.list[WriteResult]:
        """Create or update the objects in a manifest, in the manifest's order.

        Returns a result for each object, including failures. With `check`, the first failure is raised instead, and
        the objects after it are not applied. `wait` implies `check`, and then calls `wait_for_rollout` for each Deployment,
        StatefulSet and DaemonSet. `timeout` defaults to 30 seconds for each request, and 10 minutes for each rollout.

        `manifest` is YAML or JSON text, the `Path` of a file or directory, an object, or several objects. As in
        `steer apply -f`, a directory stands for its .yaml, .yml and .json files in name order, without subdirectories.
        All files are parsed before anything is applied.

        `validation` says how to treat unknown fields: "STRICT" (the default), "WARN" or "IGNORE". With
        `server_side`, the applied fields belong to `field_manager`, and changing another manager's field is a `Conflict`
        unless `force` is set.

        Raises:
            ValueError: the manifest does not consist of YAML or JSON objects, or the directory has none.
        """
        return self._thread.run(
            self._client.apply(
                manifest,
                namespace=namespace,
                dry_run=dry_run,
                validation=validation,
                server_side=server_side,
                force=force,
                field_manager=field_manager,
                check=check,
                timeout=timeout,
                wait=wait,
                **options,
            )
        )

    def patch(
        self,
        kind: type[K] | str,
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        format: PatchFormat | None = None,
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        **options: Unpack[NoOptions],
    ) -> K:
        """Patch an object, and return it as stored.

        The format "strategic" merges list items by their key, such as containers by name. "merge" replaces each list
        that the patch contains, and "json" takes a list of operations (RFC 6902). The default is a merge patch, with a
        warning if it removes anything that a strategic patch would keep.
        """
        return self._thread.run(
            self._client.patch(
                kind,
                name,
                patch,
                namespace,
                format=format,
                subresource=subresource,
                cause=cause,
                dry_run=dry_run,
                timeout=timeout,
                **options,
            )
        )

    def scale(
        self,
        kind: Kind,
        name: str,
        replicas: int,
        namespace: str | None = None,
        *,
        current_replicas: int | None = None,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> None:
        """Set a workload's number of replicas. Raises ApiError `Conflict` if `current_replicas` does not match."""
        return self._thread.run(
            self._client.scale(
                kind, name, replicas, namespace, current_replicas=current_replicas, dry_run=dry_run, timeout=timeout
            )
        )

    def delete(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        propagation: Propagation = "",
        grace: int | None = None,
        uid: str = "",
        revision: int = 0,
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = UNSET_TIMEOUT,
        wait: bool = False,
        **options: Unpack[NoOptions],
    ) -> WriteResult:
        """Delete an object. The outcome is DELETING while finalizers or a grace period delay the deletion.

        With `wait`, the call returns when the object is gone, or raises TimeoutError. `timeout` defaults to 30 seconds
        for the request, and 10 minutes for the wait. `uid` and `revision` are preconditions, and `grace` is in seconds.
        """
        return self._thread.run(
            self._client.delete(
                kind,
                name,
                namespace,
                propagation=propagation,
                grace=grace,
                uid=uid,
                revision=revision,
                cause=cause,
                dry_run=dry_run,
                timeout=timeout,
                wait=wait,
                **options,
            )
        )

    def wait(
        self,
        kind: type[K] | str,
        name: str,
        condition: str | Callable[[K], object],
        namespace: str | None = None,
        *,
        timeout: float | None = 60.0,
    ) -> K:
        """Wait until an object exists and meets a condition, and return the object.

        `condition` is a function of the object, or names an entry of `status.conditions`, as in "Ready" or
        "Ready=False". An entry does not count while it describes an earlier generation of the object.

        Raises:
            RolloutError: the condition is "Complete", and the Job has failed.
            TimeoutError: the condition was not met in time. The message lists the object's conditions.
        """
        return self._thread.run(self._client.wait(kind, name, condition, namespace, timeout=timeout))

    def wait_for_rollout(
        self,
        kind: type[K] | str,
        name: str,
        namespace: str | None = None,
        *,
        timeout: float | None = LONG_WAIT_S,
        on_progress: Callable[[str], object] | None = None,
    ) -> K:
        """Wait until a Deployment, StatefulSet or DaemonSet has rolled out its current spec, and return it.

        `on_progress` is called with each new message, as `steer rollout status` prints them.

        Raises:
            RolloutError: the workload exceeded its progress deadline, was deleted, or has no rolling updates.
            TimeoutError: the rollout did not finish in time. The message says how far it is.
        """
        return self._thread.run(
            self._client.wait_for_rollout(kind, name, namespace, timeout=timeout, on_progress=on_progress)
        )

    def wait_for_deletion(
        self, kind: Kind, name: str, namespace: str | None = None, *, uid: str = "", timeout: float | None = 60.0
    ) -> None:
        """Wait until an object is gone. With `uid`, a replacement that has the same name is ignored.

        Raises:
            TimeoutError: the object still exists. The message lists its finalizers.
        """
        return self._thread.run(self._client.wait_for_deletion(kind, name, namespace, uid=uid, timeout=timeout))

    @overload
    def logs(
        self,
        pod: PodReference,
        namespace: str = "",
        *,
        container: str = "",
        follow: bool = False,
        tail: int | None = None,
        since: float | dt.timedelta | dt.datetime | None = None,
        previous: bool = False,
        timestamps: bool = False,
        timeout: float | None = None,
    ) -> Iterator[str]: ...
    @overload
    def logs(self, pod: streams_pb2.LogsRequest) -> Iterator[bytes]: ...
    def logs(
        self,
        pod: PodReference | streams_pb2.LogsRequest,
        namespace: str = "",
        *,
        container: str = "",
        follow: bool = False,
        tail: int | None = None,
        since: float | dt.timedelta | dt.datetime | None = None,
        previous: bool = False,
        timestamps: bool = False,
        timeout: float | None = None,
    ) -> Iterator[Any]:
        """Iterate over the lines of a container's log, without their line breaks. Invalid UTF-8 becomes U+FFFD.

        A `LogsRequest` in place of all arguments gives raw chunks: bytes from `Client`, and messages from `AsyncClient`.

        With `follow`, the call waits up to a minute for the container to start. The log continues until the container
        exits, and a broken connection raises ApiError. `tail` starts with that many recent lines. `since` starts that many
        seconds ago, or at that time. `previous` reads the log from before the container's last restart.
        """
        return self._thread.iterate(
            cast(Any, self._client).logs(
                pod,
                namespace,
                container=container,
                follow=follow,
                tail=tail,
                since=since,
                previous=previous,
                timestamps=timestamps,
                timeout=timeout,
            )
        )

    def run(
        self,
        pod: PodReference,
        command: Sequence[str],
        *,
        namespace: str = "",
        container: str = "",
        stdin: str | bytes | None = None,
        check: bool = False,
        timeout: float | None = None,
        **options: Unpack[NoOptions],
    ) -> streams.Completed:
        """Run a command in a container, and return its exit code and output.

        `command` is a list of arguments. No shell is involved. Text in `stdin` is sent as UTF-8.

        Raises:
            subprocess.CalledProcessError: `check` is set, and the exit code is not 0.
            TimeoutError: the command did not exit within `timeout` seconds. It is killed.
        """
        return self._thread.run(
            self._client.run(
                pod,
                command,
                namespace=namespace,
                container=container,
                stdin=stdin,
                check=check,
                timeout=timeout,
                **options,
            )
        )

    def copy_to(
        self,
        pod: PodReference,
        source: str | Path,
        target: str,
        *,
        namespace: str = "",
        container: str = "",
        preserve: bool = True,
        timeout: float | None = None,
        **options: Unpack[NoOptions],
    ) -> None:
        """Copy a file or directory into a container that has `tar`. If `target` is a directory, the copy goes into it.

        `preserve` keeps owners and permissions.
        """
        return self._thread.run(
            self._client.copy_to(
                pod,
                source,
                target,
                namespace=namespace,
                container=container,
                preserve=preserve,
                timeout=timeout,
                **options,
            )
        )

    def copy_from(
        self,
        pod: PodReference,
        source: str,
        target: str | Path,
        *,
        namespace: str = "",
        container: str = "",
        timeout: float | None = None,
        **options: Unpack[NoOptions],
    ) -> builtins.list[str]:
        """Copy a file or directory out of a container that has `tar`. If `target` is a directory, the copy goes into it.

        Links and devices are skipped. Their names are returned.
        """
        return self._thread.run(
            self._client.copy_from(
                pod, source, target, namespace=namespace, container=container, timeout=timeout, **options
            )
        )

    def port_forward(
        self, pod: PodReference, port: int | str, namespace: str = "", *, local: int = 0
    ) -> AbstractContextManager[int]:
        """Return a context manager that forwards a port on 127.0.0.1 to a pod, and yields the local port number.

        `port` is a number or a name. With a Service, it is one of the Service's ports. `local` defaults to a free port.
        Failed connections are logged.

        With `AsyncClient`, awaiting the result opens a single connection instead, with frames as in `exec`.
        """
        return self._thread.enter(self._client.port_forward(pod, port, namespace, local=local))

    def history(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        limit: int = 0,
        timeout: float = DEFAULT_TIMEOUT_S,
        **options: Unpack[NoOptions],
    ) -> pb.HistoryResponse:
        """List the writes to an object, newest first, with their time, author, cause and changed fields."""
        return self._thread.run(self._client.history(kind, name, namespace, limit=limit, timeout=timeout, **options))

    def why(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        at: str = "",
        since: str = "",
        client: str = "",
        verb: str = "",
        refusal: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
        **options: Unpack[NoOptions],
    ) -> Answer:
        """Explain an object's state, or why it does not exist.

        `at` explains an earlier state (see `get`). `since` adds what has changed since that point. For a Service,
        `client` checks whether that pod ("NAME" or "NAMESPACE/NAME") can reach it. `verb` explains the caller's
        permission instead, and `refusal` explains an error message.
        """
        return self._thread.run(
            self._client.why(
                kind,
                name,
                namespace,
                at=at,
                since=since,
                client=client,
                verb=verb,
                refusal=refusal,
                timeout=timeout,
                **options,
            )
        )

    def why_url(
        self, url: str, namespace: str = "default", *, timeout: float = DEFAULT_TIMEOUT_S, **options: Unpack[NoOptions]
    ) -> Answer:
        """Follow a GET request through an Ingress or Gateway, and name the first step that fails.

        If no route matches and the caller may not list routes in all namespaces, those of `namespace` are examined.
        """
        return self._thread.run(self._client.why_url(url, namespace, timeout=timeout, **options))

    def problems(
        self, namespace: str = "", *, at: str = "", timeout: float = DEFAULT_TIMEOUT_S, **options: Unpack[NoOptions]
    ) -> Answer:
        """List everything that is wrong in a namespace, or in all. Each finding is a cause, with its consequences."""
        return self._thread.run(self._client.problems(namespace, at=at, timeout=timeout, **options))

    def problem_records(
        self, namespace: str = "", *, since: str = "", timeout: float = DEFAULT_TIMEOUT_S
    ) -> ProblemRecords:
        """List the recorded problems of a namespace, or of all. `since`, such as "12h", omits those that ended before."""
        return self._thread.run(self._client.problem_records(namespace, since=since, timeout=timeout))

    def changes(
        self, namespace: str = "", *, limit: int = 0, timeout: float = DEFAULT_TIMEOUT_S, **options: Unpack[NoOptions]
    ) -> builtins.list[Finding]:
        """List recent changes made by users, newest first. All writes of one command form one change."""
        return self._thread.run(self._client.changes(namespace, limit=limit, timeout=timeout, **options))

    def trace(
        self, change: int | pb.ChangeName, *, timeout: float = DEFAULT_TIMEOUT_S, **options: Unpack[NoOptions]
    ) -> Trace:
        """Return the timeline of a change, from the write until its containers were ready. A number is a revision."""
        return self._thread.run(self._client.trace(change, timeout=timeout, **options))

    def undo(
        self,
        change: int | pb.ChangeName,
        *,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        confirm: str = "",
        partial: bool = False,
        started_at: int = 0,
        **options: Unpack[NoOptions],
    ) -> Undoing:
        """Revert a change, given as a revision or as a `ChangeName`. Check `done` in the result.

        Nothing is reverted if an object has a conflict, unless `partial` is set. An undo that would delete data, or
        objects that the change did not create, needs `confirm`: the `confirmation` of an earlier result, or "all".

        An undo by revision is safe to repeat. To repeat an undo by object, pass the revision that `moment` returned
        before the first attempt as `started_at`.
        """
        return self._thread.run(
            self._client.undo(
                change,
                dry_run=dry_run,
                timeout=timeout,
                confirm=confirm,
                partial=partial,
                started_at=started_at,
                **options,
            )
        )

    def get(
        self,
        kind: type[K] | str,
        name: str,
        namespace: str | None = None,
        *,
        subresource: str = "",
        revision: int = 0,
        at: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
        **options: Unpack[NoOptions],
    ) -> K:
        """Read one object.

        `revision` or `at` reads an earlier state. `at` is a duration ago ("10m"), an RFC 3339 time or a revision. A
        compacted state raises ApiError `Expired`. With `subresource="scale"`, the result is the object's Scale.
        """
        return read_directly(
            self._client,
            self._thread,
            lambda client: client.get(
                kind, name, namespace, subresource=subresource, revision=revision, at=at, timeout=timeout, **options
            ),
        )

    def list(
        self,
        kind: type[K] | str,
        namespace: str | None = "",
        *,
        labels: Labels = "",
        fields: str = "",
        limit: int = 0,
        continue_token: str = "",
        revision: int = 0,
        at: str = "",
        stale_ok: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        **options: Unpack[NoOptions],
    ) -> ObjectList[K]:
        """List the objects of one kind in a namespace, or in all namespaces (""). None means the client's namespace.

        `labels` is a selector or a dictionary. `revision` or `at` reads an earlier state, as in `get`.
        """
        return read_directly(
            self._client,
            self._thread,
            lambda client: client.list(
                kind,
                namespace,
                labels=labels,
                fields=fields,
                limit=limit,
                continue_token=continue_token,
                revision=revision,
                at=at,
                stale_ok=stale_ok,
                timeout=timeout,
                **options,
            ),
        )

    def watch(
        self,
        kind: type[K] | str,
        namespace: str = "",
        *,
        labels: Labels = "",
        fields: str = "",
        revision: int = 0,
        timeout: float | None = None,
        **options: Unpack[NoOptions],
    ) -> Iterator[WatchEvent[K]]:
        """Iterate over the changes to objects of one kind in a namespace, or in all namespaces ("").

        The watch starts with an ADDED event for each existing object. A broken stream is resumed, on another member if
        necessary. If the missed changes have been compacted, the watch lists again and reports the differences. It
        keeps a copy of each object for that purpose.

        With `revision`, the watch reports every later change and keeps no copies. It raises ApiError `Expired` if
        changes have been compacted, or a custom kind's definition has changed.

        Raises:
            TimeoutError: the watch has run for `timeout` seconds.
        """
        return self._thread.iterate(
            self._client.watch(
                kind, namespace, labels=labels, fields=fields, revision=revision, timeout=timeout, **options
            )
        )

    def watch_batches(
        self, kind: Kind, namespace: str = "", *, labels: Labels = "", fields: str = "", revision: int = 0
    ) -> Iterator[pb.WatchResponse]:
        """Open a raw watch stream. Each response holds whole revisions, and a broken stream is not resumed."""
        return self._thread.iterate(
            self._client.watch_batches(kind, namespace, labels=labels, fields=fields, revision=revision)
        )

    def kinds(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> Sequence[pb.KindInfo]:
        """List the kinds that the cluster serves."""
        return self._thread.run(self._client.kinds(timeout=timeout))

    def moment(
        self, at: str = "", *, timeout: float = DEFAULT_TIMEOUT_S, **options: Unpack[NoOptions]
    ) -> pb.MomentResponse:
        """Return the revision at a point in time (`at`, see `get`; empty means now), and the oldest readable
        revision.
        """
        return self._thread.run(self._client.moment(at, timeout=timeout, **options))

    def schema(self, kind: Kind, *, timeout: float = DEFAULT_TIMEOUT_S) -> pb.SchemaResponse:
        """Return a kind's OpenAPI schema, and the schemas that it refers to."""
        return self._thread.run(self._client.schema(kind, timeout=timeout))

    def table(self, request: pb.ListRequest, *, timeout: float = DEFAULT_TIMEOUT_S) -> Document:
        """List objects as a meta.k8s.io/v1 Table, with the columns that `steer get` prints."""
        return self._thread.run(self._client.table(request, timeout=timeout))

    def batch(
        self,
        writes: Sequence[pb.CreateRequest | pb.UpdateRequest | pb.PatchRequest | pb.DeleteRequest | pb.ApplyRequest],
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        **options: Unpack[NoOptions],
    ) -> builtins.list[WriteResult]:
        """Send many independent writes in one request. Returns a result for each in order, including failures."""
        return self._thread.run(self._client.batch(writes, timeout=timeout, **options))

    def create_request(
        self, obj: Typed | Document, namespace: str = "", *, subresource: str = "", name: str = "", cause: int = 0
    ) -> pb.CreateRequest:
        """Build a create request for `batch`."""
        return self._client.create_request(obj, namespace, subresource=subresource, name=name, cause=cause)

    def patch_request(
        self,
        kind: Kind,
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        format: PatchFormat = "merge",
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
    ) -> pb.PatchRequest:
        """Build a patch request for `batch`. A `metadata.resourceVersion` in the patch acts as a precondition."""
        return self._client.patch_request(
            kind, name, patch, namespace, format=format, subresource=subresource, cause=cause, dry_run=dry_run
        )

    def delete_request(
        self,
        kind: Kind,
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
        return self._client.delete_request(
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

    def cluster_status(
        self, *, timeout: float = DEFAULT_TIMEOUT_S, **options: Unpack[NoOptions]
    ) -> cluster_pb2.ClusterStatus:
        """Return the control plane's members, leader, Raft term and revision."""
        return self._thread.run(self._client.cluster_status(timeout=timeout, **options))

    def sync_members(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> builtins.list[str]:
        """Use the cluster's current members instead of the configured ones, and return their addresses.

        This is for programs that outlive their initial members. It is not automatic, because the members' own
        addresses may be unreachable behind a load balancer.
        """
        return self._thread.run(self._client.sync_members(timeout=timeout))

    def members(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """List the members with their health and replication progress, as seen by the leader."""
        return self._thread.run(self._client.members(timeout=timeout))

    def add_member(
        self, name: str, raft_address: str, *, timeout: float = DEFAULT_TIMEOUT_S
    ) -> cluster_pb2.MembersResponse:
        """Add a learner with the Raft address host:port. It does not vote until it is promoted. Idempotent."""
        return self._thread.run(self._client.add_member(name, raft_address, timeout=timeout))

    def promote_member(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """Promote a learner to a voter. Raises ApiError `BadRequest` if it has not caught up, or quorum would be
        lost.
        """
        return self._thread.run(self._client.promote_member(name, timeout=timeout))

    def remove_member(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """Remove a member, transferring its leadership first. Raises ApiError `BadRequest` if quorum would be lost."""
        return self._thread.run(self._client.remove_member(name, timeout=timeout))

    def transfer_leader(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.ClusterStatus:
        """Transfer leadership to a member, and wait until it is the leader."""
        return self._thread.run(self._client.transfer_leader(name, timeout=timeout))

    def snapshot_parts(self) -> Iterator[cluster_pb2.SnapshotPart]:
        """Stream a snapshot of the cluster's state, for `steersman.snapshots.save`. A broken stream raises ApiError."""
        return self._thread.iterate(self._client.snapshot_parts())

    def create_join_token(
        self,
        *,
        ttl_seconds: int = 0,
        uses: int = 0,
        description: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
        control: bool = False,
        **options: Unpack[NoOptions],
    ) -> cluster_pb2.JoinToken:
        """Create a token that nodes can use to join the cluster. With `control`, it also admits members."""
        return self._thread.run(
            self._client.create_join_token(
                ttl_seconds=ttl_seconds, uses=uses, description=description, timeout=timeout, control=control, **options
            )
        )

    def offers(self, scheduler: str, *, wait_s: int = 20) -> scheduling_pb2.OffersResponse:
        """For a custom scheduler: wait for its pending pods, and return them with the nodes' free capacity.

        Each of the response's `pods` has the `pod`, the `nodes` that it fits on, and in `refused` the reasons against
        the other nodes. Its `offers` are the nodes, with their `free` capacity and their labels. A scheduler must be
        allowed to `list` pods and nodes, and to `create` `pods/binding`.
        """
        return self._thread.run(self._client.offers(scheduler, wait_s=wait_s))

    def bind(
        self, places: Iterable[tuple[pb.Object, str]], *, together: bool = False, timeout: float = DEFAULT_TIMEOUT_S
    ) -> Sequence[str]:
        """Bind pods to nodes. Returns the reason for each failure, or "". With `together`, all are bound or none."""
        return self._thread.run(self._client.bind(places, together=together, timeout=timeout))

    def options(self, cause: int = 0, *, dry_run: bool = False, validation: str = "") -> pb.WriteOptions:
        """Return the options that this client sends with every write."""
        return self._client.options(cause, dry_run=dry_run, validation=validation)

    def pause(self, seconds: float) -> bool:
        """Sleep on the cluster's clock. Returns False if the cluster is a simulation that has stopped changing."""
        return self._thread.run(self._client.pause(seconds))
