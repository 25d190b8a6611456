"""The process of a test cluster. Its argument is the `Settings`, and its parent calls it over standard input and output.

The process must not outlive its parent, even if that gets SIGKILL. The end of standard input usually tells, but a
forked child of the parent can keep the pipe open. So the process also checks who its parent is. Both work on every
Unix. It then deletes its directory, and kills its process group, which holds only its own children.
"""

from __future__ import annotations

import asyncio
import faulthandler
import logging
import os
import shutil
import signal
import sys
from collections.abc import Awaitable, Callable, Mapping
from typing import IO, Any, Final

import msgspec

from steersman._testing.protocol import Call, Reply, Settings
from steersman.errors import ApiError
from steersman.frames import LENGTH, write_frame
from steersman_common.process import logs
from steersman_control.member import process

log = logging.getLogger("control.testcluster")

PARENT_CHECK_S: Final = 0.25

Calls = Mapping[str, Callable[..., Awaitable[Any]]]


def main() -> None:
    faulthandler.enable()
    logs.setup()
    settings, parent = msgspec.json.decode(sys.argv[1], type=Settings), int(sys.argv[2])
    replies = os.fdopen(os.dup(sys.stdout.fileno()), "wb", buffering=1 << 16)
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # stray output must not corrupt the replies
    process.run(None, _run(settings, parent, replies))  # the watchdog would write outside of the directory


async def _run(settings: Settings, parent: int, replies: IO[bytes]) -> None:
    serving = asyncio.create_task(_serve(settings, replies))
    orphaned = asyncio.create_task(_wait_until_orphaned(parent))
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, orphaned.cancel)
    await asyncio.wait((serving, orphaned), return_when=asyncio.FIRST_COMPLETED)
    error = serving.exception() if serving.done() else None
    if error is None or isinstance(error, EOFError | BrokenPipeError):
        shutil.rmtree(settings.directory, ignore_errors=True)
    else:  # the parent shows the log, and deletes the directory
        log.error("the test cluster failed", exc_info=error)
    os.killpg(os.getpid(), signal.SIGKILL)  # nothing is worth a graceful stop


async def _wait_until_orphaned(parent: int) -> None:
    while os.getppid() == parent:
        await asyncio.sleep(PARENT_CHECK_S)


async def _serve(settings: Settings, replies: IO[bytes]) -> None:
    """Start the cluster, and answer calls. Raises EOFError or BrokenPipeError when the parent has gone."""
    from steersman_control.testcluster.cluster import Cluster  # noqa: PLC0415 - loads the member, after `process.run` has tuned

    cluster = Cluster(settings)
    await cluster.start()
    process.finish_startup()
    requests = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(requests), sys.stdin)
    reply = Reply(number=0)
    while True:
        write_frame(replies, msgspec.json.encode(reply))
        replies.flush()
        size = int.from_bytes(await requests.readexactly(LENGTH), "big")
        reply = await _answer(cluster.calls, msgspec.json.decode(await requests.readexactly(size), type=Call))


async def _answer(calls: Calls, call: Call) -> Reply:
    try:
        return Reply(call.number, result=await calls[call.name](**call.arguments))
    except ApiError as error:
        return Reply(call.number, error=error.to_proto().SerializeToString())
    except Exception as error:
        log.exception("%s failed", call.name)
        failure = ApiError("InternalError", f"{call.name} failed in the test cluster: {error!r}")
        return Reply(call.number, error=failure.to_proto().SerializeToString())


if __name__ == "__main__":
    main()
