"""The baseline for `bench/writes.py`: a Python gRPC server that acknowledges each put without storing it.

`python -m bench.grpc_floor PORT PKI`
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

import grpc
import grpc.aio

from steersman_common.process.eventloop import EventLoop
from steersman_control.api.grpc.server import OPTIONS


async def _put(_request: bytes, _context: object) -> bytes:
    return b""


async def main(port: int, key: bytes, certificate: bytes, ca: bytes) -> None:
    """Serve until killed. Print a line when the server is ready."""
    server, put = grpc.aio.server(options=OPTIONS), {"Put": grpc.unary_unary_rpc_method_handler(_put)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("etcdserverpb.KV", put)])
    server.add_secure_port(f"127.0.0.1:{port}", grpc.ssl_server_credentials([(key, certificate)], ca, True))
    await server.start()
    print("serving", flush=True)
    await server.wait_for_termination()


if __name__ == "__main__":
    files = (Path(sys.argv[2], name).read_bytes() for name in ("member.key", "member.crt", "ca.crt"))
    with asyncio.Runner(loop_factory=EventLoop) as runner:
        runner.run(main(int(sys.argv[1]), *files))
