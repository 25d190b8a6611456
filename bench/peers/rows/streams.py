"""Benchmarks data streams: exec, which `cp` uses too, and port forwarding."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from statistics import median
from typing import Final

import uvloop

from bench.harness import CLOCK, timed
from bench.peers.host import BenchError, run
from bench.peers.rows.row import Measure, Row, Size, deployed
from bench.peers.systems.kubernetes_api import KubernetesApi
from bench.peers.systems.system import System
from bench.servers import run_load

FILE: Final = "/tmp/file"
LOCAL_PORT: Final = 8080


@contextmanager
def _replica_with_file(system: System, size: Size) -> Iterator[None]:
    with deployed(system, 1):
        run(*system.exec_command(stdin=False), "sh", "-c", f"head -c {size.stream_mb * 10**6} /dev/zero >{FILE}")
        yield


@contextmanager
def _in_background(*command: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def _rate(script: str, size: Size) -> float:
    """MB/s of a shell script that prints how many bytes have arrived."""
    rates = []
    for _ in range(size.rounds):
        began = CLOCK.monotonic()
        arrived = run("sh", "-c", script).strip()
        rates.append(size.stream_mb / (CLOCK.monotonic() - began))
        if arrived != str(size.stream_mb * 10**6):
            raise BenchError(f"{size.stream_mb * 10**6} bytes were sent, but the receiver printed {arrived!r}")
    return median(rates)


def _output_rate(exec_command: list[str], size: Size) -> float:
    """Return the MB/s of exec output. The command then sleeps, because some systems lose output when it exits."""
    began, missing = CLOCK.monotonic(), size.stream_mb * 10**6
    with _in_background(*exec_command, "sh", "-c", f"cat {FILE}; sleep 60") as client:
        assert client.stdout is not None
        while missing and (data := os.read(client.stdout.fileno(), min(missing, 64 << 10))):
            missing -= len(data)
        if missing:
            raise BenchError(f"the last {missing:,} bytes of the output did not arrive")
        return size.stream_mb / (CLOCK.monotonic() - began)


def _exec(system: System, size: Size) -> tuple[float, ...]:
    with _replica_with_file(system, size):
        reading, writing = (system.exec_command(stdin=stdin) for stdin in (False, True))
        start_s = median(timed(lambda: run(*reading, "true")) for _ in range(5 * size.rounds))
        # dd counts at the speed of a copy, whereas busybox's wc looks at every byte.
        count = shlex.quote("set -- $(dd bs=50000 iflag=fullblock of=/dev/null 2>&1); echo $((${1%+*} * 50000))")
        output = median(_output_rate(reading, size) for _ in range(size.rounds))
        upload = _rate(f"head -c {size.stream_mb * 10**6} /dev/zero | {shlex.join(writing)} sh -c {count}", size)
        return start_s, output, upload


def _port_forward(system: KubernetesApi, size: Size) -> tuple[float, ...]:
    with _replica_with_file(system, size):
        pod = system.pods()[0]["metadata"]["name"]
        with _in_background(*system.kubectl, "port-forward", pod, f"{LOCAL_PORT}:80") as forwarding:
            assert forwarding.stdout is not None
            forwarding.stdout.readline()  # kubectl prints a line once it is listening
            url = f"http://127.0.0.1:{LOCAL_PORT}/file"
            return (_rate(f"curl --silent --output /dev/null --write-out '%{{size_download}}' {url}", size),)


def _latency_during_copy(system: System, size: Size) -> tuple[float, ...]:
    def p99_ms() -> float:
        _, durations = uvloop.run(run_load(system, size.requests, lambda _: system.get_request("bystander"), 200))
        return durations[int(len(durations) * 0.99)]

    uvloop.run(run_load(system, 1, lambda _: system.create_request("bystander"), system.created_status))
    quiet, busy = [], []
    with deployed(system, 1):
        endless = f"{shlex.join(system.exec_command(stdin=False))} cat /dev/zero | (head -c 1; exec cat >/dev/null)"
        for _ in range(size.rounds):
            quiet.append(p99_ms())
            with _in_background("sh", "-c", endless) as copying:
                assert copying.stdout is not None
                if not copying.stdout.read(1):
                    raise BenchError("the copy did not start")
                busy.append(p99_ms())
                if copying.poll() is not None:
                    raise BenchError("the copy ended before the measurement did")
            # Some systems leave `cat` running after the client disconnects.
            run(*system.exec_command(stdin=False), "sh", "-c", "kill $(pidof cat); true")
    return median(busy), median(busy) / median(quiet)


EXEC = Row(
    "exec",
    _exec,
    (Measure("exec true", "s", 1.2), Measure("exec, output", "MB/s", 1.5), Measure("exec, input", "MB/s")),
)
PORT_FORWARD = Row("port-forward", _port_forward, (Measure("port-forward", "MB/s", 1.5),), "port-forward")
LATENCY = Row(
    "copy-latency",
    _latency_during_copy,
    (Measure("p99 of gets during a bulk copy", "ms"), Measure("the same, divided by the p99 without a copy", "×")),
)
