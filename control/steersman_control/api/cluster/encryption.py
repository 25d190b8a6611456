"""Manages and rotates the encryption keys of a running cluster.

Each member reads its key file every few seconds (`KeyRotation`). Through the Raft log, it reports the keys that it
holds and the keys that its data on disk needs. It finds the needed keys by searching the data directory for each key's
ID.

A member encrypts with the first key in its file *that every member holds*. A new key can therefore be copied to the
members one at a time, and no member ever receives a value that it cannot decrypt.

A rotation request is a write to the log, so even a member that was unavailable sees it. Each member then writes a
snapshot with the current key, and removes the older log. With an external etcd, the leader rewrites the values instead,
and etcd is searched for the key IDs (`control/steersman_control/store/etcd/maintenance.py`).

A key file that goes missing or is damaged while the member runs changes nothing but the reported `problem`. A member
that cannot write its snapshot tries again at the next check. A rotation is done when every member has reported
completion.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Protocol

import msgspec

from steersman.clock import Clock
from steersman.errors import ApiError, bad_request
from steersman.v1 import encryption_pb2 as pb
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors
from steersman_control.ca.certificates import CertificateError
from steersman_control.ca.identity import MEMBER_PREFIX, Caller
from steersman_control.raft.interface import RaftError, RaftStatus
from steersman_control.store.encryption import EncryptionKey
from steersman_control.store.interface import Cause, Put, Store, StoreError, Txn

log = logging.getLogger("control.encryption")

# The interval for checking the key file and rotation requests. A new key is in use a few seconds after the last member
# has it.
CHECK_PERIOD_S: Final = 3.0
SCAN_SHARE = 0.01  # the largest share of time spent searching, so a large disk is searched less often
# The interval between searches of the data directory while several keys are held. Each search reads all of it.
SCAN_EVERY_S: Final = 60.0
PURGE_ATTEMPTS: Final = 3  # the second purge removes the entries that were in flight during the first
ROTATION_KEY: Final = "/bootstrap/encryption/rotation"
REPORTS_PREFIX: Final = "/bootstrap/encryption/members/"


class Report(msgspec.Struct, frozen=True):
    """A member's encryption status. See `MemberEncryption` in encryption.proto."""

    keys: tuple[str, ...] = ()
    seals_with: str = ""
    on_disk: tuple[str, ...] = ()
    rewritten: int = 0
    problem: str = ""


_report = msgspec.json.Decoder(Report)


class Raft(Protocol):
    """The part of Raft that key rotation uses."""

    def status(self) -> RaftStatus: ...
    async def purge(self) -> None: ...


class KeyStore(Store, Protocol):
    """A store that encrypts."""

    def rekey(self, keys: Sequence[EncryptionKey]) -> None: ...


async def reports_in(store: Store, members: Sequence[str]) -> dict[str, Report]:
    """Return the reports of the current members."""
    kvs = (await store.range(REPORTS_PREFIX)).kvs
    reports = {kv.key.removeprefix(REPORTS_PREFIX): _report.decode(kv.value) for kv in kvs}
    return {name: reports[name] for name in members if name in reports}


def in_use(keys: Sequence[EncryptionKey], others: Sequence[Report]) -> list[EncryptionKey]:
    """Order keys for use. The first key that all other members also hold moves to the front, and is used to encrypt."""
    common = [key for key in keys if all(key.id in other.keys for other in others)]
    first = common[0] if common else keys[0]
    return [first, *(key for key in keys if key is not first)]


def droppable(reports: Sequence[Report]) -> list[str]:
    """Return the IDs of the keys that some member holds and no member needs."""
    needed = {key_id for report in reports for key_id in (*report.keys[:1], report.seals_with, *report.on_disk)}
    return sorted({key_id for report in reports for key_id in report.keys} - needed)


class KeyRotation:
    """One member's part in key rotation.

    Args:
        search: returns the given key IDs that the data on disk needs; raises OSError, StoreError.
        read: returns the keys in the key file; raises CertificateError. It is not called on a member that has no key
            file and nothing to encrypt.
        send_report: carries this member's report to the leader.
    """

    def __init__(
        self,
        name: str,
        store: KeyStore,
        raft: Raft,
        search: Callable[[Sequence[str]], Awaitable[set[str]]],
        read: Callable[[], Sequence[EncryptionKey]],
        send_report: Callable[[pb.ReportEncryptionRequest], Awaitable[object]],
        clock: Clock,
    ) -> None:
        self._name = name
        self._store = store
        self._raft = raft
        self._search = search
        self._read = read
        self._send_report = send_report
        self._clock = clock
        self._keys: Sequence[EncryptionKey] = ()
        self._report = Report()
        self._scanned = -SCAN_EVERY_S

    async def run(self) -> None:
        """Manage the keys until cancelled. Raises ApiError or StoreError when a report cannot be delivered."""
        while True:
            await self.reconcile()
            await asyncio.sleep(CHECK_PERIOD_S)

    async def reconcile(self) -> None:
        """Read the key file, carry out a requested rotation, and report any change."""
        members = [member.name for member in self._raft.status().members]
        reports = await reports_in(self._store, members)
        last_report = reports.pop(self._name, Report())
        problem = ""
        try:
            keys = self._read()
        except CertificateError as error:
            keys, problem = self._keys, str(error)
        if [key.id for key in keys] != [key.id for key in self._keys]:
            self._keys, self._scanned = keys, -SCAN_EVERY_S
        seals_with = ""
        if keys:
            order = in_use(keys, list(reports.values()))
            seals_with = order[0].id
            if seals_with != self._report.seals_with:
                self._scanned = -SCAN_EVERY_S
            self._store.rekey(order)
        rewritten = max(last_report.rewritten, self._report.rewritten)
        self._report = Report(tuple(key.id for key in keys), seals_with, self._report.on_disk, rewritten, problem)
        await self._rewrite_if_requested()
        if self._clock.monotonic() - self._scanned >= SCAN_EVERY_S:
            await self._scan()
        if self._report != last_report:
            await self._send_report(pb.ReportEncryptionRequest(member=message_of(self._name, self._report)))

    async def _rewrite_if_requested(self) -> None:
        """Rewrite the data on disk if that was requested since the last time."""
        rotation = await self._store.get(ROTATION_KEY)
        report = self._report
        if rotation is None or rotation.mod_revision <= report.rewritten or report.keys[:1] != (report.seals_with,):
            return
        try:
            for _ in range(PURGE_ATTEMPTS):
                await self._raft.purge()
                await self._scan()
                if set(self._report.on_disk) <= {report.seals_with}:
                    self._report = msgspec.structs.replace(self._report, rewritten=rotation.mod_revision)
                    log.info("member %s has re-encrypted its data with key %s", self._name, report.seals_with)
                    return
            # A snapshot of this same state was just written with the old key. Reporting that is a write, which advances
            # the state.
            old = ", ".join(set(self._report.on_disk) - {report.seals_with})
            problem = f"some data on disk is still encrypted with {old}: retrying"
        except (RaftError, StoreError, OSError) as error:
            problem = str(error)
        self._report = msgspec.structs.replace(self._report, problem=problem)

    async def _scan(self) -> None:
        self._scanned = self._clock.monotonic()
        on_disk = await self._search(self._report.keys)
        # After a slow search, postpone the next search to stay within SCAN_SHARE.
        self._scanned += max((self._clock.monotonic() - self._scanned) / SCAN_SHARE - SCAN_EVERY_S, 0.0)
        self._report = msgspec.structs.replace(self._report, on_disk=tuple(sorted(on_disk)))


class EncryptionHandlers:
    """The service `Encryption`, as `(request, caller) -> response`. It runs on the leader."""

    def __init__(self, context: ApiContext, raft: Raft) -> None:
        self._context = context
        self._raft = raft

    async def status(self, _request: pb.EncryptionStatusRequest, _caller: Caller) -> pb.EncryptionStatusResponse:
        """Return each member's keys and the progress of the rotation."""
        return await self._status()

    async def rotate(self, _request: pb.RotateEncryptionRequest, caller: Caller) -> pb.EncryptionStatusResponse:
        """Make every member re-encrypt its data on disk.

        Raises ApiError unless all members have the same first key.
        """
        self._context.leadership.require_self()
        status = await self._status()
        active_keys = {tuple(member.keys[:1]) for member in status.members}
        if len(active_keys) != 1 or active_keys == {()}:
            summary = ", ".join(
                f"{member.name}: {member.keys[0] if member.keys else 'none'}" for member in status.members
            )
            raise bad_request(
                f"the members have different active encryption keys ({summary}): copy encryption-keys.json to every "
                "member's --pki-dir and wait a few seconds"
            )
        with as_api_errors():
            value = msgspec.json.encode({"key": next(iter(active_keys))[0]})
            await self._context.store.commit([Txn((Put(ROTATION_KEY, value),), Cause(0, f"user:{caller.user}"))])
        return await self._status()

    async def report(self, request: pb.ReportEncryptionRequest, caller: Caller) -> pb.ReportEncryptionResponse:
        """Record a member's state; only that member may report it."""
        member = request.member
        if not caller.is_member or caller.user != MEMBER_PREFIX + member.name:
            access = Access("update", "cluster", "encryption", name=member.name)
            raise ApiError("Forbidden", f'User "{caller.user}" {access}: only members can report their state')
        self._context.leadership.require_self()
        report = Report(tuple(member.keys), member.seals_with, tuple(member.on_disk), member.rewritten, member.problem)
        put = Put(REPORTS_PREFIX + member.name, msgspec.json.encode(report))
        with as_api_errors():
            await self._context.store.commit([Txn((put,), Cause(0, caller.user))])
        return pb.ReportEncryptionResponse()

    async def _status(self) -> pb.EncryptionStatusResponse:
        members = sorted(member.name for member in self._raft.status().members)
        reports = await reports_in(self._context.store, members)
        rotation = await self._context.store.get(ROTATION_KEY)
        requested = rotation.mod_revision if rotation is not None else 0
        all_reported = len(reports) == len(members)
        return pb.EncryptionStatusResponse(
            members=[message_of(name, reports.get(name, Report())) for name in members],
            requested=requested,
            done=all_reported and all(report.rewritten >= requested for report in reports.values()),
            droppable=droppable(list(reports.values())) if all_reported else [],
        )


def message_of(name: str, report: Report) -> pb.MemberEncryption:
    """A report as a protobuf message."""
    return pb.MemberEncryption(name=name, **msgspec.structs.asdict(report))
