"""The lock of a Compose project, among commands that are slow, cut off from the cluster, or killed."""

import asyncio
import itertools
import random
from contextlib import suppress
from dataclasses import dataclass, field
from types import SimpleNamespace

import click
import pytest

from steersman import AsyncClient
from steersman.errors import ApiError
from steersman_cli.commands.insight.dashboardactions import Compose
from steersman_cli.compose.releases import _images, lock
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases.lock import LockError
from tests.sim.undo.world import manifest, simulated
from tests.support import depth

MAX_DELAY_S = lock.HANDOVER_S / 3  # of each message: a read's answer and the next write fit into the handover


def now():
    return asyncio.get_running_loop().time()


class Network:
    """Delays a command's requests and answers, and drops them while it is cut."""

    def __init__(self, transport, chance):
        self._transport = transport
        self._chance = chance
        self.is_cut = False

    async def unary(self, *arguments, **options):
        await self._travel()
        answer = await self._transport.unary(*arguments, **options)
        await self._travel()
        return answer

    async def _travel(self):
        await asyncio.sleep(self._chance.uniform(0, MAX_DELAY_S) if self._chance else 0)
        if self.is_cut:
            await asyncio.sleep(lock.REQUEST_TIMEOUT_S)
            raise ApiError("Timeout", "no answer")


@dataclass
class Command:
    """Holds the lock, and writes ConfigMaps that are named after its user."""

    world: object
    user: str
    force: bool = False
    chance: random.Random | None = None
    said: list[str] = field(default_factory=list)

    def __post_init__(self):
        self.network = Network(self.world.client(self.user).transport, self.chance)
        self.holds = asyncio.Event()

    async def run(self, pauses=(0,)):
        client = AsyncClient(self.network)
        name = "stop" if self.force else "up"
        holding = lock.held(client, "p", "p", name, self.said.append, force=self.force, create_namespace=not self.force)
        async with holding as held, held.guard(client) as guarded:
            self.holds.set()
            for number, pause in enumerate(pauses):
                await asyncio.sleep(pause)
                await guarded.create(manifest("ConfigMap", f"p/{self.user}-{number}", metadata={"labels": {"a": "b"}}))

    async def start(self, pauses):
        task = asyncio.create_task(self.run(pauses))
        await asyncio.wait_for(self.holds.wait(), lock.DURATION_S)
        return task


async def writers(world):
    """The users in the order in which the cluster has stored their writes, without repetitions."""
    written = [each["metadata"] for each in await world.client().list("configmaps", "p", labels="a=b")]
    written.sort(key=lambda metadata: int(metadata["resourceVersion"]))
    return [user for user, _ in itertools.groupby(metadata["name"].partition("-")[0] for metadata in written)]


@simulated
async def test_a_second_command_waits_and_names_the_holder(world):
    first = await Command(world, "alice").start([0, 3 * lock.DURATION_S])
    second = Command(world, "bob")
    await asyncio.gather(first, second.run())
    assert await writers(world) == ["alice", "bob"]
    (message,) = second.said
    assert message.startswith("Waiting for `compose up` of alice on ")
    assert not (await world.client().list("leases", "p")).items


@simulated
async def test_a_holder_that_cannot_renew_stops_before_a_waiter_takes_over(world):
    first = Command(world, "alice")
    task = await first.start([1000])
    first.network.is_cut = True
    second = Command(world, "bob")
    waiting = asyncio.create_task(second.run())
    with pytest.raises(LockError, match="could not be renewed for 20 s"):
        await task
    assert not second.holds.is_set()
    await waiting
    assert second.said[-1].startswith("Taking over: `compose up` of alice")


@simulated
async def test_a_waiter_ignores_the_clock_of_the_holder(world):
    await world.apply(manifest("Namespace", "p"))
    spec = {"holderIdentity": "other", "leaseDurationSeconds": 30, "renewTime": "2001-01-01T00:00:00.000000Z"}
    await world.apply(manifest("coordination.k8s.io/v1/Lease", "p/compose-lock.p", spec=spec))
    started = now()
    await Command(world, "bob").run()
    assert now() - started >= lock.DURATION_S


@pytest.mark.parametrize("pauses", [[1000], [0.1] * 1000], ids=["waiting", "writing"])
@simulated
async def test_stop_takes_the_lock_at_once_and_the_holder_fails(world, pauses):
    first = await Command(world, "alice").start([0, *pauses])
    started = now()
    await Command(world, "bob", force=True).run([0, lock.RENEW_S])
    with pytest.raises(LockError, match=r"because `compose stop` of bob on .* has taken its lock"):
        await first
    assert now() - started < lock.VALID_S
    assert await writers(world) == ["alice", "bob"]


@simulated
async def test_stop_creates_no_namespace(world):
    await Command(world, "alice", force=True).run([])
    assert "p" not in [each["metadata"]["name"] for each in await world.client().list("namespaces")]


@simulated
async def test_down_deletes_the_namespace_with_its_own_lock_and_succeeds(world, monkeypatch):
    monkeypatch.setattr(_images, "names", lambda _cluster: [])
    await Command(world, "alice").run([])
    async with (
        lock.held(world.client(), "p", "p", "down", print, force=True) as held,
        held.guard(world.client()) as client,
    ):
        remover = Remover(client, "p", "p", print, cluster=object())
        await remover.down([], None, volumes=False, whole=True, grace=None)
        await asyncio.sleep(lock.DURATION_S)
    assert "p" not in [each["metadata"]["name"] for each in await world.client().list("namespaces")]


@simulated
async def test_a_user_who_may_not_take_the_lock_is_told_which_role_may(world):
    rule = {"apiGroups": ["authentication.k8s.io"], "resources": ["selfsubjectreviews"], "verbs": ["create"]}
    binding = "{roleRef: {kind: ClusterRole, name: basic}, subjects: [{kind: User, name: tenant}]}"
    await world.apply(
        manifest("rbac.authorization.k8s.io/v1/ClusterRole", "basic", rules=[rule]),
        manifest("rbac.authorization.k8s.io/v1/ClusterRoleBinding", "basic", binding),
    )
    with pytest.raises(LockError, match="Ask for the role `edit` in namespace p"):
        await Command(world, "tenant").run()


@simulated
async def test_the_dashboard_refuses_a_restart_during_up_and_its_stop_interrupts_up(world):
    up = await Command(world, "alice").start([1000])
    session = SimpleNamespace(connect=lambda: world.client("bob"))

    async def act(verb):
        async with Compose(namespace="p", project="p", verb=verb).locked(session, world.client("bob")):
            pass

    with pytest.raises(click.ClickException, match="Waiting for `compose up` of alice"):
        await act("restart")
    await act("stop")
    with pytest.raises(LockError):
        await up


@pytest.mark.parametrize("seed", depth.seeds(5))
@simulated
async def test_the_writes_of_commands_never_interleave(world, seed):
    chance = random.Random(seed)
    await world.apply(manifest("Namespace", "p"))
    commands = [Command(world, f"user{number}", chance.random() < 0.3, chance) for number in range(6)]

    async def live(command):
        """Run a command with at most one fault."""
        await asyncio.sleep(chance.uniform(0, 60))
        task = asyncio.create_task(command.run([chance.choice([0, 0, 0, 0.3, 3, 25]) for _ in range(12)]))
        fault = chance.choice([None, None, "cut", "kill", "ctrl-c"])
        await asyncio.sleep(chance.uniform(0, 40))
        command.network.is_cut = fault in ("cut", "kill")
        if fault in ("kill", "ctrl-c"):
            task.cancel()
        if fault == "cut":
            await asyncio.sleep(chance.uniform(0, 2 * lock.DURATION_S))
            command.network.is_cut = False
        with suppress(asyncio.CancelledError, ApiError):
            try:
                await task
            except LockError as error:
                assert fault or any(other.force for other in commands if other is not command), error

    await asyncio.wait_for(asyncio.gather(*map(live, commands)), 3600)
    await asyncio.wait_for(Command(world, "last").run(), lock.DURATION_S + 5)
    order = await writers(world)
    assert len(order) == len(set(order)), order
