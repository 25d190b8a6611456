"""The node's identity over time: it joins once, and then renews its certificate, even after that has expired.

A valid certificate is renewed with a new key, over the session, at half of its lifetime and at each step of a CA
rotation. An expired certificate cannot open a session, so the node requests a new one for its existing key at the
bootstrap port. If the cluster refuses, the node joins again with its token. The same applies to a certificate that is not
valid yet, because a member issued it while its clock was ahead.

Deleting the Node revokes its certificate. A running agent does not rejoin, because that would undo the deletion. An
agent that starts with a revoked certificate joins again with its token.
"""

from __future__ import annotations

import asyncio
import logging
import math
import ssl
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

import grpc.aio

from steersman._wallclock import Alarm
from steersman.clock import Clock, Entropy, rfc3339
from steersman.transport import PATIENT_OPTIONS
from steersman_node.controlplane import credentials
from steersman_node.controlplane.credentials import Identity, IdentityFile, JoinError
from steersman_node.controlplane.homecluster import HomeCluster
from steersman_node.controlplane.session import ControlPlane
from steersman_node.host.isolation import in_thread
from steersman_node.metrics import NodeMetrics
from steersman_node.runtime.images.clusterimages import client_tls

log = logging.getLogger("node")

JOIN_RETRY_S: Final = 0.3  # the delay between rounds of join attempts; a starting cluster is ready within a second
MAX_JOIN_RETRY_S: Final = 5.0
# A refusal is final only after this long, because a new cluster registers its first token shortly after it starts.
JOIN_DEADLINE_S: Final = 5.0
# How long an agent with an expired certificate waits for a member before it runs the pods that it remembers.
START_DEADLINE_S: Final = 30.0
CHECK_PERIOD_S: Final = 10.0  # also the delay before a failed renewal is retried
FIRST_CHECK_PERIOD_S: Final = 1.0  # used until the first session, so that a deleted node rejoins quickly
REJOIN: Final = "put a token from `steer token create` into --token-file, and restart the agent"


class JoinSettings(NamedTuple):
    """The command-line settings for joining a cluster."""

    name: str
    servers: Sequence[str]
    token: str
    ca_hash: str


class Enrolment:
    """Holds the identity that every new channel uses."""

    def __init__(
        self, files: IdentityFile, clock: Clock, entropy: Entropy, patience_s: float = JOIN_DEADLINE_S
    ) -> None:
        self._files = files
        self._patience_s = patience_s
        self._clock = clock
        self._entropy = entropy
        self._settings = JoinSettings("", (), "", "")
        self.identity: Identity | None = None
        self._file_lock = asyncio.Lock()  # held from the start of a write until `identity` matches the file
        self._members: tuple[str, ...] = ()  # the latest addresses from the leader
        self._saving_members: asyncio.Task[None] | None = None
        self._may_rejoin = True  # a revoked node rejoins at most once per process

    async def enrol(self, name: str, servers: Sequence[str], token: str, ca_hash: str) -> Identity:
        """Return the stored identity, renewed if it has expired. Without a stored identity, join with the token.

        A new node waits for the control plane indefinitely. A node with an expired certificate stops waiting after
        `START_DEADLINE_S`, and `keep` renews the certificate later.

        Raises:
            JoinError: the token, the CA or the node's name was refused.
        """
        self._settings = JoinSettings(name, servers, token, ca_hash)
        stored = self._files.load()
        if stored is None:
            await self._obtain("it has no certificate yet")
        elif not credentials.is_of_cluster(stored, ca_hash):
            await self._obtain("its certificate belongs to a different cluster")
        else:
            self.identity = stored
            if credentials.life(stored.certificate)[1] <= self._clock.now():
                await self._obtain("", give_up_s=START_DEADLINE_S)
        assert self.identity is not None
        return self.identity

    async def _obtain(self, why_join: str, give_up_s: float = math.inf) -> None:
        """Join with the token if `why_join` is set, and otherwise renew the expired certificate. Raises JoinError."""
        name, servers, token, ca_hash = self._settings
        servers = list(dict.fromkeys((*(self.identity.members if self.identity else ()), *servers)))
        pause, first_refusal, began = JOIN_RETRY_S, math.inf, self._clock.monotonic()
        while True:
            for server in servers:
                if why_join and not (token and ca_hash):
                    raise JoinError(
                        f"the node cannot join: {why_join}. Set both --token-file (or --token) and --ca-hash; "
                        "`steer token create` prints their values",
                        final=True,
                    )
                try:
                    if why_join:
                        await self._join(server)
                        log.info("joined as %s through %s", name, server)
                    else:
                        assert self.identity is not None
                        await self._use(await credentials.renew_expired(self.identity, server, name))
                        log.info("the node's expired certificate was renewed through %s", server)
                except JoinError as error:
                    log.warning("cannot get a certificate from %s, will retry: %s", server, error)
                    if error.final and not why_join:
                        why_join = f"its expired certificate could not be renewed ({error})"
                    elif error.final:
                        first_refusal = min(first_refusal, self._clock.monotonic())
                        if self._clock.monotonic() - first_refusal < self._patience_s:
                            continue
                        if self.identity is None:
                            raise
                        raise JoinError(f"{why_join}, and {error}. To join again, {REJOIN}", final=True) from error
                else:
                    return
            if not why_join and self._clock.monotonic() - began >= give_up_s:
                return
            await asyncio.sleep(pause * (0.5 + self._entropy.jitter() / 2))
            pause = min(pause * 1.5, MAX_JOIN_RETRY_S)

    async def _join(self, server: str) -> None:
        """Join with the token. If --ca-hash names a CA that has been rotated, use the current CA's hash instead."""
        name, _, token, ca_hash = self._settings
        former = self.identity.former_cas if self.identity else ()
        if self.identity is not None and ca_hash.removeprefix("sha256:").lower() in former:
            ca_hash = credentials.known_hashes(self.identity)[0]
        joined = await credentials.join(server, node_name=name, token=token, ca_hash=ca_hash)
        stored = await in_thread(self._files.load)
        if stored is not None and not credentials.is_of_cluster(stored, ca_hash):
            # Do this before saving the new identity, or a crash in between would skip it.
            await in_thread(lambda: HomeCluster(self._files.data_dir).forget())
        await self._use(replace(joined, former_cas=former))

    async def _use(self, identity: Identity) -> None:
        """Save an identity and use it from now on. Raises OSError."""
        async with self._file_lock:
            await in_thread(self._files.save, identity)
            self.identity = identity

    def save_members(self, members: Sequence[str]) -> None:
        """Save the members' current addresses for the agent's next start, in the background."""
        self._members = tuple(members)
        if self._saving_members is None or self._saving_members.done():
            self._saving_members = asyncio.create_task(self._save_members(), name="member addresses")

    async def _save_members(self) -> None:
        async with self._file_lock:
            assert self.identity is not None
            while self._members != self.identity.members:
                identity = replace(self.identity, members=self._members)
                try:
                    await in_thread(self._files.save, identity)
                except OSError as error:
                    log.warning("cannot save the control plane's addresses, will retry: %s", error)
                    return
                self.identity = identity

    def connect(self, address: str) -> grpc.aio.Channel:
        """A channel to a member with the current certificate."""
        assert self.identity is not None
        return credentials.member_channel(address, self.identity.channel_credentials(), options=PATIENT_OPTIONS)

    def cluster_ca(self) -> bytes:
        """The CA certificates that the node trusts now, PEM."""
        assert self.identity is not None
        return self.identity.ca

    def tls(self) -> ssl.SSLContext:
        """Return a TLS context with the current certificate, for a member's HTTPS port."""
        assert self.identity is not None
        return client_tls(self.identity.ca, self.identity.certificate, self.identity.key)

    async def keep(self, control: ControlPlane, metrics: NodeMetrics) -> None:
        """Renew the certificate whenever that is due, until cancelled."""
        alarm = Alarm(control.cluster_clock)
        while True:
            assert self.identity is not None
            metrics.certificate_ends.set(credentials.life(self.identity.certificate)[1].timestamp())
            try:
                await self.renew_if_due(control)
            except (JoinError, OSError) as error:
                retry = "" if control.revoked else ", will retry"
                log.warning("cannot renew the node's certificate%s: %s", retry, error)
            is_valid = credentials.life(self.identity.certificate).includes(self._clock.now())
            await alarm.wait(FIRST_CHECK_PERIOD_S if is_valid and not control.had_session else CHECK_PERIOD_S)

    async def renew_if_due(self, control: ControlPlane) -> None:
        """Renew the node's certificate if it is due. Raises JoinError, or OSError if the new key cannot be saved."""
        assert self.identity is not None
        certificate, now = self.identity.certificate, control.cluster_clock.now()
        life = credentials.life(certificate)
        if control.connected and control.channel is not None:
            is_ca_rotated = control.ca_pem not in (b"", self.identity.ca)
            if not life.needs_renewal(now) and not is_ca_rotated:
                return
            channel = control.channel
            if not self.identity.next_key:
                next_key, _ = await in_thread(credentials.new_key, self._settings.name)
                await self._use(replace(self.identity, next_key=next_key))
            await self._use(await credentials.renew(self.identity, channel, self._settings.name))
            log.info("the node's certificate was renewed")
        elif control.revoked:
            if self._may_rejoin and not control.had_session:
                self._may_rejoin = False
                await self._obtain("its certificate was revoked")
        elif not life.includes(now) or not life.includes(self._clock.now()):  # either clock may be the right one
            log.warning(
                "the node's certificate is valid from %s to %s, and the time here is %s: if it cannot be renewed, "
                "correct the clock of this host or of the members",
                *map(rfc3339, (*life, self._clock.now())),
            )
            await self._obtain("", give_up_s=0.0)
        if self.identity.certificate != certificate:
            control.credentials_changed()
