"""The scripts of `steer envtest`, written once."""

from pathlib import Path

import pytest

from tests.support.envtest import write_assets


@pytest.fixture(scope="package")
def assets(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return write_assets(tmp_path_factory.mktemp("envtest") / "it's a directory")
