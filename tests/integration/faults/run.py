"""A fault run: real members, real faults, writers and watchers throughout, and in the end the histories are checked.

One fault at a time is begun, lasts a few seconds, and is healed; some overlap with the next. Which, where and when
follows from the seed; what the members make of it does not, so a seed that failed may pass the next time: the history
is kept for a look.

Checked: every answer is explained by some order of the calls on its key (linearizable); every acknowledged write was
sent to every watcher, in order, once, and all received the same; what every member shows in the end is what the
watchers know; no member ended by itself; after healing, everyone serves again within `PATIENCE_S`. And what lasts by
the clock lasts, whatever became of a member's clock:
a join token and a service account's token that were made earlier still count, and the past of that moment can be read.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import signal
import ssl
import time
from collections import Counter
from pathlib import Path
from typing import Any

import aiohttp

from steersman import AsyncClient, snapshots
from steersman.errors import ApiError
from steersman.transport import GrpcTransport, credentials
from steersman.v1 import cluster_pb2 as pb
from tests.integration.faults.clients import KEYS, BrokenPromiseError, Change, Watcher, Writer
from tests.integration.faults.hosts import CLIENT, Host, Site
from tests.sim.linearizability import History
from tests.support.patience import PATIENCE_S

WRITERS, WATCHERS = 4, 3
LEAST_FAULTS = 8  # however long they take on a slow machine
LEAST_WRITES = 50  # more than these are acknowledged meanwhile
CHECK_S = 30.0  # for calls that must succeed once everything is healed
LONGEST_FAULT_S = 4.0
# Tokens last for an hour, and the history is also limited by size, so a long run checks and renews them this often.
RENEW_S = 120.0
# Past what tokens and history live; certificates, too, for some.
CLOCK_JUMPS_S = (3 * 3600.0, -3 * 3600.0, 30 * 86_400.0, -120.0)


class Run:
    """One run, inside the clients' namespace."""

    def __init__(self, site: Site, seconds: float, seed: int) -> None:
        self.site = site
        self.seconds = seconds
        self.dice = random.Random(seed)
        self.history = History()
        self.faults: Counter[str] = Counter()
        self.story: dict[int, Change] = {}
        self.join_token, self.account_token, self.past_revision = "", "", 0
        self.lost: tuple[Host, Host] | None = None  # a replacement under way: the new and the old
        self._begun = time.monotonic()
        self._clients: list[AsyncClient] = []

    def now(self) -> float:
        return time.monotonic() - self._begun

    def client(self, *hosts: Host) -> AsyncClient:
        folder = self.site.folder
        trust = credentials(folder / "ca" / "ca.crt", folder / "admin.crt", folder / "admin.key")
        found = list(hosts) or self.dice.sample(self.site.hosts, len(self.site.hosts))
        client = AsyncClient(GrpcTransport([host.grpc for host in found], trust))
        self._clients.append(client)
        return client

    async def run(self) -> dict[str, Any]:
        """Run, and answer what happened. Raises BrokenPromiseError."""
        for host in self.site.active:
            host.start()
        await self.well()
        self._begun = time.monotonic()
        await self.keep()
        writers = [
            Writer(f"w{n}", self.client(), self.history, self.now, random.Random(self.dice.random()))
            for n in range(WRITERS)
        ]
        watchers = [Watcher(f"v{n}", self.client(), self.story) for n in range(WATCHERS)]
        tasks = [asyncio.ensure_future(one.run()) for one in (*writers, *watchers)]
        try:
            faults = asyncio.ensure_future(self.faulty(writers))
            await asyncio.wait((faults, *tasks), return_when=asyncio.FIRST_COMPLETED)
            if not faults.done():
                faults.cancel()
                await next(task for task in tasks if task.done())
            await faults
            await self.well()
            for writer in writers:
                writer.stopping = True
            await asyncio.gather(*tasks[:WRITERS])
            await self.final_reads()
            await self.kept()
            await self.caught_up(watchers)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        self.check(writers, watchers)
        outcomes: Counter[str] = Counter()
        for writer in writers:
            outcomes.update(writer.outcomes)
        return {
            "calls": len(self.history.calls),
            "outcomes": dict(outcomes),
            "acknowledged": sum(len(writer.acknowledged) for writer in writers),
            "events": sum(len(watcher.seen) for watcher in watchers),
            "resumed": sum(watcher.resumed for watcher in watchers),
            "relisted": sum(watcher.relisted for watcher in watchers),
            "faults": dict(self.faults),
        }

    async def close(self) -> None:
        for client in self._clients:
            await client.close()
        for host in self.site.hosts:
            host.signal(signal.SIGKILL)

    # --- faults

    async def faulty(self, writers: list[Writer]) -> None:
        faults = [self.kill, self.kill, self.pause, self.isolate, self.cut, self.cut_one_way, self.fill]
        if self.site.hosts[0].shim.exists():
            faults += [self.disk_fails, self.disk_slow, self.clock_jumps]
        kinds = [*faults, self.hand_over, self.save, self.replace]
        deck: list[Any] = []
        renewed_at = self.now()
        while (
            self.now() < self.seconds
            or sum(self.faults.values()) < LEAST_FAULTS
            or sum(len(writer.acknowledged) for writer in writers) <= LEAST_WRITES
        ):
            if self.now() - renewed_at > RENEW_S:
                await self.well()
                await self.kept()
                await self.keep()
                renewed_at = self.now()
            if not deck:
                deck = self.dice.sample(kinds, len(kinds))
                if self.dice.random() < 0.5:
                    deck.insert(self.dice.randrange(len(deck)), self.kill_all)
            fault = deck.pop()
            self.faults[fault.__name__] += 1
            host = await self.leader() if self.dice.random() < 0.6 else self.dice.choice(self.site.active)
            print(f"{self.now():7.2f} s  {fault.__name__} {host.name}", flush=True)
            await fault(host)
            self.alive()
            if self.lost:
                await self.well()  # who belongs to the cluster has to be found out first
            if self.dice.random() < 0.75:  # else the next fault comes on top
                for one in self.site.hosts:
                    one.heal()
                await asyncio.sleep(self.dice.uniform(0.5, 2.5))

    async def leader(self) -> Host:
        """Whoever some member takes for the leader; any host when nobody says."""
        client = self.client()
        try:
            name = (await client.cluster_status(timeout=1.0)).leader
        except ApiError:
            name = ""
        finally:
            self._clients.remove(client)
            await client.close()
        return next((host for host in self.site.active if host.name == name), self.site.active[0])

    async def last(self) -> None:
        await asyncio.sleep(self.dice.uniform(0.3, LONGEST_FAULT_S))

    async def kill(self, host: Host) -> None:
        host.signal(signal.SIGKILL)
        await asyncio.sleep(self.dice.uniform(0.0, 2.0))
        if host.process is None:
            host.start()
        await asyncio.sleep(self.dice.uniform(0.0, 2.0))

    async def kill_all(self, _: Host) -> None:
        for host in self.site.active:
            host.signal(signal.SIGKILL)
        for host in self.site.active:
            host.start()
        await self.last()

    async def pause(self, host: Host) -> None:
        host.signal(signal.SIGSTOP)
        await self.last()
        host.signal(signal.SIGCONT)

    async def isolate(self, host: Host) -> None:
        """Its clients still reach it."""
        for other in self.site.hosts:
            if other is not host:
                host.cut(10 + other.number)
                other.cut(10 + host.number)
        await self.last()

    async def cut(self, host: Host) -> None:
        other = self.dice.choice([one for one in self.site.active if one is not host])
        host.cut(10 + other.number)
        other.cut(10 + host.number)
        await self.last()

    async def cut_one_way(self, host: Host) -> None:
        """It hears nobody of some, who all hear it; now and then not even the clients."""
        others = [10 + one.number for one in self.site.hosts if one is not host]
        host.cut(*self.dice.choice((others, others[:1], [CLIENT])))
        await self.last()

    async def fill(self, host: Host) -> None:
        host.fill()
        await self.last()
        host.free()

    async def disk_fails(self, host: Host) -> None:
        host.spoil("fail")
        await self.last()
        host.free()

    async def disk_slow(self, host: Host) -> None:
        host.spoil("slow")
        await self.last()

    async def clock_jumps(self, host: Host) -> None:
        if not await self.jump(host, self.dice.choice(CLOCK_JUMPS_S)):
            self.faults["clock_jumps"] -= 1  # it did not happen
            return
        await self.tokens_count(host)
        await self.last()
        if self.dice.random() < 0.5:  # from one wrong time to another
            await self.jump(host, self.dice.choice(CLOCK_JUMPS_S))
            await self.last()
        host.set_clock(0.0)

    async def jump(self, host: Host, ahead_s: float) -> bool:
        """Set a member's clock if it answers, and return whether it did. A starting member would accept the wrong time."""
        process = host.process
        with contextlib.suppress(aiohttp.ClientError, TimeoutError):
            await self.ask(host, "/livez")
            if host.process is process:
                host.set_clock(ahead_s)
                return True
        return False

    async def hand_over(self, host: Host) -> None:
        client = self.client()
        try:
            await client.transfer_leader(host.name, timeout=2.0)
        except ApiError:
            pass
        finally:
            self._clients.remove(client)
            await client.close()

    async def replace(self, host: Host) -> None:
        """Not a fault either, but what faults come on top of: another member takes this one's place."""
        (spare,) = (one for one in self.site.hosts if one not in self.site.active)
        client = self.client(*self.site.active)
        self.lost = (spare, host)
        try:
            async with asyncio.timeout(15.0):
                await client.add_member(spare.name, spare.raft, timeout=5.0)
                spare.how = ("--join", ",".join(one.grpc for one in self.site.active))
                spare.start()
                await self.until_voting(client, spare)
                if self.dice.random() < 0.3:
                    self.dice.choice(self.site.active).signal(signal.SIGKILL)
                await self.until_removed(client, host)
        except (ApiError, TimeoutError):
            return  # half done: `settle` does the rest
        finally:
            self._clients.remove(client)
            await client.close()
        self.lost = None

    async def until_voting(self, client: AsyncClient, host: Host) -> None:
        while True:
            try:
                await client.promote_member(host.name, timeout=5.0)
                return
            except ApiError as error:
                if error.reason not in ("BadRequest", "ServiceUnavailable", "Timeout"):
                    raise
            await asyncio.sleep(0.1)

    async def until_removed(self, client: AsyncClient, host: Host) -> None:
        while True:
            try:
                await client.remove_member(host.name, timeout=5.0)
                break
            except ApiError as error:
                if error.reason == "NotFound":
                    break
                if error.reason not in ("BadRequest", "ServiceUnavailable", "Timeout"):
                    raise
            await asyncio.sleep(0.1)
        host.empty()

    async def settle(self, begun: float) -> None:
        """Finish a replacement that was left half done: the new one votes, the old one is gone."""
        if self.lost is None:
            return
        spare, host = self.lost
        client = self.client(*self.site.active)
        try:
            async with asyncio.timeout(PATIENCE_S - (time.monotonic() - begun)):
                while True:
                    try:
                        await client.add_member(spare.name, spare.raft, timeout=5.0)
                        break
                    except ApiError as error:
                        if error.reason not in ("ServiceUnavailable", "Timeout"):
                            raise
                    await asyncio.sleep(0.1)
                if spare.how is None:
                    spare.how = ("--join", ",".join(one.grpc for one in self.site.active))
                    spare.start()
                await self.until_voting(client, spare)
                await self.until_removed(client, host)
        except (ApiError, TimeoutError) as error:
            raise BrokenPromiseError(
                f"{spare.name} cannot take the place of {host.name} after healing: {error!r}"
            ) from None
        finally:
            self._clients.remove(client)
            await client.close()
        self.lost = None

    async def save(self, host: Host) -> None:
        """Not a fault: a snapshot in the middle of them, whole or not at all."""
        client, file = self.client(host), self.site.folder / f"{len(self.history.calls)}.snapshot"
        try:
            async with asyncio.timeout(LONGEST_FAULT_S):
                await snapshots.save(client.snapshot_parts(), file)
            snapshots.verify(file)
            file.unlink()
        except (ApiError, TimeoutError):
            pass
        finally:
            self._clients.remove(client)
            await client.close()

    # --- checks

    def alive(self) -> None:
        """Nobody ends by itself, but for a member that cannot even read its log at the start: its supervisor tries again."""
        for host in self.site.hosts:
            if host.process is not None and host.process.poll() is not None:
                if host.process.returncode == 1 and host.disk_failed:
                    host.start()
                    continue
                raise BrokenPromiseError(f"{host.name} ended by itself with {host.process.returncode}; see {host.log}")

    async def well(self) -> None:
        """Heal everything and wait until every member serves linearizable reads and takes writes."""
        for host in self.site.hosts:
            host.heal()
        begun = time.monotonic()
        await self.settle(begun)
        for host in self.site.active:
            client = self.client(host)
            while True:
                self.alive()
                try:
                    await client.get("namespaces", "default", "", timeout=1.0)
                    await client.apply(
                        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"well-{host.number}"}}
                    )
                    break
                except ApiError as error:
                    if time.monotonic() - begun > PATIENCE_S:
                        raise BrokenPromiseError(
                            f"{host.name} does not serve {PATIENCE_S:g} s after healing: {error}"
                        ) from None
                await asyncio.sleep(0.1)

    async def keep(self) -> None:
        """Make what is to be there at the next check, by the clock as by everything else."""
        client = self.client()
        self.join_token = (await client.create_join_token(ttl_seconds=3600)).token
        await client.apply({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "kept"}})
        self.account_token = ""
        async with asyncio.timeout(PATIENCE_S):
            while not self.account_token:
                with contextlib.suppress(aiohttp.ClientError, TimeoutError):
                    self.account_token = await self.fresh_token(self.site.active[0])
        made = await client.apply(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kept"}, "data": {"v": "first"}}
        )
        assert made[0].object is not None
        self.past_revision = made[0].object.revision
        await client.apply(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kept"}, "data": {"v": "second"}}
        )

    async def tokens_count(self, host: Host) -> None:
        """Neither the token from `keep` nor one made now is refused; that nobody can ask just now is no matter."""
        with contextlib.suppress(aiohttp.ClientError, TimeoutError):
            fresh = await self.fresh_token(host)
            for where in self.site.active:
                for token in filter(None, (self.account_token, fresh)):
                    status, words = await self.ask(where, "/api/v1/namespaces/default/pods", bearer=token)
                    if status == 401:
                        raise BrokenPromiseError(f"{where.name} refuses a token that is good for an hour: {words}")

    async def fresh_token(self, host: Host) -> str:
        """A token of the service account `kept`, made at a member; empty when it cannot just now."""
        path = "/api/v1/namespaces/default/serviceaccounts/kept/token"
        status, answer = await self.ask(host, path, {"spec": {"expirationSeconds": 3600}})
        return str(json.loads(answer)["status"]["token"]) if status == 201 else ""

    async def ask(self, host: Host, path: str, body: Any = None, bearer: str = "") -> tuple[int, str]:
        """One request over REST, as the administrator or with a token."""
        folder = self.site.folder
        context = ssl.create_default_context(cafile=str(folder / "ca" / "ca.crt"))
        if not bearer:
            context.load_cert_chain(folder / "admin.crt", folder / "admin.key")
        headers = {"Authorization": f"Bearer {bearer}"} if bearer else {}
        timeout = aiohttp.ClientTimeout(total=3.0)
        async with (
            aiohttp.ClientSession(timeout=timeout) as session,
            session.request(
                "POST" if body else "GET", f"https://{host.address}:6443{path}", json=body, headers=headers, ssl=context
            ) as answer,
        ):
            return answer.status, await answer.text()

    async def kept(self) -> None:
        """It is still there, on every member."""
        for host in self.site.active:
            await self.tokens_count(host)
            client = self.client(host)
            tokens = await client.transport.unary(
                "Cluster", "ListJoinTokens", pb.ListJoinTokensRequest(), timeout=CHECK_S
            )
            if self.join_token.partition(".")[0] not in {token.token.partition(".")[0] for token in tokens.tokens}:
                raise BrokenPromiseError(f"{host.name} has forgotten a join token that is good for an hour")
            past = await client.get("configmaps", "kept", "default", at=str(self.past_revision))
            if past["data"] != {"v": "first"}:
                raise BrokenPromiseError(f"{host.name} shows {past} of revision {self.past_revision}")

    async def final_reads(self) -> None:
        """Every key on every member, for the history."""
        keys = {call.key for call in self.history.calls}
        for host in self.site.active:
            reader = Writer(f"final-{host.name}", self.client(host), self.history, self.now, self.dice)
            for key in sorted(keys, key=lambda key: (len(key), key))[-KEYS * 3 :]:
                await reader.read(key)

    async def caught_up(self, watchers: list[Watcher]) -> None:
        """Wait until every watcher knows what there is; a write that its client gave up may still come after any look."""
        client = self.client()
        begun = time.monotonic()
        while True:
            found = await client.list("configmaps", "default")
            truth = {
                item["metadata"]["name"]: item["data"]["value"]
                for item in found
                if item["metadata"]["name"].startswith("k") and "value" in item.get("data", {})
            }
            behind = [w for w in watchers if {name: value for name, value in w.shown.items() if value} != truth]
            if not behind:
                return
            if time.monotonic() - begun > PATIENCE_S:
                raise BrokenPromiseError(
                    f"{behind[0].name} knows {behind[0].shown} at {behind[0].revision}; there is {truth} at {found.revision}"
                )
            await asyncio.sleep(0.1)

    def check(self, writers: list[Writer], watchers: list[Watcher]) -> None:
        for watcher in watchers:
            if missed := watcher.missed():
                raise BrokenPromiseError(f"{watcher.name} did not receive {missed[:5]}, which others did")
        for writer in writers:
            for revision, (name, value) in writer.acknowledged.items():
                known = self.story.get(revision)
                if known is not None and known[:2] != (name, value):
                    raise BrokenPromiseError(
                        f"{writer.name} was acknowledged {value} at {revision}, where watchers received {known}"
                    )
                if known is None and any(watcher.began_at < revision <= watcher.revision for watcher in watchers):
                    raise BrokenPromiseError(f"{value} was acknowledged at {revision}, and no watcher received it")
        if problem := self.history.check():
            raise BrokenPromiseError(problem)


def run_inside(prefix: str, folder: Path, seconds: float, seed: int) -> dict[str, Any]:
    """Run on a site that is built, from the network namespace of its switch. Raises BrokenPromiseError."""

    async def run_and_close() -> dict[str, Any]:
        run = Run(Site(prefix, folder), seconds, seed)
        try:
            return await run.run()
        finally:
            await run.close()

    return asyncio.run(run_and_close())
