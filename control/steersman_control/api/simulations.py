"""Runs each simulation in its own process (`steersman_control.simulation.process`), so that it cannot block or crash the member.

The process gets a copy of the state that this member has applied, and then handles the caller's requests one at a time.
Time, memory and the number of concurrent simulations are limited. A process that exceeds a limit is killed, and its
caller gets the reason.

The member and the process exchange frames (`steersman.frames`). First `Start`, as JSON; then the chunks of a snapshot
(`steersman_control.store.snapshot`) and an empty frame; then requests, each of which is answered by a response. A simulation of
an undo takes no requests: it answers the snapshot with an `UndoForecast`.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from typing import IO, Any, Final

import msgspec

from steersman._children import module_command
from steersman.errors import ApiError
from steersman.frames import read_frame, write_frame
from steersman.v1 import simulation_pb2 as pb
from steersman_control import admission
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext, ClusterNetwork
from steersman_control.api.errors import as_api_errors
from steersman_control.api.simulationslots import AT_ONCE, RESERVED, SimulationSlots
from steersman_control.ca.identity import ACCOUNT_PREFIX, Caller
from steersman_control.insight.undo.entry import Inverse
from steersman_control.store import snapshot
from steersman_control.store.interface import KeyValue

# The wait for a slot, because a client's next simulation can arrive before its previous one is cancelled.
HANDOVER_S: Final = 0.5
RESPONSE_TIMEOUT_S: Final = 60.0  # the time limit for each response of the process
LIFETIME_S: Final = 300.0  # the total time limit of a simulation, including the caller's pauses
CPU_LIMIT_S: Final = 120  # CPU time of one process
MEMORY: Final = 1 << 30  # a process's base memory limit, in bytes
MEMORY_PER_BYTE: Final = 12  # extra memory for each stored byte: the copy, its views and indexes, and a second state
PAGE: Final = 1_000  # objects read in one turn of the event loop: about a millisecond


class Settings(msgspec.Struct, frozen=True):
    """The member's flags that affect decisions."""

    admission: admission.Config = msgspec.field(default_factory=admission.Config)
    network: ClusterNetwork = msgspec.field(default_factory=ClusterNetwork)
    root_ca: str = ""
    node_lease_s: float = 8.0
    load_balancer_addresses: str = ""


class Start(msgspec.Struct, frozen=True):
    """A simulation's parameters, which are sent before the state."""

    caller: Caller
    now: dt.datetime
    revision: int
    settings: Settings = Settings()
    seed: int = 1
    processor_s: int = CPU_LIMIT_S
    memory: int = MEMORY
    nodes: int = 0  # the number of nodes to create if there is no state
    trusted_policies: bool = False  # see `PythonPolicies.trusted`
    undo: tuple[Inverse, ...] = ()  # the plan to try


class UndoForecast(msgspec.Struct, frozen=True):
    """The outcome of a simulated undo, by store key. It includes objects that the caller may not read."""

    revision: int = 0  # the revision of the copied state
    errors: dict[str, str] = {}
    removed: list[str] = []
    terminating: list[str] = []  # deleted objects that wait for something outside the simulation
    failure: str = ""  # why there is no forecast


class Simulations:
    """A member's simulations. For `trusted_policies`, see `PythonPolicies.trusted`."""

    def __init__(self, context: ApiContext, settings: Settings, *, trusted_policies: bool = False) -> None:
        self._context = context
        self._settings = settings
        self._trusted_policies = trusted_policies
        self._slots = SimulationSlots()
        self._threads = ThreadPoolExecutor(AT_ONCE + RESERVED, "simulation")

    async def serve(
        self, caller: Caller, receive: Callable[[], Any], send: Callable[[pb.SimulationResponse], Any]
    ) -> None:
        """Answer a caller's requests until `receive` returns None. Raises ApiError."""
        async with self._session(caller) as (process, _):
            while (request := await receive()) is not None:
                answer = await self._call_with_timeout(process, process.ask, request.SerializeToString())
                await send(pb.SimulationResponse.FromString(answer))

    async def forecast_undo(self, caller: Caller, plan: Sequence[Inverse], timeout_s: float) -> UndoForecast:
        """Try the plan of an undo, as soon as a slot is free."""
        failure = f"the simulation did not finish within {timeout_s:.0f} s"
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while True:
                    try:
                        async with self._session(caller, plan) as (_, answer):
                            return msgspec.json.decode(answer, type=UndoForecast)
                    except ApiError as error:
                        failure = error.message
                        if error.reason != "TooManyRequests":
                            break
                    await asyncio.sleep(HANDOVER_S)
        return UndoForecast(failure=failure)

    @asynccontextmanager
    async def _session(self, caller: Caller, undo: Sequence[Inverse] = ()) -> AsyncIterator[tuple[_Process, bytes]]:
        """Start a process with a copy of the state, and yield it with its first response. Raises ApiError."""
        if caller.is_anonymous:
            raise ApiError("Unauthorized", "Unauthorized")
        owner = _owner(caller)
        if self._slots.is_held_by(owner):
            await asyncio.sleep(HANDOVER_S)
        is_administrator = self._context.authorizer.refusal(caller, Access("create", "cluster", "simulations")) is None
        self._slots.take(owner, self._context.clock.monotonic(), is_administrator=is_administrator)
        process: _Process | None = None
        try:
            async with asyncio.timeout(LIFETIME_S):
                revision, state = await self._state()
                start = msgspec.structs.replace(self._start(caller, revision, state), undo=tuple(undo))
                process = await self._in_thread(_Process)
                yield process, await self._call_with_timeout(process, process.begin, start, state)
        except TimeoutError:
            raise ApiError("Timeout", f"the simulation was stopped: it ran longer than {LIFETIME_S:g} s") from None
        finally:
            self._slots.release(owner)
            if process is not None:
                process.kill()

    def close(self) -> None:
        """Shut down the worker threads."""
        self._threads.shutdown(wait=False, cancel_futures=True)

    def _start(self, caller: Caller, revision: int, state: list[KeyValue]) -> Start:
        size = sum(len(kv.value) for kv in state)
        context = self._context
        return Start(
            caller,
            context.clock.now(),
            revision,
            self._settings,
            seed=int(context.entropy.jitter() * (1 << 32)),
            memory=MEMORY + MEMORY_PER_BYTE * size,
            trusted_policies=self._trusted_policies,
        )

    async def _state(self) -> tuple[int, list[KeyValue]]:
        """Return the newest revision and all keys at that revision."""
        store = self._context.store
        kvs: list[KeyValue] = []
        with as_api_errors():
            revision = await self._context.barrier.wait()
            more = True
            while more:
                page = await store.range("", revision=revision, limit=PAGE, after=kvs[-1].key if kvs else "")
                kvs += page.kvs
                more = page.more
                await asyncio.sleep(0)
        return revision, kvs

    async def _call_with_timeout(self, process: _Process, ask: Callable[..., bytes], *arguments: Any) -> bytes:
        """Wait for the process's response, and kill the process if it takes too long. Raises ApiError."""
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                return await self._in_thread(ask, *arguments)
        except TimeoutError:
            process.kill()
            raise ApiError(
                "Timeout", f"the simulation was stopped: it did not respond within {RESPONSE_TIMEOUT_S:g} s"
            ) from None
        except (OSError, EOFError):
            raise ApiError("InternalError", f"the simulation exited: {process.exit_reason()}") from None

    async def _in_thread(self, function: Callable[..., Any], *arguments: Any) -> Any:
        return await asyncio.get_running_loop().run_in_executor(self._threads, function, *arguments)


def _owner(caller: Caller) -> str:
    """Return the slot's owner. A namespace's service accounts count as one owner, because its users can create more."""
    if caller.user.startswith(ACCOUNT_PREFIX):
        return f"the service accounts of namespace {caller.user.removeprefix(ACCOUNT_PREFIX).partition(':')[0]}"
    return f"user {caller.user}"


class _Process:
    """A simulation's process. All methods but `kill` block, and must be called from threads."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            module_command("steersman_control.simulation.process"), stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )

    def begin(self, start: Start, state: list[KeyValue]) -> bytes:
        """Send the parameters and the state, and return the first response. Raises OSError, EOFError."""
        stream = self._stdin
        write_frame(stream, msgspec.json.encode(start))
        for chunk in chunks_of(state, start.revision, start.now):
            write_frame(stream, chunk)
        write_frame(stream, b"")
        stream.flush()
        return read_frame(self._stdout)

    def ask(self, request: bytes) -> bytes:
        """Send a request and return its response. Raises OSError, EOFError."""
        write_frame(self._stdin, request)
        self._stdin.flush()
        return read_frame(self._stdout)

    def exit_reason(self) -> str:
        """Describe why the process exited."""
        with suppress(subprocess.TimeoutExpired):
            code = self._process.wait(5)
            if code == OUT_OF_MEMORY:
                return "it exceeded its memory limit"
            if code < 0:
                return f"signal {-code}, possibly for exceeding the CPU time limit of {CPU_LIMIT_S} s"
        return "see this member's log for details"

    def kill(self) -> None:
        self._process.kill()
        for stream in (self._stdin, self._stdout):
            with suppress(OSError, ValueError):
                stream.close()
        self._process.wait()

    @property
    def _stdin(self) -> IO[bytes]:
        assert self._process.stdin is not None
        return self._process.stdin

    @property
    def _stdout(self) -> IO[bytes]:
        assert self._process.stdout is not None
        return self._process.stdout


OUT_OF_MEMORY: Final = 77  # the exit code of a process that exceeded its memory limit


def chunks_of(state: list[KeyValue], revision: int, now: dt.datetime) -> Iterator[bytes]:
    """Encode keys as a snapshot without history."""
    time = int(now.timestamp() * 1000)
    records = ((kv.key, kv.value, kv.create_revision, kv.mod_revision, False, "", 0, time) for kv in state)
    return snapshot.write(snapshot.Header(revision, revision, time, len(state), 0), records)
