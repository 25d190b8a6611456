"""The previous release's `steer` hands over to this one's, and each converts the other's archive for the host's Python.

The tests run in order, on one host.
"""

import json
from pathlib import Path

import pytest

from steersman.version import VERSION
from steersman_installer.system import NEEDRESTART_HOOK
from tests.provisioning.plays import ROOT, Site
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
    trial = Trial(site, "steer")
    trial.install()
    site.on(trial.first, f"cp /etc/{NEEDRESTART_HOOK} /opt/previous-hook")
    return trial


@pytest.fixture(scope="module")
def archive(trial: Trial, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return converted(for_another_python(ROOT), tmp_path_factory.mktemp("new"), by=trial.previous)


def test_the_new_doctor_recognizes_the_previous_servers(trial: Trial) -> None:
    trial.site.unpack("new")

    report = json.loads(trial.site.on(trial.first, "/opt/new/bin/steer doctor -o json || true"))

    services = [finding for finding in report["findings"] if finding["check"] == "services"]
    assert [finding["status"] for finding in services] == ["ok", "ok"], services


def test_the_new_checks_stop_the_previous_steer(trial: Trial, archive: Path) -> None:
    trial.set_switch(on=False)

    done = trial.try_upgrade(str(archive), steer=trial.previous_steer)

    print(done.stderr)
    assert done.returncode == 1
    assert f"Checking the cluster for an upgrade to version {VERSION}" in done.stderr
    assert "error: defaults:" in done.stderr
    trial.expect_upgraded()


def test_the_previous_steer_upgrades_a_cluster_that_passes_them(trial: Trial, archive: Path) -> None:
    trial.set_switch(on=True)

    trial.must_upgrade(str(archive), steer=trial.previous_steer)

    trial.expect_upgraded(trial.first)


def test_the_previous_steer_compiled_the_members_libraries(trial: Trial) -> None:
    assert trial.site.on(trial.first, "find /opt/steersman/current/ -path '*/aiohttp/__pycache__/web.*'")


def test_the_previous_hook_announces_a_restart_with_the_new_release(trial: Trial) -> None:
    assert trial.site.on(trial.first, "/opt/previous-hook 2>&1") == ""


def test_the_new_hook_announces_a_restart_after_a_rollback(trial: Trial) -> None:
    trial.must_upgrade("--rollback")
    trial.expect_upgraded()

    trial.restart_like_needrestart()


def test_the_new_steer_goes_back_to_a_converted_archive(trial: Trial, archive: Path, tmp_path: Path) -> None:
    trial.must_upgrade(str(archive))
    trial.expect_upgraded(trial.first)

    trial.must_upgrade(str(converted(for_another_python(trial.previous), tmp_path, by=ROOT)))

    trial.expect_upgraded()
