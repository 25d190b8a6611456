"""The quick start's installation, and a lab, under Ubuntu 24.04's Python and under the newest supported one."""

from pathlib import Path

import pytest

from tests.installation.trial import copy_checkout, guestbook_page, run, uncompiled_modules

pytestmark = [pytest.mark.release, pytest.mark.needs("python3.12", "python3.15"), pytest.mark.timeout(1200)]


@pytest.fixture(scope="module", params=["python3.12", "python3.15"])
def environment(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    checkout = copy_checkout(tmp_path_factory.mktemp("checkout"))
    run(request.param, checkout / "scripts/setup_venv.py", "base")
    return checkout / ".venv"


def test_steer_starts_from_bytecode(environment: Path) -> None:
    assert uncompiled_modules(environment) == []


def test_a_lab_serves_the_guestbook(environment: Path, tmp_path: Path) -> None:
    assert "* installed" in guestbook_page(environment, tmp_path / "config.yaml")
