"""The surroundings of the tests that start a kubelet and an agent."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from bench.peers.main import prepare_environment
from tests.check.machine import ROOT

CONTAINERD_2 = ROOT / ".tools/containerd/usr/bin"


@pytest.fixture
def hosts_directory() -> Iterator[Path]:
    """A directory for both hosts, with containerd 2 first on the PATH. A test that passes deletes it."""
    directory = Path(tempfile.mkdtemp(prefix="steersman-nodes-"))
    directory.chmod(0o755)  # runc in a user namespace could not enter tmp_path
    print(f"logs and recordings are in {directory}")
    umask = os.umask(0o022)  # pods report the modes of the files that the tester creates
    with mock.patch.dict(os.environ):
        prepare_environment([CONTAINERD_2])
        yield directory
    os.umask(umask)
