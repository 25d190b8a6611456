"""The life of a provisioned cluster: upgraded under load, grown, shrunk, given new certificates, put back to a backup."""

from __future__ import annotations

import base64
import datetime as dt
import json
import shutil
import tarfile
from pathlib import Path

import pytest

from steersman.clock import SystemClock
from steersman_control.ca.files import PkiFolder
from steersman_node.controlplane.credentials import certificate_request
from tests.provisioning.ansibles import each_ansible
from tests.provisioning.commands import NODE_PORT, serve_guestbook
from tests.provisioning.plays import Site, another_release
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.unbounded, pytest.mark.timeout(3600), each_ansible]  # both versions take up to 50 minutes
HOSTS = (3, 2)


class LongAgo(SystemClock):
    def now(self) -> dt.datetime:
        return super().now() - dt.timedelta(days=400)


@pytest.fixture(scope="module", autouse=True)
def served(site: Site) -> None:
    """The cluster, and an application that every node serves at a port."""
    assert site.must_play("site.yml", "--check").changed["control-1"] > 0
    assert site.on(site.topology.controls[0], "ls /opt") == "", "check mode changes nothing"
    assert set(site.must_play("site.yml").failed.values()) == {0}
    again = site.must_play("site.yml", "--check")
    assert set(again.changed.values()) == {0}, again.output
    serve_guestbook(site)


def _output_on(site: Site, node: str, pod: str) -> str:
    """What the image that was built here prints on a node."""
    where = json.dumps({"spec": {"nodeName": node}})
    site.steer("run", pod, "--image=own:v1", "--restart=Never", f"--overrides={where}")
    site.steer("wait", f"pod/{pod}", "--for=jsonpath={.status.phase}=Succeeded", f"--timeout={PATIENCE_S:.0f}s")
    output = site.steer("logs", pod)
    site.steer("delete", "pod", pod)
    return output


def test_an_image_that_is_built_runs_on_every_node(site: Site, tmp_path: Path) -> None:
    shutil.copy("/bin/busybox", tmp_path)
    (tmp_path / "Dockerfile").write_text('FROM scratch\nCOPY busybox /\nCMD ["/busybox", "echo", "built here"]\n')
    site.steer("image", "build", "-t", "own:v1", str(tmp_path))
    for node in site.topology.workers:
        assert _output_on(site, node.name, f"on-{node.name}") == "built here\n"


def test_no_playbook_goes_back_past_the_previous_release(site: Site, tmp_path: Path) -> None:
    _, platform, _ = site.on(site.topology.controls[0], "cat /opt/steersman/current/VERSION").splitlines()
    (tmp_path / "VERSION").write_text(f"0.8.0\n{platform}\nolder\n")
    with tarfile.open(archive := tmp_path / "older.tar.gz", "w:gz") as tar:
        tar.add(tmp_path / "VERSION", "./VERSION")
    for playbook in ("upgrade.yml", "site.yml", "join-node.yml"):
        played = site.play(playbook, steersman_release=str(archive), ignore_checks="all")
        assert "can go back only to" in played.one_line
        assert played.code != 0
        assert not any(played.changed.values())


def test_an_upgrade_fails_no_request_and_restarts_no_container(site: Site, tmp_path: Path) -> None:
    name = another_release(tmp_path / "release.tar.gz")
    before = site.containers()
    with site.load(NODE_PORT) as load:
        site.must_play("upgrade.yml", steersman_release=str(tmp_path / "release.tar.gz"))
    for host in (*site.topology.controls, *site.topology.workers):
        unit = "steersman-control" if host.role == "control" else "steersman-node"
        runs = site.on(
            host,
            (
                f"readlink /opt/steersman/current; tr '\\0' '\\n' </proc/$(systemctl show -P MainPID {unit})/cmdline "
                "| head -n 1"
            ),
        )
        assert runs.count(name) == 2, runs
    print(f"{sum(load.answered.values())} requests answered, {len(load.refused)} failed: {load.refused[:5]}")
    assert load.refused == []
    assert min(load.answered[host.address] for host in site.topology.workers) > 100
    assert site.containers() == before


def test_certificates_are_replaced_while_the_application_is_served(site: Site, tmp_path: Path) -> None:
    member, node = site.topology.controls[0], site.topology.workers[0]
    held = {
        member: ("/etc/steersman/pki/member.crt", "/etc/prometheus/pki/prometheus.crt"),
        node: ("/var/lib/steersman/node/identity.json",),
    }

    def contents() -> list[str]:
        return [site.on(host, f"cat {path}") for host, paths in held.items() for path in paths]

    old, before = contents(), site.containers()
    old_admin = tmp_path / "old-admin"
    site.steer("kubeconfig", "--file", str(old_admin))
    with site.load(NODE_PORT) as load:
        site.must_play("rotate-certs.yml")
    assert "was revoked" in site.run("kubectl", "--kubeconfig", str(old_admin), "get", "--raw", "/api").stderr
    for was, became in zip(old, contents(), strict=True):
        assert was != became
    site.await_scraped()
    assert load.refused == []
    assert site.containers() == before


def test_a_backup_brings_back_what_was_deleted(site: Site, tmp_path: Path) -> None:
    site.steer("create", "configmap", "kept", "--from-literal=a=1")
    site.must_play("backup.yml", backup=str(tmp_path / "backup"))
    before = site.containers()
    site.steer("delete", "configmap", "kept")
    site.must_play("restore.yml", backup=str(tmp_path / "backup"))
    assert json.loads(site.steer("get", "configmap", "kept", "-o", "json"))["data"] == {"a": "1"}
    images = json.loads(site.steer("image", "list", "-o", "json"))["images"]
    assert [image["missing"] for image in images if image["name"].endswith("/own")] == [False]
    site.steer("wait", "node", "--all", "--for=condition=Ready", f"--timeout={PATIENCE_S:.0f}s")
    assert site.containers() == before


def test_a_node_leaves_and_joins_again(site: Site) -> None:
    gone = site.topology.workers[-1]
    site.must_play("drain-and-remove-node.yml", host=gone.name, delete_emptydir_data=True)
    assert gone.name not in site.steer("get", "nodes")
    assert (
        site.on(gone, "ls /opt/steersman /etc/steersman 2>/dev/null; ip -o link | grep -c st- || true").strip() == "0"
    )
    site.must_play("join-node.yml", "--limit", gone.name)
    assert gone.name in site.steer("get", "nodes")


def test_expired_and_revoked_credentials_are_repaired(site: Site) -> None:
    expired, deleted = site.topology.workers[:2]
    identity_file = "/var/lib/steersman/node/identity.json"
    # A host that was switched off for so long that its certificate expired, and that was deleted meanwhile.
    site.on(expired, "systemctl stop steersman-node")
    identity = json.loads(site.on(expired, f"cat {identity_file}"))
    past = PkiFolder(site.secrets / "pki").authority(LongAgo())
    request = certificate_request(base64.b64decode(identity["key"]), expired.name)
    identity["certificate"] = base64.b64encode(past.sign_node(request, expired.name)).decode()
    site.on(expired, f"echo '{json.dumps(identity)}' >{identity_file}")
    site.steer("delete", "node", expired.name, deleted.name)
    admin = site.secrets / "pki" / "admin.crt"
    admin.write_bytes(past.renew_user(admin.read_bytes(), "admin"))
    site.must_play("site.yml")
    site.steer("wait", "node", expired.name, deleted.name, "--for=condition=Ready", "--timeout=1s")


def test_a_member_leaves_and_joins_again(site: Site) -> None:
    gone = site.topology.controls[0]
    site.must_play("drain-and-remove-node.yml", host=gone.name)
    assert gone.name not in site.steer("cluster", "members")
    site.must_play("site.yml")
    members = json.loads(site.steer("cluster", "members", "-o", "json"))
    assert (members["voters"], members["well"]) == (3, 3)
