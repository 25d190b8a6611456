"""Reports, rules in Python and other schedulers, as members serve them."""

import gzip
from pathlib import Path

from steersman import AsyncClient
from steersman._policyfile import policy_functions
from steersman.v1 import simulation_pb2 as pb
from steersman_control.simulation.replay import Replay
from tests.integration.api.conftest import ControlPlane
from tests.support.objects import pod

POD = pod("batch", schedulerName="mine")
SOURCE = """
from steersman.policies import validate

@validate("configmaps")
def named(configmap):
    if configmap["metadata"]["name"] == "bad":
        return "no bad ones"
"""


async def reported(client: AsyncClient, file: Path) -> Replay:
    """Ask for more time than the cluster has existed."""
    with gzip.open(file, "wb") as stream:
        async for part in client.transport.stream("Simulation", "Report", pb.ReportRequest(since="30m")):
            stream.write(part.data)
    return Replay(file)


async def test_a_report_another_scheduler_and_a_policy(control: ControlPlane, tmp_path: Path) -> None:
    async with control.client() as client:
        await client.create(POD)
        seen = await client.offers("mine")
        assert [one.pod.name for one in seen.pods] == ["batch"]
        assert await client.bind([(seen.pods[0].pod, "nowhere")]) == ("node nowhere does not exist",)

        spec = {"source": SOURCE, "functions": policy_functions("names", SOURCE)}
        policy = {"apiVersion": "steersman.io/v1", "kind": "PythonPolicy", "metadata": {"name": "names"}, "spec": spec}
        await client.apply(policy, check=True)
        (result,) = await client.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "bad"}})
        assert "no bad ones" in str(result.error)

        replay = await reported(client, tmp_path / "report.gz")
        assert replay.revision > replay.header.since
