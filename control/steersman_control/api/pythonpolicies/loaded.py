"""One PythonPolicy in a member: its worker, the calls that wait for it, and its recent failure."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from steersman.clock import Clock
from steersman.document import Document
from steersman_control.api.pythonpolicies.process import LoadError, PolicyError, PolicyProcess, TimeLimitError

log = logging.getLogger("control.policies")

WAIT_S: Final = 20.0  # how long a call waits for its turn: longer than a worker's start, shorter than a client waits
FAILURE_KEPT_S: Final = (
    1200.0  # longer than a controller's back-off, so a failure that repeats is reported without gaps
)
FAILURE_RENEWED_S: Final = 60.0  # so that a stream of different failures causes few status writes
STALLED_S: Final = 60.0  # how long a policy counts as stalled after a failure that took time
# A simulation then assumes that the function keeps failing. An hour of controllers' retries would take minutes of real
# time, and `steer policy apply` needs a simulation to replace the policy.
SIMULATED_SLOW_FAILURES: Final = 3
Function = Mapping[str, Any]


class LoadedPythonPolicy:
    """One generation of a PythonPolicy.

    Calls wait in the event loop and not in a thread, so a policy that hangs delays no other policy.

    Attributes:
        is_retired: the policy was changed or deleted. The calls that have begun still get their answers.
    """

    def __init__(
        self,
        document: Document,
        threads: ThreadPoolExecutor,
        clock: Clock,
        *,
        trusted: bool,
        is_simulation: bool = False,
    ) -> None:
        metadata, spec = document["metadata"], document["spec"]
        self.name: str = metadata["name"]
        self.uid: str = metadata["uid"]
        self.generation: int = metadata.get("generation", 1)
        self.functions: list[Function] = spec["functions"]
        self.is_retired = False
        self._process = PolicyProcess(
            self.name, spec["source"], spec.get("timeoutSeconds", 1), spec.get("memoryMiB", 256) << 20, trusted=trusted
        )
        self._threads = threads
        self._clock = clock
        self._turn = asyncio.Lock()
        self._calls = 0
        self._is_simulation = is_simulation
        self._slow_failures: dict[str, list[PolicyError]] = {}  # in a simulation: those in a row, by function
        self.last_failure: str | None = None
        self._failed_at = 0.0
        self._stalled_until = float("-inf")

    @property
    def is_stalled(self) -> bool:
        """Whether a call has just timed out or failed to load the file, so that the next may be slow too."""
        return self._clock.monotonic() < self._stalled_until

    @property
    def recent_failure(self) -> str | None:
        """The last failure, unless it was long ago."""
        return self.last_failure if self._clock.monotonic() - self._failed_at < FAILURE_KEPT_S else None

    def of_role(self, *roles: str) -> Iterator[Function]:
        """Return the policy's functions with these roles."""
        return (function for function in self.functions if function["role"] in roles)

    async def ask(self, function: Function, **arguments: Any) -> Any:
        """Call a function and return its result. Raises PolicyError."""
        slow_failures = self._slow_failures.setdefault(function["name"], [])
        if len(slow_failures) >= SIMULATED_SLOW_FAILURES:
            raise slow_failures[-1].with_traceback(None)
        self._calls += 1
        try:
            result = await self._ask_in_turn({"function": function["name"], **arguments})
        except PolicyError as error:
            if isinstance(error, LoadError | TimeLimitError):
                self._stalled_until = self._clock.monotonic() + STALLED_S
                if self._is_simulation:
                    slow_failures.append(error)
            self._record_failure(f"{function['name']} failed: {error}")
            raise
        finally:
            self._calls -= 1
            if self.is_retired and not self._calls:
                self.close()
        slow_failures.clear()
        return result

    async def _ask_in_turn(self, call: dict[str, Any]) -> Any:
        try:
            async with asyncio.timeout(WAIT_S):
                await self._turn.acquire()
        except TimeoutError:
            raise TimeLimitError("too many requests are waiting for the policy") from None
        try:
            return await asyncio.get_running_loop().run_in_executor(self._threads, self._process.ask, call)
        finally:
            self._turn.release()

    def _record_failure(self, failure: str) -> None:
        log.warning("policy %s: %s", self.name, failure)
        now = self._clock.monotonic()
        if self.last_failure is None or now - self._failed_at >= FAILURE_RENEWED_S:
            self.last_failure = failure
            self._failed_at = now

    def retire(self) -> None:
        """Stop the policy's process as soon as no call needs it."""
        self.is_retired = True
        if not self._calls:
            self.close()

    def close(self) -> None:
        """Stop the policy's process now."""
        self._threads.submit(self._process.close)
