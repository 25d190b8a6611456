"""Thin gRPC servicers for the object and cluster services: they identify the caller, translate errors and count calls.

Every method goes through `_Servicer._unary` or `_Servicer._stream`, which count the request by verb and outcome. An
`ApiError` becomes a gRPC status code, with its Status in the details. Any other exception is logged with its traceback,
and the client gets an internal error without details.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from typing import Any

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
from control.api.grpc.seats import seated
from control.api.handlers import Handlers
from control.api.scheduling import SchedulingHandlers
from control.ca.identity import Caller
from control.transport import metrics, rpc
from control.transport.rpc import CallerResolver, internal_error, refuse
from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2_grpc, encryption_pb2_grpc, objects_pb2_grpc, scheduling_pb2_grpc


class _Servicer:
    """The base class of servicers: authentication, auditing, errors and metrics."""

    calls: CallLog | None = None  # None if auditing is off

    def __init__(self, callers: CallerResolver, clock: Clock) -> None:
        self._callers = callers
        self._clock = clock

    async def _unary(
        self, verb: str, context: Any, handler: Callable[[Any, Caller], Awaitable[Any]], request: Message
    ) -> Any:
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


class ObjectsServicer(_Servicer, objects_pb2_grpc.ObjectsServicer):
    """Serves reads locally, and forwards writes to the leader. Both are subject to `control.api.flowcontrol`."""

    flows: FlowControl | None = None

    def __init__(self, handlers: Handlers, link: LeaderClient, callers: CallerResolver, clock: Clock) -> None:
        super().__init__(callers, clock)
        self._handlers = handlers
        self._link = link

    async def _unary(
        self, verb: str, context: Any, handler: Callable[[Any, Caller], Awaitable[Any]], request: Message
    ) -> Any:
        if self.flows is not None:
            handler = seated(verb, handler, self.flows, self._handlers.context.registry)
        return await super()._unary(verb, context, handler, request)

    async def Get(self, request: Any, context: Any) -> Any:  # noqa: N802 - gRPC's names
        return await self._unary("Get", context, self._handlers.get, request)

    async def List(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("List", context, self._handlers.list, request)

    async def Kinds(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("Kinds", context, self._handlers.kinds, request)

    async def Schema(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("Schema", context, self._handlers.schema, request)

    async def History(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("History", context, self._handlers.history, request)

    async def Moment(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("Moment", context, self._handlers.moment, request)

    async def Why(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("Why", context, self._handlers.why, request)

    async def Changes(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("Changes", context, self._handlers.changes, request)

    async def Trace(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("Trace", context, self._handlers.trace, request)

    async def Watch(self, request: Any, context: Any) -> AsyncIterator[Any]:  # noqa: N802
        # gRPC recognizes streams by the function's kind: this must itself be an asynchronous generator.
        async with aclosing(
            self._stream("Watch", context, lambda caller: self._handlers.watch(request, caller), request)
        ) as answers:
            async for answer in answers:
                yield answer

    async def Create(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._write("Create", context, self._handlers.create, request)

    async def Update(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._write("Update", context, self._handlers.update, request)

    async def Apply(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._write("Apply", context, self._handlers.apply, request)

    async def Patch(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._write("Patch", context, self._handlers.patch, request)

    async def Delete(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._write("Delete", context, self._handlers.delete, request)

    async def DeleteCollection(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._write("DeleteCollection", context, self._handlers.delete_collection, request)

    async def Batch(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._write("Batch", context, self._handlers.batch, request)

    async def Undo(self, request: Any, context: Any) -> Any:  # noqa: N802
        """Plan the undo on this member, and send its writes to the leader."""

        async def undo(message: Any, caller: Caller) -> Any:
            async def write(batch: Any) -> Any:
                handler = self._handlers.batch
                return await self._link.call("Objects", "Batch", batch, caller, handler, context.time_remaining())

            return await self._handlers.undo(message, caller, write, context.time_remaining())

        return await self._unary("Undo", context, undo, request)

    async def _write(
        self, method: str, context: Any, local: Callable[[Any, Caller], Awaitable[Any]], request: Message
    ) -> Any:
        async def by_leader(message: Message, caller: Caller) -> Any:
            return await self._link.call("Objects", method, message, caller, local, context.time_remaining())

        return await self._unary(method, context, by_leader, request)


class ClusterServicer(_Servicer, cluster_pb2_grpc.ClusterServicer):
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
        super().__init__(callers, clock)
        self._cluster = cluster
        self._membership = membership
        self._snapshots = snapshots
        self._users = users
        self._authority = authority
        self._pod_ranges = pod_ranges
        self._backups = backups
        self._link = link

    async def Status(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("ClusterStatus", context, self._cluster.status, request)

    async def CreateJoinToken(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("CreateJoinToken", context, self._cluster.create_join_token, request)

    async def ListJoinTokens(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("ListJoinTokens", context, self._cluster.list_join_tokens, request)

    async def RevokeJoinToken(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("RevokeJoinToken", context, self._cluster.revoke_join_token, request)

    async def AddUser(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("AddUser", context, self._users.add, request)

    async def ListUsers(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("ListUsers", context, self._users.list, request)

    async def RevokeUser(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("RevokeUser", context, self._users.revoke, request)

    async def CaStatus(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("CaStatus", context, self._authority.status, request)

    async def ListPodRanges(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("ListPodRanges", context, self._pod_ranges.list, request)

    async def AddPodRange(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("AddPodRange", context, self._pod_ranges.add, request)

    async def EnableIpv6(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("EnableIpv6", context, self._pod_ranges.enable_ipv6, request)

    async def RemovePodRange(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("RemovePodRange", context, self._pod_ranges.remove, request)

    async def SetBackupSchedule(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("SetBackupSchedule", context, self._backups.set, request)

    async def GetBackupSchedule(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("GetBackupSchedule", context, self._backups.get, request)

    async def RunBackupSchedule(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("RunBackupSchedule", context, self._backups.run, request)

    async def DeleteBackupSchedule(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("DeleteBackupSchedule", context, self._backups.delete, request)

    async def CheckBackupRepository(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("CheckBackupRepository", context, self._backups.check_repository, request)

    async def TransferLeader(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("TransferLeader", context, self._cluster.transfer_leader, request)

    async def Announce(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("Announce", context, self._cluster.announce, request)

    async def Members(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("Members", context, self._membership.members, request)

    async def AddMember(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("AddMember", context, self._membership.add_member, request)

    async def PromoteMember(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("PromoteMember", context, self._membership.promote_member, request)

    async def RemoveMember(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("RemoveMember", context, self._membership.remove_member, request)

    async def ExportKeys(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._unary("ExportKeys", context, self._snapshots.export_keys, request)

    async def SaveSnapshot(self, request: Any, context: Any) -> AsyncIterator[Any]:  # noqa: N802
        async with aclosing(
            self._stream("SaveSnapshot", context, lambda caller: self._snapshots.save(request, caller), request)
        ) as parts:
            async for part in parts:
                yield part

    async def _by_leader(
        self, method: str, context: Any, local: Callable[[Any, Caller], Awaitable[Any]], request: Message
    ) -> Any:
        async def by_leader(message: Message, caller: Caller) -> Any:
            return await self._link.call("Cluster", method, message, caller, local, context.time_remaining())

        return await self._unary(method, context, by_leader, request)


class SchedulingServicer(_Servicer, scheduling_pb2_grpc.SchedulingServicer):
    """Forwards scheduling calls to the leader, whose scheduler holds the shared table of reservations."""

    def __init__(self, handlers: SchedulingHandlers, link: LeaderClient, callers: CallerResolver, clock: Clock) -> None:
        super().__init__(callers, clock)
        self._handlers = handlers
        self._link = link

    async def Offers(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("Offers", context, self._handlers.offers, request)

    async def Bind(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("Bind", context, self._handlers.bind, request)

    async def _by_leader(
        self, method: str, context: Any, local: Callable[[Any, Caller], Awaitable[Any]], request: Message
    ) -> Any:
        async def by_leader(message: Message, caller: Caller) -> Any:
            return await self._link.call("Scheduling", method, message, caller, local, context.time_remaining())

        return await self._unary(method, context, by_leader, request)


class EncryptionServicer(_Servicer, encryption_pb2_grpc.EncryptionServicer):
    """Forwards the calls about encryption keys to the leader."""

    def __init__(self, handlers: EncryptionHandlers, link: LeaderClient, callers: CallerResolver, clock: Clock) -> None:
        super().__init__(callers, clock)
        self._handlers = handlers
        self._link = link

    async def EncryptionStatus(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("EncryptionStatus", context, self._handlers.status, request)

    async def RotateEncryption(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("RotateEncryption", context, self._handlers.rotate, request)

    async def ReportEncryption(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._by_leader("ReportEncryption", context, self._handlers.report, request)

    async def _by_leader(
        self, method: str, context: Any, local: Callable[[Any, Caller], Awaitable[Any]], request: Message
    ) -> Any:
        async def by_leader(message: Message, caller: Caller) -> Any:
            return await self._link.call("Encryption", method, message, caller, local, context.time_remaining())

        return await self._unary(method, context, by_leader, request)
