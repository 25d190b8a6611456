"""A new user's first hour in a lab, from `./quickstart` to `steer lab down`. `tests/support/newcomer.py` has the steps.

`tests/provisioning/test_archive.py` takes the same steps on installed hosts.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_lab.topology import Topology
from tests.check.needs import NEEDS
from tests.e2e.hosts.workstation import workstation
from tests.e2e.monitored.programs import PROMETHEUS
from tests.support import newcomer
from tests.support.manual import Block

INSTALLATION_S = 900
pytestmark = [pytest.mark.release, pytest.mark.timeout(4 * INSTALLATION_S)]


def rename_default_lab(clone: Path, name: str) -> None:
    """The pages' lab is called `lab`, and so may be a developer's, which the tutorial would delete."""
    for file, text in (
        ("lab/steersman_lab/commands/options.py", 'DEFAULT = "{}"'),
        ("quickstart", '"--cluster", "{}"'),
    ):
        source = (clone / file).read_text()
        assert text.format("lab") in source
        source = source.replace(text.format("lab"), text.format(name))
        (clone / file).write_text(source.replace("--cluster lab", f"--cluster {name}"))


@pytest.mark.skipif(not PROMETHEUS.exists(), reason=NEEDS["prometheus3"].remedy)
def test_a_reader_follows_the_readme_the_tutorial_and_the_ingress_guide() -> None:
    with workstation() as station:
        name = station.new_lab()
        reader = newcomer.arrive(station)
        newcomer.publish_monitoring_images(station)
        rename_default_lab(reader.clone, name)

        reader.follow(newcomer.journey(), INSTALLATION_S)

        assert not Topology(name).directory.exists()


def test_setup_repairs_an_environment_in_which_the_light_installation_replaced_the_full_one() -> None:
    with workstation() as station:
        reader = newcomer.arrive(station)
        steps = [
            ("scripts/setup --base; export PATH=$PWD/.venv/bin:$PATH; pip install ./light", "", ""),
            ("steer lab examples", "fails", f"run `'{reader.clone}/scripts/setup' --base`"),
            ("scripts/setup --base", "expect", "restoring it"),
            ("steer-node --help; steer-control --help; steer lab examples", "expect", str(reader.clone / "examples")),
        ]

        reader.follow([Block("terminal", "", "sh", *step) for step in steps], INSTALLATION_S)
