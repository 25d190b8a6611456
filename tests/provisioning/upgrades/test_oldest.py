"""A cluster and its pods go from the oldest release that can be upgraded, through the previous release, to this one."""

import pytest

from tests.provisioning.plays import Site
from tests.provisioning.upgrades.trial import Trial

HOSTS = (3, 1)
pytestmark = [
    pytest.mark.xdist_group("releases"),
    pytest.mark.release,
    pytest.mark.needs("history"),
    pytest.mark.timeout(1800),
]
OLDEST = "0.2.0"


def test_two_upgrades_disturb_no_application(site: Site) -> None:
    trial = Trial(site, "ansible", OLDEST)
    trial.run(trial.install, trial.fill, trial.bridge, trial.correct, trial.upgrade_with_previous_steer, trial.replace)
