"""The playbooks with archives of both versions that were built for another Python. The tests run in order, on one host."""

from pathlib import Path

import pytest

from tests.provisioning.plays import RELEASE, ROOT, Site
from tests.provisioning.upgrades.archives import converted, for_another_python
from tests.provisioning.upgrades.trial import Trial

HOSTS = (1, 0)
pytestmark = [
    pytest.mark.xdist_group("releases"),
    pytest.mark.release,
    pytest.mark.needs("history"),
    pytest.mark.timeout(1800),
]


@pytest.fixture(scope="module")
def trial(site: Site) -> Trial:
    trial = Trial(site, "ansible")
    trial.install()
    return trial


def test_the_previous_playbooks_cannot_skip_the_new_checks(trial: Trial) -> None:
    played = trial.site.play(str(trial.previous / "ansible/upgrade.yml"), steersman_release=str(RELEASE))

    assert (played.code, "use the playbooks of the newer version" in played.one_line) == (2, True), played.output
    trial.expect_upgraded()


def test_an_upgrade_converts_the_new_archive(trial: Trial, tmp_path: Path) -> None:
    archive = converted(for_another_python(ROOT), tmp_path, by=ROOT)

    trial.site.must_play("upgrade.yml", steersman_release=str(archive))

    trial.expect_upgraded(trial.first)


def test_a_rollback_converts_the_previous_archive(trial: Trial, tmp_path: Path) -> None:
    archive = converted(for_another_python(trial.previous), tmp_path, by=ROOT)

    trial.site.must_play("upgrade.yml", steersman_release=str(archive))

    trial.expect_upgraded()
