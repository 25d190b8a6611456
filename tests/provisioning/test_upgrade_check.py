"""The upgrade checks against a real cluster of version 0.2.0, installed by its own playbook."""

from __future__ import annotations

import json
import shlex

import pytest
import yaml

from tests.provisioning.plays import ROOT, Site
from tests.provisioning.upgrades import ARCHIVE, HOST_FINDINGS, released
from tests.unit.installer.checks import CASES, FINDINGS, UNAFFECTED

HOSTS = (1, 1)
pytestmark = [pytest.mark.suite("releases"), pytest.mark.needs("history"), pytest.mark.timeout(1800)]
GROUPS = {
    "apps/v1": ("Deployment",),
    "batch/v1": ("CronJob",),
    "networking.k8s.io/v1": ("Ingress", "NetworkPolicy", "ServiceCIDR"),
    "gateway.networking.k8s.io/v1": ("Gateway", "TCPRoute"),
    "rbac.authorization.k8s.io/v1": ("ClusterRole", "Role"),
    "admissionregistration.k8s.io/v1": ("ValidatingWebhookConfiguration",),
    "storage.k8s.io/v1": ("CSINode",),
    "steersman.io/v1": ("PythonPolicy",),
}


def apply(site: Site, documents: list[dict]) -> None:
    versions = {kind: version for version, kinds in GROUPS.items() for kind in kinds}
    path = site.home / "objects.yaml"
    path.write_text(yaml.safe_dump_all({"apiVersion": versions.get(item["kind"], "v1")} | item for item in documents))
    site.steer("apply", "-f", str(path))


def check(site: Site) -> dict[str, str]:
    ssh = shlex.join([*site.lab.ssh(site.topology.controls[0], "")[:-2], "root@{address}"])
    steer = (str(ROOT / ".venv/bin/steer"), "--config", str(site.secrets / "config.yaml"))
    done = site.run(*steer, "cluster", "upgrade", "--check", "--ssh", ssh, "-o", "json")
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    results = {finding["check"]: finding["status"] for finding in report["findings"]}
    assert report["notChecked"] == {}
    assert done.returncode == ("error" in results.values())
    return results


@pytest.fixture(scope="module", autouse=True)
def _old_cluster(site: Site) -> None:
    site.leave_out_monitoring()
    old = released("0.2.0")
    site.must_play(str(old / "ansible/site.yml"), steersman_release=str(old / ARCHIVE))
    apply(site, UNAFFECTED)


@pytest.mark.parametrize("count", [0, 10, len(CASES)])
def test_exactly_the_changes_that_apply_are_named(site: Site, count: int) -> None:
    names = list(CASES)[:count]
    if names:
        apply(site, [document for name in names for document in CASES[name]])
    assert set(check(site)) - HOST_FINDINGS == {finding for name in names for finding in FINDINGS[name]}


def test_errors_stop_the_command_and_the_playbook_until_they_are_accepted(site: Site) -> None:
    apply(site, CASES["proxy-backends"])
    errors = ",".join(name for name, status in check(site).items() if status == "error")
    control = site.topology.controls[0]
    site.unpack("new", control)
    assert "nothing was upgraded" in site.on(control, "! /opt/new/bin/steer cluster upgrade 2>&1")
    assert f"-e ignore_checks={errors}" in site.play("upgrade.yml").one_line
    assert "0.2.0" in site.on(control, "cat /opt/steersman/current/VERSION")
    site.on(control, f"/opt/new/bin/steer cluster upgrade --ignore-check={errors}")
    assert "it has already begun" in site.must_play("upgrade.yml").one_line
    assert "Adopted" in site.steer("cluster", "defaults", "--adopt", "volume-trash")
