"""A build runs in the clone from which labs and tests are importing modules."""

import runpy
import shutil
from pathlib import Path

import pytest

from tests.check.machine import ROOT


def modification_times(directory: Path) -> dict[Path, int]:
    return {file: file.stat().st_mtime_ns for file in directory.rglob("*") if file.is_file()}


@pytest.mark.release
def test_a_build_rewrites_only_the_files_that_change(tmp_path):
    generate_sdk = runpy.run_path(str(ROOT / "sdk/generate.py"))["generate_sdk"]
    shutil.copy(ROOT / "sdk/generate_models.py", tmp_path)
    package = tmp_path / "steersman"
    (package / "models").mkdir(parents=True)
    shutil.copy(ROOT / "sdk/steersman/models/_unpublished.py", package / "models")
    generate_sdk(ROOT, tmp_path)
    outdated = package / "v1/objects_pb2.py"
    content = outdated.read_bytes()
    outdated.write_text("outdated")
    before = modification_times(package)

    generate_sdk(ROOT, tmp_path)

    assert {file for file, _ in before.items() ^ modification_times(package).items()} == {outdated}
    assert outdated.read_bytes() == content
