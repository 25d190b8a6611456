"""The gRPC servicers of the object and cluster services: which handler serves each method, and on which member."""

from __future__ import annotations

import math
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from google.protobuf.message import Message

from steersman.v1 import cluster_pb2, encryption_pb2, objects_pb2, scheduling_pb2
from steersman_control.api.cluster.authority import AuthorityHandlers
from steersman_control.api.cluster.backup_schedule import BackupScheduleHandlers
from steersman_control.api.cluster.encryption import EncryptionHandlers
from steersman_control.api.cluster.membership import MembershipHandlers
from steersman_control.api.cluster.pod_ranges import PodRangeHandlers
from steersman_control.api.cluster.service import ClusterHandlers
from steersman_control.api.cluster.snapshots import SnapshotHandlers
from steersman_control.api.cluster.users import UserHandlers
from steersman_control.api.grpc import ignored_fields, sequences
from steersman_control.api.grpc.exchange import GrpcChain
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.api.handlers import Handlers
from steersman_control.ca.identity import Caller
from steersman_control.transport.rpc import Service

if TYPE_CHECKING:
    from steersman_control.api.scheduling import SchedulingHandlers

Handler = Callable[[Any, Caller], Awaitable[Any]]


class _Servicer:
    """The base class of servicers. `protocol` is the generated module that declares the service `name`."""

    def __init__(self, protocol: Any, name: str, link: LeaderClient) -> None:
        self.service = Service(protocol.DESCRIPTOR.services_by_name[name], self)
        self._name = name
        self._link = link

    def _serve(
        self, route: Callable[[str, Handler, Message, Any, Caller], Awaitable[Any]], **handlers: Handler
    ) -> None:
        """Define unary methods by their gRPC names. `route` is `_here` or `_by_leader`."""
        for method, handler in handlers.items():
            setattr(self, method, partial(route, method, handler))

    def _here(self, _method: str, handler: Handler, request: Message, _context: Any, caller: Caller) -> Awaitable[Any]:
        return handler(request, caller)

    async def _by_leader(self, method: str, handler: Handler, request: Message, context: Any, caller: Caller) -> Any:
        return await self._link.call(self._name, method, request, caller, handler, context.time_remaining())


class ObjectsServicer(_Servicer):
    """Serves reads locally, and forwards writes to the leader."""

    def __init__(self, handlers: Handlers, link: LeaderClient, chain: GrpcChain) -> None:
        super().__init__(objects_pb2, "Objects", link)
        self._handlers = handlers
        self._chain = chain
        self._serve(
            self._here,
            Get=handlers.get,
            List=handlers.list,
            Kinds=handlers.kinds,
            Schema=handlers.schema,
            History=handlers.history,
            Moment=handlers.moment,
            Why=handlers.why,
            Changes=handlers.changes,
            KeptLogs=handlers.kept_logs,
            ReadKeptLog=handlers.read_kept_log,
            SurveyData=handlers.survey_data,
            CheckProxies=handlers.check_proxies,
            Problems=handlers.problems,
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

    async def _by_leader(self, method: str, handler: Handler, request: Message, context: Any, caller: Caller) -> Any:
        response = await super()._by_leader(method, handler, request, context, caller)
        ignored_fields.add_warnings(self._handlers.context.registry, request, response)
        if (on_warning := self._handlers.on_warning) is not None:
            for written in _write_responses(response):
                for warning in written.warnings:
                    on_warning(f"{method} {written.object.kind.lower()}/{written.object.name}", warning)
        return response

    def Watch(self, request: Any, _context: Any, caller: Caller) -> AsyncGenerator[Any, None]:  # noqa: N802
        return self._handlers.watch(request, caller)

    async def Sequence(self, request: Any, context: Any, _caller: Caller) -> Any:  # noqa: N802
        def remaining_s() -> float:
            return math.inf if (seconds := context.time_remaining()) is None else float(seconds)

        async def call(method: str, write: Any) -> objects_pb2.WriteResponse:
            response: objects_pb2.WriteResponse = await self._chain.call(self.service, method, write, context)
            if not write.options.dry_run:
                await sequences.wait_for_new_kind(self._handlers.context.store, response, remaining_s())
            return response

        return await sequences.run(request, call, self._handlers.context.clock, remaining_s())

    async def Undo(self, request: Any, context: Any, caller: Caller) -> Any:  # noqa: N802
        """Plan the undo on this member, and send its writes to the leader."""

        async def write(batch: Any) -> Any:
            handler = self._handlers.batch
            return await self._link.call("Objects", "Batch", batch, caller, handler, context.time_remaining())

        return await self._handlers.undo(request, caller, write, context.time_remaining())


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
    ) -> None:
        super().__init__(cluster_pb2, "Cluster", link)
        self._snapshots = snapshots
        self._serve(
            self._here,
            Status=cluster.status,
            Locate=cluster.locate,
            CheckBackupRepository=backups.check_repository,
            ExportKeys=snapshots.export_keys,
        )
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

    def SaveSnapshot(self, request: Any, _context: Any, caller: Caller) -> AsyncGenerator[Any, None]:  # noqa: N802
        return self._snapshots.save(request, caller)


class SchedulingServicer(_Servicer):
    """Forwards scheduling calls to the leader, whose scheduler holds the shared table of reservations."""

    def __init__(self, handlers: SchedulingHandlers, link: LeaderClient) -> None:
        super().__init__(scheduling_pb2, "Scheduling", link)
        self._serve(self._by_leader, Offers=handlers.offers, Bind=handlers.bind, Fit=handlers.fit)


class EncryptionServicer(_Servicer):
    """Forwards the calls about encryption keys to the leader."""

    def __init__(self, handlers: EncryptionHandlers, link: LeaderClient) -> None:
        super().__init__(encryption_pb2, "Encryption", link)
        self._serve(
            self._by_leader,
            EncryptionStatus=handlers.status,
            RotateEncryption=handlers.rotate,
            ReportEncryption=handlers.report,
        )
