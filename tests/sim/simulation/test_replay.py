"""What controllers decided is decided again from a report, and the same each time."""

from __future__ import annotations

import base64
import gzip
from pathlib import Path
from typing import Any

import pytest

from steersman.clock import ManualClock
from steersman_control.api.reports import Reports
from steersman_control.api.simulations import Settings
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop
from steersman_control.simulation.replay import Replay, main

PASSWORD = base64.b64encode(b"correct-horse").decode()
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "data": {"password": PASSWORD}}


def deployment(replicas: int, image: str) -> dict[str, Any]:
    labels = {"app": "web"}
    container = {"name": "c", "image": image, "resources": {"requests": {"cpu": "500m"}}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


async def eventful(clock: ManualClock, file: Path) -> None:
    """A cluster that something happens to, and the report of it."""
    cluster = SimulatedCluster(clock=clock)
    await cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
    await cluster.start()
    for name in ("node-b", "node-c", "node-a"):
        await cluster.nodes.add(name, cpu="2")
    await cluster.apply(SECRET, deployment(3, "web:1"))
    await cluster.pause(20)
    since = str(cluster.store.revision)
    await cluster.apply(deployment(5, "web:2"))
    await cluster.pause(20)
    cluster.nodes.alive.discard("node-b")
    await cluster.pause(60)
    await cluster.client.delete("deployments", "web", "default")
    await cluster.pause(20)
    with gzip.open(file, "wb") as stream:
        async for part in Reports(cluster.context, Settings(), version="1").parts(since):
            stream.write(part)
    await cluster.stop()


def test_decisions_of_a_report_are_made_again_and_come_out_the_same(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    clock, file = ManualClock(), tmp_path / "report.gz"
    loop = SimulatedLoop(clock)
    loop.run_until_complete(eventful(clock, file))
    loop.close()
    assert PASSWORD.encode() not in gzip.decompress(file.read_bytes())
    transcripts = []
    for _ in range(2):
        replay = Replay(file)
        replay.run()
        assert len(replay.written) > 20
        assert replay.others() == []
        transcripts.append(replay.transcript())
    assert transcripts[0] == transcripts[1]
    assert '"bind"' in transcripts[0]
    file.write_bytes(gzip.decompress(file.read_bytes()))  # as the error for a report that expands too much advises
    assert Replay(file).revision == replay.revision
    monkeypatch.setattr("sys.argv", ["replay", str(file), "text", "0"])
    main()
    assert f"reproduced {len(replay.written)} of the {len(replay.written)} writes" in capsys.readouterr().out


def test_a_report_that_expands_too_much_is_refused(tmp_path: Path) -> None:
    (tmp_path / "report.gz").write_bytes(gzip.compress(b"\xff" * (1 << 20)) * 65)
    with pytest.raises(ValueError, match=r"report\.gz: its \d+ bytes expand to more than \d+ MiB"):
        Replay(tmp_path / "report.gz")
