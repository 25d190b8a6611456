"""Thin gRPC servicers for the object and cluster services: they identify the caller, translate errors and count calls.

Every method goes through `_Servicer._unary` or `_Servicer._stream`, which count the request by verb and outcome. An
`ApiError` becomes a gRPC status code, with its Status in the details. Any other exception is logged with its traceback,
and the client gets an internal error without details.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing
from functools import partial
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from control.api.audit.calls import CallLog
from control.api.cluster.authority import AuthorityHandlers
from control.api.cluster.backup_schedule import BackupScheduleHandlers
from control.api.cluster.encryption import EncryptionHandlers
from control.api.cluster.membership import MembershipHandlers
from control.api.cluster.pod_ranges import PodRangeHandlers
from control.api.cluster.service import ClusterHandlers
from control.api.cluster.snapshots import SnapshotHandlers
from control.api.cluster.users import UserHandlers
from control.api.flowcontrol import FlowControl
from control.api.grpc.forwarding import LeaderClient
from control.api.grpc.seats import Handler, seated
from control.api.handlers import Handlers
from control.api.scheduling import SchedulingHandlers
from control.ca.identity import Caller
from control.transport import metrics, rpc
from control.transport.rpc import CallerResolver, internal_error, refuse
from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2_grpc, encryption_pb2_grpc, objects_pb2, objects_pb2_grpc, scheduling_pb2_grpc

_REGISTER: Final[Mapping[str, Callable[[Any, grpc.aio.Server], None]]] = {
    "Objects": objects_pb2_grpc.add_ObjectsServicer_to_server,
    "Cluster": cluster_pb2_grpc.add_ClusterServicer_to_server,
    "Encryption": encryption_pb2_grpc.add_EncryptionServicer_to_server,
    "Scheduling": scheduling_pb2_grpc.add_SchedulingServicer_to_server,
}


class _Servicer:
    """The base class of servicers: authentication, auditing, errors and metrics."""

    calls: CallLog | None = None  # None if auditing is off

    def __init__(self, service: str, link: LeaderClient, callers: CallerResolver, clock: Clock) -> None:
        self._service = service
        self._link = link
        self._callers = callers
        self._clock = clock

    def add_to(self, server: grpc.aio.Server) -> None:
        """Serve on a gRPC port. Raises AttributeError if a method of the service has no handler."""
        _REGISTER[self._service](self, server)

    def _serve(self, route: Callable[[str, Handler, Message, Any], Awaitable[Any]], **handlers: Handler) -> None:
        """Define unary methods by their gRPC names. `route` is `_unary` to answer here, or `_by_leader`."""
        for method, handler in handlers.items():
            setattr(self, method, partial(route, method, handler))

    async def _by_leader(self, method: str, handler: Handler, request: Message, context: Any) -> Any:
        async def by_leader(message: Message, caller: Caller) -> Any:
            return await self._link.call(self._service, method, message, caller, handler, context.time_remaining())

        return await self._unary(method, by_leader, request, context)

    async def _unary(self, verb: str, handler: Handler, request: Message, context: Any) -> Any:
        async def answer() -> Any:
            caller = await self._callers.admitted(context)
            if self.calls is None:
                return await handler(request, caller)
            return await self.calls.unary(verb, context, request, caller, lambda: handler(request, caller))

        return await rpc.unary(verb, context, self._clock, answer)

    async def _stream(
        self, verb: str, context: Any, handler: Callable[[Caller], AsyncGenerator[Any, None]], request: Message
    ) -> AsyncGenerator[Any, None]:
        code = "OK"
        metrics.STREAMS.labels(verb).inc()
        try:
            caller = await self._callers.admitted(context)
            stream = handler(caller)
            if self.calls is not None:
                stream = self.calls.stream(verb, context, request, caller, stream)
            async with aclosing(stream) as answers:
                async for answer in answers:
                    yield answer
            return
        except ApiError as error:
            code = error.reason
            problem = error
        except (asyncio.CancelledError, GeneratorExit) as stopped:
            revoked = None if isinstance(stopped, GeneratorExit) else rpc.cancellation_error()
            if revoked is None:
                code = "Cancelled"
                raise
            code, problem = revoked.reason, revoked
        except Exception as failure:
            code, problem = "InternalError", internal_error(verb, failure)
        finally:
            metrics.STREAMS.labels(verb).dec()
            metrics.REQUESTS.labels("grpc", verb, code).inc()
        await refuse(context, problem)


class ObjectsServicer(_Servicer):
    """Serves reads locally, and forwards writes to the leader. Both are subject to `control.api.flowcontrol`."""

    flows: FlowControl | None = None

    def __init__(self, handlers: Handlers, link: LeaderClient, callers: CallerResolver, clock: Clock) -> None:
        super().__init__("Objects", link, callers, clock)
        self._handlers = handlers
        self._serve(
            self._unary,
            Get=handlers.get,
            List=handlers.list,
            Kinds=handlers.kinds,
            Schema=handlers.schema,
            History=handlers.history,
            Moment=handlers.moment,
            Why=handlers.why,
            Changes=handlers.changes,
            Trace=handlers.trace,
        )
        self._serve(
            self._by_leader,
            Create=handlers.create,
            Update=handlers.update,
            Apply=handlers.apply,
            Patch=handlers.patch,
            Delete=handlers.delete,
            DeleteCollection=handlers.delete_collection,
            Batch=handlers.batch,
        )

    async def _unary(self, verb: str, handler: Handler, request: Message, context: Any) -> Any:
        if self.flows is not None:
            handler = seated(verb, handler, self.flows, self._handlers.context.registry)
        response = await super()._unary(verb, handler, request, context)
        if (on_warning := self._handlers.on_warning) is not None:
            for written in _write_responses(response):
                for warning in written.warnings:
                    on_warning(f"{verb} {written.object.kind.lower()}/{written.object.name}", warning)
        return response

    async def Watch(self, request: Any, context: Any) -> AsyncIterator[Any]:  # noqa: N802
        # gRPC recognizes streams by the function's kind: this must itself be an asynchronous generator.
        async with aclosing(
            self._stream("Watch", context, lambda caller: self._handlers.watch(request, caller), request)
        ) as answers:
            async for answer in answers:
                yield answer

    async def Undo(self, request: Any, context: Any) -> Any:  # noqa: N802
        """Plan the undo on this member, and send its writes to the leader."""

        async def undo(message: Any, caller: Caller) -> Any:
            async def write(batch: Any) -> Any:
                handler = self._handlers.batch
                return await self._link.call("Objects", "Batch", batch, caller, handler, context.time_remaining())

            return await self._handlers.undo(message, caller, write, context.time_remaining())

        return await self._unary("Undo", undo, request, context)


def _write_responses(response: Message) -> list[objects_pb2.WriteResponse]:
    if isinstance(response, objects_pb2.BatchResponse):
        return [result.response for result in response.results]
    return [response] if isinstance(response, objects_pb2.WriteResponse) else []


class ClusterServicer(_Servicer):
    """The status and snapshots come from this member's own state; the leader serves everything else."""

    def __init__(
        self,
        cluster: ClusterHandlers,
        membership: MembershipHandlers,
        snapshots: SnapshotHandlers,
        users: UserHandlers,
        authority: AuthorityHandlers,
        pod_ranges: PodRangeHandlers,
        backups: BackupScheduleHandlers,
        link: LeaderClient,
        callers: CallerResolver,
        clock: Clock,
    ) -> None:
        super().__init__("Cluster", link, callers, clock)
        self._cluster = cluster
        self._snapshots = snapshots
        self._serve(self._unary, CheckBackupRepository=backups.check_repository, ExportKeys=snapshots.export_keys)
        self._serve(
            self._by_leader,
            CreateJoinToken=cluster.create_join_token,
            ListJoinTokens=cluster.list_join_tokens,
            RevokeJoinToken=cluster.revoke_join_token,
            AddUser=users.add,
            ListUsers=users.list,
            RevokeUser=users.revoke,
            CaStatus=authority.status,
            ListPodRanges=pod_ranges.list,
            AddPodRange=pod_ranges.add,
            EnableIpv6=pod_ranges.enable_ipv6,
            RemovePodRange=pod_ranges.remove,
            SetBackupSchedule=backups.set,
            GetBackupSchedule=backups.get,
            RunBackupSchedule=backups.run,
            DeleteBackupSchedule=backups.delete,
            RecoverNode=backups.recover_node,
            GetNodeRecovery=backups.get_node_recovery,
            TransferLeader=cluster.transfer_leader,
            Announce=cluster.announce,
            Members=membership.members,
            AddMember=membership.add_member,
            PromoteMember=membership.promote_member,
            RemoveMember=membership.remove_member,
        )

    async def Status(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("ClusterStatus", self._cluster.status, request, context)

    async def SaveSnapshot(self, request: Any, context: Any) -> AsyncIterator[Any]:  # noqa: N802
        async with aclosing(
            self._stream("SaveSnapshot", context, lambda caller: self._snapshots.save(request, caller), request)
        ) as parts:
            async for part in parts:
                yield part


class SchedulingServicer(_Servicer):
    """Forwards scheduling calls to the leader, whose scheduler holds the shared table of reservations."""

    def __init__(self, handlers: SchedulingHandlers, link: LeaderClient, callers: CallerResolver, clock: Clock) -> None:
        super().__init__("Scheduling", link, callers, clock)
        self._serve(self._by_leader, Offers=handlers.offers, Bind=handlers.bind, Fit=handlers.fit)


class EncryptionServicer(_Servicer):
    """Forwards the calls about encryption keys to the leader."""

    def __init__(self, handlers: EncryptionHandlers, link: LeaderClient, callers: CallerResolver, clock: Clock) -> None:
        super().__init__("Encryption", link, callers, clock)
        self._serve(
            self._by_leader,
            EncryptionStatus=handlers.status,
            RotateEncryption=handlers.rotate,
            ReportEncryption=handlers.report,
        )
