"""The subprocess of one simulation. It exits when its standard input closes."""

from __future__ import annotations

import gc
import logging
import os
import resource as limits
import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Final

if __name__ == "__main__":
    gc.disable()  # the process is short-lived, and its memory is limited; collections would slow the imports too

import msgspec

from steersman.clock import ManualClock
from steersman.frames import read_frame, write_frame
from steersman.v1 import simulation_pb2 as pb
from steersman_control.api.simulations import OUT_OF_MEMORY, Start
from steersman_control.simulation.loop import SimulatedLoop
from steersman_control.simulation.session import Simulation

NICENESS: Final = 10  # gives the member priority over the simulation


def _frames(stream: IO[bytes]) -> Iterator[bytes]:
    """Yield frames until an empty frame."""
    while frame := read_frame(stream):
        yield frame


def _limit(start: Start) -> None:
    """Limit this process's priority, CPU time and memory."""
    with suppress(PermissionError):  # systemd's `SystemCallFilter=~@resources` forbids even lowering the priority
        os.nice(0 if start.undo else NICENESS)  # an undo must not starve on a busy host
    _lower(limits.RLIMIT_CORE, 0)
    _lower(limits.RLIMIT_CPU, start.processor_s)
    if sys.platform != "darwin":  # macOS counts the whole address space, and refuses a limit below its present size
        _lower(limits.RLIMIT_DATA, start.memory)


def _lower(limit: int, value: int) -> None:
    """Set a limit, but not above the hard limit that the process has inherited from the member."""
    _, inherited = limits.getrlimit(limit)
    if inherited != limits.RLIM_INFINITY:
        value = min(value, inherited)
    limits.setrlimit(limit, (value, value))


def main() -> None:
    """Serve one caller over standard input and output."""
    logging.basicConfig(level=logging.ERROR, format="simulation: %(name)s: %(message)s")
    source, answers = sys.stdin.buffer, sys.stdout.buffer
    with suppress(EOFError, BrokenPipeError):
        start = msgspec.json.decode(read_frame(source), type=Start)
        _limit(start)
        try:
            _serve(start, source, answers)
        except MemoryError:
            os._exit(OUT_OF_MEMORY)
    os._exit(0)  # nothing here needs to be cleaned up


def _serve(start: Start, source: IO[bytes], answers: IO[bytes]) -> None:
    """Serve requests until the input ends, and then raise EOFError."""
    clock = ManualClock(start.now)
    loop = SimulatedLoop(clock)

    async def create_simulation() -> Simulation:
        if start.revision:
            return Simulation(start, clock)
        from steersman_control.simulation.fresh import FreshSimulation  # noqa: PLC0415 - a forecast starts sooner without it

        return FreshSimulation(start, clock)

    simulation = loop.run_until_complete(create_simulation())
    if start.undo:
        write_frame(answers, msgspec.json.encode(loop.run_until_complete(simulation.forecast_undo(_frames(source)))))
    else:
        loop.run_until_complete(simulation.begin(_frames(source)))
        write_frame(answers, b"")
    answers.flush()
    while True:
        request = pb.SimulationRequest.FromString(read_frame(source))
        response = loop.run_until_complete(simulation.answer(request))
        write_frame(answers, response.SerializeToString())
        answers.flush()


if __name__ == "__main__":
    main()
