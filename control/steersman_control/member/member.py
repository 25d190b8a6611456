"""One member of the control plane: the order in which its parts (`parts.py`) start and stop.

Start: the store loads its data, then the ports open. Leader tasks (node sessions, controllers, scheduler) start when
this member gains leadership, and are cancelled when it loses it. Each task is supervised: a failure is logged, and the
task restarts after a pause without affecting the others.

Stop: health checks fail first, so that load balancers stop sending traffic. Then the writes in flight finish, the leader
tasks end, leadership is transferred, and other calls get a short grace period. `kill -9` loses nothing either, because
every acknowledged write is in the logs of a majority.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any, Final

from steersman.clock import Clock, Entropy
from steersman.v1 import cluster_pb2
from steersman_common.process import memory
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.cluster.encryption import KeyRotation
from steersman_control.config.member import MemberConfig
from steersman_control.member import backups, record, startup
from steersman_control.member.ipv6listener import Ipv6Listener
from steersman_control.member.parts import Parts
from steersman_control.member.servers import Servers
from steersman_control.member.substitutes import Substitutes
from steersman_control.member.supervision import RESTART_PAUSE_S, supervise
from steersman_control.store.embedded import EmbeddedStore
from steersman_control.store.encryption import key_ids_on_disk

log = logging.getLogger("control.member")

ANNOUNCE_EVERY_S: Final = 30.0  # how often a member makes sure that its addresses are known


class Member:
    """A control plane member. Call `start` once, and then `stop` once.

    Its attributes are the parts that a program in the same process needs, such as a test cluster.
    """

    def __init__(
        self,
        config: MemberConfig,
        clock: Clock,
        entropy: Entropy,
        credentials_clock: Clock | None = None,
        *,
        substitutes: Substitutes | None = None,
    ) -> None:
        config.check()
        parts = self.parts = Parts(config, clock, entropy, credentials_clock or clock, substitutes)
        self.config = config
        self.clock = clock
        self.registry = parts.registry
        self.store = parts.store
        self.leadership = parts.leadership
        self.members = parts.members
        self.caller = parts.caller
        self.context = parts.context
        self.handlers = parts.handlers
        self.client = parts.client
        self.agents_client = parts.agents_client
        self.webhooks = parts.webhooks
        self.policies = parts.policies
        self.sessions = parts.sessions
        self.servers: Servers | None = None
        self._tasks: list[asyncio.Task[Any]] = []

    async def start(self, rest_socket: socket.socket | None = None) -> None:
        """Load the store, open the ports and start the background tasks.

        `rest_socket` is already bound to the REST address, so that the system can choose a free port beforehand.

        Raises:
            ListenError: a port cannot be opened.
            LogDamagedError, OSError: the data directory cannot be used.
        """
        config = self.config
        servers = await self._load()
        await servers.start(rest_socket)
        self._start_tasks()
        ipv6 = Ipv6Listener(self.store, servers.rest)
        self._tasks.append(asyncio.create_task(supervise("ipv6 listener", ipv6.follow), name="ipv6 listener"))
        log.info(
            "member %s is listening: gRPC on %s, node joins on %s, REST on %s",
            config.name,
            config.grpc_listen,
            config.bootstrap_address,
            config.rest_listen,
        )

    async def start_without_ports(self) -> Servers:
        """Like `start`, for a caller that opens a port itself when the member is ready."""
        servers = await self._load()
        self._start_tasks()
        return servers

    async def _load(self) -> Servers:
        self.servers = Servers(self.parts)
        await self.store.start()
        await record.write(self.config, self.members)
        return self.servers

    def _start_tasks(self) -> None:
        config = self.config
        parts = self.parts
        for name, part in (
            ("leadership", lambda: self.leadership.follow(self.store.leadership())),
            ("members", self.members.follow),
            ("member record", lambda: record.follow(config, self.members)),
            ("revocations", parts.authentication.revocations.follow),
            ("watch permissions", self.handlers.watching.open.follow),
            ("announcement", self._announce),
            (
                "leader",
                lambda: self.leadership.while_leading(lambda: supervise("leader tasks", parts.leader_tasks.run)),
            ),
            ("follower sessions", self.sessions.follow),
            ("certificate", lambda: parts.certificate.keep(self._certificate_renewed)),
            ("encryption", self._follow_key_file),
            ("custom resources", parts.custom_resources.follow),
            ("flow control", parts.flows.follow),
            ("images", parts.images.keep),
            ("snapshots", parts.scheduled_snapshots.run),
            ("aggregation", parts.aggregation.follow),
            ("remote apis", parts.aggregation.explore),
        ):
            self._tasks.append(asyncio.create_task(supervise(name, part), name=name))

    async def stop(self) -> None:
        """Shut down gracefully."""
        parts = self.parts
        if self.servers is not None:
            await self.servers.drain()  # before the watches end, or their clients would come back here
        await parts.link.writes.finish()
        await cancel_all(*self._tasks)
        self.sessions.bridges.close_all()
        has_peers = len(self.members.announced) > 1
        await asyncio.gather(self.store.stop(), return_exceptions=True)
        if has_peers:
            await parts.link.writes.wait_until_quiet()
        if self.servers is not None:
            await self.servers.stop()
        await parts.link.close()
        await self.webhooks.close()
        self.handlers.simulations.close()
        self.policies.close()
        if parts.auditor is not None:
            parts.auditor.close()
        log.info("member %s stopped", self.config.name)

    async def is_ready(self) -> bool:
        """Return whether all checks of /readyz pass."""
        for check in self.parts.checks.ready.values():
            if await check() is not None:
                return False
        return True

    def controllers_paused(self) -> AbstractAsyncContextManager[None]:
        """Stop the controllers and the scheduler for a block. New ones start afterwards, with empty caches and queues."""
        return self.parts.leader.controllers.paused()

    @property
    def controllers_started(self) -> bool:
        """Whether the controllers and the scheduler have loaded their caches."""
        return self.parts.leader.controllers_started

    async def release_memory(self) -> None:
        """Free what a burst has left in memory. Call this while the member is quiet."""
        if isinstance(self.store, EmbeddedStore):
            await self.store.raft.release_log()
        await memory.collect_cycles()

    # --- tasks of every member ---

    async def _announce(self) -> None:
        """Make sure that this member's addresses are in the store."""
        addresses = self.parts.addresses()
        request = cluster_pb2.AnnounceRequest(
            name=self.config.name, grpc_address=addresses.grpc, rest_address=addresses.rest
        )
        while True:
            changed = self.members.changed
            if self.members.announced.get(self.config.name) != addresses:
                await self.parts.link.call(
                    "Cluster", "Announce", request, self.caller, self.parts.cluster.announce, ANNOUNCE_EVERY_S
                )
            with suppress(TimeoutError):
                async with asyncio.timeout(ANNOUNCE_EVERY_S):
                    await changed.wait()
            await asyncio.sleep(RESTART_PAUSE_S)

    async def _follow_key_file(self) -> None:
        """Watch the encryption key file, and take part in key rotations."""

        async def search(identities: Sequence[str]) -> set[str]:
            if self.parts.etcd is not None:
                return await self.parts.etcd.key_ids(identities)
            return await asyncio.to_thread(key_ids_on_disk, self.config.data_dir, identities, backups.DIRECTORY)

        async def send_report(request: Any) -> Any:
            report = self.parts.encryption.report
            return await self.parts.link.call(
                "Encryption", "ReportEncryption", request, self.caller, report, ANNOUNCE_EVERY_S
            )

        await KeyRotation(
            self.config.name,
            self.store,
            self.store.raft,
            search,
            lambda: startup.encryption_keys(self.parts.pki, self.config),
            send_report,
            self.clock,
        ).run()

    def _certificate_renewed(self) -> None:
        self.parts.link.credentials_changed()
        if self.servers is not None:
            self.servers.rest.reload()
