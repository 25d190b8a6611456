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

from steersman.frames import framed
from steersman.v1 import simulation_pb2 as pb
from steersman_cli.commands.insight.report import report


def member(header: bytes) -> SimpleNamespace:
    """Return a session with a member whose report has this header."""

    async def stream(*_: object) -> AsyncIterator[pb.ReportPart]:
        yield pb.ReportPart(data=framed(header))
        yield pb.ReportPart(data=b"records")

    client = SimpleNamespace(transport=SimpleNamespace(stream=stream))
    return SimpleNamespace(run=lambda work: asyncio.run(work(client)))


@pytest.mark.parametrize(("flags", "is_written"), [([], False), (["--include-values"], True)])
def test_a_member_that_does_not_redact_gives_a_report_only_on_request(tmp_path: Path, flags, is_written) -> None:
    result = CliRunner().invoke(report, [str(tmp_path / "report.gz"), *flags], obj=member(b"{}"))
    assert (result.exit_code == 0, any(tmp_path.iterdir())) == (is_written, is_written)


@pytest.mark.parametrize("exists", [False, True], ids=["new file", "world-readable file"])
def test_only_the_owner_can_read_a_report(tmp_path: Path, exists: bool) -> None:
    session = member(b'{"redacted": true}')
    file = tmp_path / "report.gz"
    umask = os.umask(0)
    try:
        if exists:
            file.touch()
        CliRunner().invoke(report, [str(file)], obj=session, catch_exceptions=False)
    finally:
        os.umask(umask)
    assert gzip.decompress(file.read_bytes()).endswith(b"records")
    assert file.stat().st_mode & 0o777 == 0o600
