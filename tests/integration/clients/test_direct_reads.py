"""The blocking client reads in its caller's thread, and still fails over and keeps to its timeout."""

import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from steersman import ApiError, AsyncClient, Client
from steersman.transport import GrpcTransport
from steersman.v1 import objects_pb2 as pb
from steersman.v1 import objects_pb2_grpc
from tests.support.patience import PATIENCE_S

LOCAL = grpc.LocalConnectionType.LOCAL_TCP


class Member(objects_pb2_grpc.ObjectsServicer):
    def __init__(self, number):
        self.number, self.thawed = number, threading.Event()
        self.server = grpc.server(ThreadPoolExecutor(2))
        objects_pb2_grpc.add_ObjectsServicer_to_server(self, self.server)
        self.address = f"127.0.0.1:{self.server.add_secure_port('127.0.0.1:0', grpc.local_server_credentials(LOCAL))}"
        self.server.start()

    def Get(self, request, context):  # noqa: N802
        if request.name == "missing":
            context.abort(grpc.StatusCode.NOT_FOUND, "not found")
        if request.name == "frozen":
            self.thawed.wait(PATIENCE_S)
        return pb.ObjectResponse(object=pb.Object(json=b"%d" % self.number))


def test_direct_reads_fail_over(monkeypatch):
    members = [Member(number) for number in range(3)]
    transport = GrpcTransport([member.address for member in members], grpc.local_channel_credentials(LOCAL))
    try:
        with Client(lambda: AsyncClient(transport)) as client:
            assert client.get("pods", "a") == 0
            with monkeypatch.context() as patch:
                patch.setattr(transport, "unary", None)
                assert client.get("pods", "a") == 0
                with pytest.raises(ApiError, match="not found"):
                    client.get("pods", "missing")
            members[0].server.stop(0).wait()
            assert [client.get("pods", "a") for _ in range(2)] == [1, 1]
            with pytest.raises(ApiError, match=r"did not respond within 0\.1 s"):
                client.get("pods", "frozen", timeout=0.1)
            assert client.get("pods", "a") == 2
    finally:
        for member in members:
            member.thawed.set()
            member.server.stop(0).wait()
