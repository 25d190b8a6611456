"""gRPC on a busy event loop. In a process of its own: gRPC has one thread for all loops of a process."""

import subprocess
import sys

import pytest

from tests.support.patience import PATIENCE_S

ECHOES = """
import asyncio, time, grpc
from steersman_common.process.eventloop import EventLoop

async def echo(_, context):
    while (message := await context.read()) is not grpc.aio.EOF:
        await context.write(message)

async def talk(call):
    for _ in range(10):
        await call.write(b"x")
        await call.read()
    await call.done_writing()
    await call.code()

async def main():
    methods = {"Echo": grpc.stream_stream_rpc_method_handler(echo)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("test", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
        await channel.channel_ready()
        talking, turns = asyncio.gather(*(talk(channel.stream_stream("/test/Echo")()) for _ in range(100))), 0
        while not talking.done():
            time.sleep(0.005)
            await asyncio.sleep(0)
            turns += 1
    await server.stop(None)
    print(turns)

asyncio.Runner(loop_factory=EventLoop).run(main())
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize("prelude", ["", "import sys; sys.modules['uvloop'] = None"], ids=["uvloop", "asyncio"])
def test_many_operations_complete_in_one_turn_of_the_loop(prelude: str) -> None:
    operations = 100 * 10 * 4
    assert int(subprocess.check_output([sys.executable, "-c", prelude + ECHOES], timeout=PATIENCE_S)) < operations / 2
