"""The playbooks take three members and two nodes from the previous release to this one, and back."""

import pytest

from tests.provisioning.plays import Site
from tests.provisioning.upgrades.trial import Trial

HOSTS = (3, 1)
DEVICES = ("loop-control",)  # for the Compose project's disk image
pytestmark = [
    pytest.mark.xdist_group("releases"),
    pytest.mark.release,
    pytest.mark.needs("history"),
    pytest.mark.timeout(1800),
]


def test_an_upgrade_and_its_rollback_disturb_no_application(site: Site) -> None:
    trial = Trial(site, "ansible")
    trial.run(trial.install, trial.fill, trial.refuse, trial.correct, trial.upgrade)
    trial.run(trial.remount, trial.rollback, trial.remount)
