"""A member of an empty cluster does not load the modules of optional features (ADR 036)."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from steersman_control.member.pki import pki as pki_command
from tests.support.imports import UNWANTED
from tests.support.patience import PATIENCE_S
from tests.support.ports import free_ports

pytestmark = pytest.mark.release

MEMBER = """
import atexit, sys, steersman_control.main
atexit.register(lambda: print(*sys.modules))
steersman_control.main.main()
"""
LAST_STEP = "created GatewayClass"


def test_a_leader_that_has_created_the_default_objects_has_loaded_no_optional_feature(tmp_path: Path) -> None:
    ca, pki = f"{tmp_path}/ca", f"{tmp_path}/pki"
    for arguments in (f"init --dir {ca}", f"member --dir {pki} --ca-dir {ca} --name a --address 127.0.0.1"):
        assert CliRunner().invoke(pki_command, arguments).exit_code == 0
    ports = zip(("raft", "grpc", "rest", "bootstrap"), free_ports(4), strict=True)
    flags = ["--name=a", f"--data-dir={tmp_path}/data", f"--pki-dir={pki}"]
    flags += [f"--{name}-listen=127.0.0.1:{port}" for name, port in ports]

    command = [sys.executable, "-c", MEMBER, "run", *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as member:
        try:
            assert member.stderr is not None
            assert any(LAST_STEP in line for line in member.stderr), "the member exited"
        finally:
            member.terminate()
        loaded = set(member.communicate(timeout=PATIENCE_S)[0].split())

    assert "steersman_control.scheduler.service" in loaded
    assert not loaded.intersection(UNWANTED["steersman_control.main, steersman_control.member.member"])
