"""The file that `steer report` writes."""

from __future__ import annotations

import asyncio
import gzip
import os
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from steersman.v1 import simulation_pb2 as pb
from steersman_cli.commands.insight.report import report


@pytest.mark.parametrize("exists", [False, True], ids=["new file", "world-readable file"])
def test_only_the_owner_can_read_a_report(tmp_path: Path, exists: bool) -> None:
    async def stream(*_: object) -> AsyncIterator[pb.ReportPart]:
        yield pb.ReportPart(data=b"PASSWORD=1")

    client = SimpleNamespace(transport=SimpleNamespace(stream=stream))
    session = SimpleNamespace(run=lambda work: asyncio.run(work(client)))
    file = tmp_path / "report.gz"
    umask = os.umask(0)
    try:
        if exists:
            file.touch()
        CliRunner().invoke(report, [str(file)], obj=session, catch_exceptions=False)
    finally:
        os.umask(umask)
    assert gzip.decompress(file.read_bytes()) == b"PASSWORD=1"
    assert file.stat().st_mode & 0o777 == 0o600
