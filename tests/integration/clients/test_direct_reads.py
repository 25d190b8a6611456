"""The blocking client reads in its caller's thread, and still fails over, keeps to its timeout and survives Ctrl-C."""

import asyncio
import gc
import itertools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import grpc
import pytest

from steersman import ApiError, AsyncClient, Client
from steersman._client.thread import LoopThread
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


def interrupted(call, step):
    """Raise KeyboardInterrupt at one of the points where Python handles signals. Return False if the call ends first."""
    steps = itertools.count()

    def profile(_frame, event, function):
        if event == "c_return" and function.__name__ == "__enter__":
            return  # Python 3.15 reports this call, but handles no signal until the `with` block has begun
        if event in ("call", "c_return") and next(steps) == step:
            raise KeyboardInterrupt

    try:
        sys.setprofile(profile)
        call()
    except KeyboardInterrupt:
        pass
    finally:
        sys.setprofile(None)
    return next(steps) > step


def finishes_in_another_thread(call):
    finished = threading.Event()
    threading.Thread(target=lambda: (call(), finished.set()), daemon=True).start()
    return finished.wait(PATIENCE_S)


@pytest.mark.release
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize(
    "read",
    [lambda client: client.get("pods", "a"), lambda client: client.call(lambda inner: inner.get("pods", "a"))],
    ids=["direct", "in the loop"],
)
def test_the_client_works_after_ctrl_c_at_any_step(monkeypatch, read):
    monkeypatch.setattr("steersman.sync.shared_thread", lambda loop=LoopThread(): loop)  # noqa: B008 - it may deadlock
    member = Member(0)
    try:
        for step in itertools.count():
            client = Client(lambda: AsyncClient(GrpcTransport([member.address], grpc.local_channel_credentials(LOCAL))))
            assert [read(client), read(client)] == [0, 0]
            if not interrupted(partial(read, client), step):
                break
            for call in (partial(read, client), partial(read, client), client.close):
                assert finishes_in_another_thread(call), f"deadlock after Ctrl-C at step {step}"
        client.close()
        assert step > 10
    finally:
        member.server.stop(0).wait()


@pytest.mark.release
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning")
def test_the_shared_loop_works_after_ctrl_c_at_any_step_of_an_async_caller():
    thread = LoopThread()
    for step in itertools.count():
        loop = asyncio.new_event_loop()
        was_interrupted = interrupted(lambda: loop.run_until_complete(thread.finish(asyncio.sleep(0))), step)  # noqa: B023
        asyncio._set_running_loop(None)
        for _ in range(2):
            assert finishes_in_another_thread(lambda: thread.run(asyncio.sleep(0))), f"deadlock at step {step}"
        loop._thread_id = None  # an interrupt can leave it marked as running
        loop.close()
        if not was_interrupted:
            break
    gc.collect()  # otherwise the interrupted coroutines would warn during a later test
    assert step > 10
