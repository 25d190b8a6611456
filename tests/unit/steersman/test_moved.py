"""Released modules whose code has left the SDK."""

import subprocess
import sys
from importlib import import_module
from unittest import mock

import pytest

from steersman_cli.compose import convert
from steersman_common.backups import snapshots


def test_an_old_name_gives_the_same_objects() -> None:
    assert import_module("steersman.compose.convert").convert is convert.convert


def test_a_patch_of_the_old_name_reaches_the_moved_code() -> None:
    original = snapshots.read
    with mock.patch("steersman.snapshots.read") as patched:
        assert snapshots.read is patched
    assert snapshots.read is original


def test_a_name_that_never_existed_is_not_found() -> None:
    with pytest.raises(ModuleNotFoundError, match=r"steersman\.compose\.nothing"):
        import_module("steersman.compose.nothing")


def test_a_deprecated_module_warns_at_the_line_that_imports_it() -> None:
    code = "from steersman import labels"
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert result.stderr.startswith("<string>:1: DeprecationWarning: steersman.labels is deprecated")
