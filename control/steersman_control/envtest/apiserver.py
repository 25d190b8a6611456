"""The process that stands in for kube-apiserver. It ends at SIGTERM, or when the test's process has ended."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import socket
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote

from steersman_common.process import logs
from steersman_control.envtest import etcd
from steersman_control.envtest.arguments import FALSE, TRUE, Arguments, UsageError
from steersman_control.envtest.testprocess import CHECK_PERIOD_S, Parent, delete_temporary
from steersman_control.member import process

CONTROLLERS_VARIABLE: Final = "STEERSMAN_ENVTEST_CONTROLLERS"


def main() -> None:
    logs.setup()
    process.run(None, _run(Parent(int(sys.argv[1])), sys.argv[2:]))


async def _run(parent: Parent, command_line: list[str]) -> None:
    code = 0
    try:
        with ExitStack() as cleanup:
            await _serve(parent, Arguments(command_line), cleanup)
    except Exception as error:  # envtest would report only a timeout
        parent.tell(f"kube-apiserver cannot start: {error}")
        code = 1
    os._exit(code)  # the member's tasks and threads have nothing left to finish


async def _serve(parent: Parent, arguments: Arguments, cleanup: ExitStack) -> None:
    has_controllers = _has_controllers()
    cert_dir = Path(arguments.text("cert-dir", "/var/run/kubernetes"))
    etcd_dir = _etcd_dir(parent, arguments, cleanup)
    directory = etcd_dir / "steersman" / quote(arguments.text("etcd-prefix", "/registry"), safe="")
    with _without_host_certificates():  # imported here, after `process.run` has tuned the process
        from steersman_control.envtest import flags  # noqa: PLC0415
        from steersman_control.envtest.server import Server  # noqa: PLC0415
    settings = flags.translate(arguments, directory, cert_dir, has_controllers=has_controllers)
    for notice in settings.member.apiserver.notices:
        parent.tell(notice)
    listener = _listen(settings.member.rest_listen)
    server = Server(settings)
    cleanup.callback(server.close)
    terminated = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, terminated.set)
    starting = asyncio.create_task(server.start(listener))
    starting.add_done_callback(lambda _: process.finish_startup())
    while parent.is_running and not terminated.is_set():
        if starting.done():
            starting.result()
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_PERIOD_S):
                await terminated.wait()
    if not parent.is_running:
        delete_temporary(cert_dir, etcd_dir)


def _has_controllers() -> bool:
    value = os.environ.get(CONTROLLERS_VARIABLE) or "false"
    if value not in (*TRUE, *FALSE):
        raise UsageError(f"{CONTROLLERS_VARIABLE}={value} is neither true nor false")
    return value in TRUE


def _etcd_dir(parent: Parent, arguments: Arguments, cleanup: ExitStack) -> Path:
    """Return the data directory of etcd's stand-in, or else a temporary directory."""
    url = arguments.text("etcd-servers").partition(",")[0]
    directory = etcd.data_dir_of(url)
    if directory is None:
        parent.tell(
            f"--etcd-servers={url} has no effect, because that is not Steersman's etcd: a restart loses the data"
        )
        directory = Path(tempfile.mkdtemp(prefix="steersman-envtest-"))
        cleanup.callback(shutil.rmtree, directory, ignore_errors=True)
    return directory


def _listen(address: str) -> socket.socket:
    """Open the port early. envtest's health check then waits in the backlog, instead of sleeping for 100 ms."""
    host, _, port = address.rpartition(":")
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        return socket.create_server((host.strip("[]"), int(port)), family=family, dualstack_ipv6=host == "[::]")
    except (OSError, OverflowError) as error:
        raise UsageError(f"cannot listen on {address}: {error}") from None


@contextmanager
def _without_host_certificates() -> Iterator[None]:
    """Keep aiohttp's import from loading the host's CAs, which takes a fifteenth of the start.

    They are for its default TLS context. The member gives each connection a context of its own.
    """
    original = os.environ.get("SSL_CERT_FILE")
    os.environ["SSL_CERT_FILE"] = os.devnull
    try:
        yield
    finally:
        del os.environ["SSL_CERT_FILE"]
        if original is not None:
            os.environ["SSL_CERT_FILE"] = original


if __name__ == "__main__":
    main()
