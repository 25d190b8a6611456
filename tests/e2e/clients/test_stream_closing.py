"""Streams that end at any moment, through any of three members and the follower that has the node's session.

`python -m tests.differential.streams` runs more of the generated cases, and compares them with Kubernetes.
"""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress
from dataclasses import replace

import pytest

from steersman.client import AsyncClient
from steersman.v1.streams_pb2 import ExecStart, StreamFrame
from tests.differential.engine.client import Cluster
from tests.differential.streams.cases import Case, Runner, generate
from tests.e2e.raised import BUSYBOX, Lab, eventually, pod
from tests.peers.kubectl.versions import newest
from tests.support.patience import wait_until

pytestmark = [pytest.mark.release, pytest.mark.three_members]


def test_a_close_delivers_the_input_and_the_command_runs_to_its_end(lab: Lab, namespace: str) -> None:
    # After a reset, the lab's balancer discards what it has not passed on, so no input may have to wait there.
    cases = [replace(case, size=min(case.size, 400_000)) for case in generate(seed=1, count=14)]
    with closing(Cluster(lab.topology.kubeconfig)) as api:
        runner = Runner(api, namespace, BUSYBOX, str(newest().path))
        runner.run(cases)

        def broken() -> dict[Case, list[str]]:
            outcomes = runner.outcomes(cases)
            return {case: facts for case in cases if (facts := case.broken_promises(outcomes[case]))}

        wait_until(lambda: not broken(), lambda: f"no promise is broken: {broken()}")
        wait_until(lambda: not runner.leftovers(), "all scripts have ended")


def test_a_cancelled_grpc_call_kills_its_command_before_the_input_ends(lab: Lab, namespace: str) -> None:
    lab.apply(pod("box", "sleep 3600"), namespace=namespace)
    lab.wait_ready(namespace, "box")
    command = ["sh", "-c", "echo begun; while read line; do :; done; touch /tmp/complete"]
    start = ExecStart(namespace=namespace, pod="box", command=command, stdin=True, stdout=True)

    async def cancel_at_each_step() -> None:
        async with AsyncClient.connect(lab.topology.name, path=lab.config) as client:
            for patience_s in (0, 0.02, 0.05, 0.1, None, None, None):
                duplex = await client.exec(start)
                await duplex.send(StreamFrame(stdin=b"the first half\n"))
                with suppress(TimeoutError):
                    await asyncio.wait_for(duplex.receive(), patience_s)
                duplex.cancel()

    asyncio.run(cancel_at_each_step())
    eventually(lambda: "begun" not in lab.in_pod(namespace, "box", "ps"), "the commands are killed")
    assert "complete" not in lab.in_pod(namespace, "box", "ls /tmp")
