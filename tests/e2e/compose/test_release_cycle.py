"""A Compose project's whole cycle of releases, in brief. `test_releases.py` and `test_host_names.py` have the details."""

from __future__ import annotations

from pathlib import Path

from tests.e2e.compose.shop import Shop, page
from tests.e2e.raised import Lab


def test_a_project_is_built_published_released_and_rolled_back(lab: Lab, namespace: str, tmp_path: Path) -> None:
    shop = Shop(lab, tmp_path, namespace)
    shop.release(1)
    assert shop.served() == page(1)

    shop.release(2, "migration")
    assert shop.request() == (200, page(1)), "a refused release leaves the running one"

    shop.release(3)
    assert shop.served() == page(3)

    shop.run("rollback")
    assert shop.served() == page(1)
    shop.run("down", "--volumes")
