"""The upgrade checks for the switches and exemptions that are gone."""

from __future__ import annotations

import datetime as dt
import json
import subprocess
from unittest.mock import Mock

import pytest

from steersman.document import annotations_of
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_common.settings import DEFAULTS, RETIRED_SWITCHES
from steersman_control.ingress.claims import digest
from steersman_installer import restore
from steersman_installer.upgradecheck import downgrade, hosts
from steersman_installer.upgradecheck.report import examine
from tests.support.clusters import bootstrapped
from tests.unit.installer.clusters import affected, cluster_of, old_cluster

EXTERNAL, SOURCES = "steersman.io/external-addresses", "steersman.io/check-source-addresses"
ADOPTED = dict.fromkeys(RETIRED_SWITCHES, "true") | {EXTERNAL: "false"}
ANNOTATE = "steer annotate namespace kube-system --overwrite"


def system(annotations):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system", "annotations": annotations}}


def texts(name, cluster):
    return [(item.description, item.breaks) for item in affected(name, cluster)]


# --- defaults ---


def test_each_missing_switch_stops_the_upgrade():
    assert not affected("defaults", old_cluster(system(DEFAULTS | ADOPTED)))
    errors = [text for text, breaks in texts("defaults", old_cluster(system({}))) if breaks]
    assert len(errors) == 16
    assert f"source-address-check can no longer be off: {ANNOTATE} {SOURCES}=true" in errors
    assert [text for text in errors if "can no longer" not in text] == [
        f"external-addresses needs your choice: `{ANNOTATE} {EXTERNAL}=true`, or to keep it off, `{ANNOTATE} {EXTERNAL}=false`"
    ]


def test_a_switch_that_is_false_stops_the_upgrade():
    [(text, breaks)] = texts("defaults", old_cluster(system(DEFAULTS | ADOPTED | {SOURCES: "false"})))
    assert breaks
    assert text.endswith(f"{ANNOTATE} {SOURCES}=true")


def test_the_settings_that_turn_on_are_warnings():
    found = texts("defaults", old_cluster(system(ADOPTED)))
    assert [(text.partition(" turns on")[0], breaks) for text, breaks in found] == [
        ("fast-scale-up", False),
        ("the image quota", False),
        ("the trash", False),
    ]


async def test_an_ignored_check_writes_the_annotations_when_the_upgrade_starts(monkeypatch):
    async def upgrade(**options):
        report = await examine(client, dt.datetime(2026, 1, 1, tzinfo=dt.UTC), facts={}, **options)
        annotations = annotations_of(await client.get("namespaces", "kube-system"))
        return report.stops_upgrade, annotations[SOURCES], annotations.get(EXTERNAL)

    client = await cluster_of(PREVIOUS_RELEASE, monkeypatch)
    await client.patch("namespaces", "kube-system", system({SOURCES: "false", EXTERNAL: None}))
    assert await upgrade(start=True) == (True, "false", None)
    assert await upgrade(ignored=["defaults"]) == (False, "false", None)
    assert await upgrade(start=True, ignored=["defaults"]) == (False, "true", "true")


async def test_a_rollback_is_refused_if_it_would_turn_the_trash_off():
    client = await bootstrapped()
    await client.patch("namespaces", "kube-system", system({"steersman.io/trash-period": None}))
    report = await downgrade.examine(client, ["missing-settings"], ())
    assert report.errors == ["missing-settings"]
    assert report.findings[0].objects == [
        "steer annotate namespace kube-system --overwrite steersman.io/trash-period=72h"
    ]


def test_a_restore_names_the_defaults_that_its_backup_lacks():
    host = Mock()
    restore._name_new_defaults(host, Mock(objects=[system(ADOPTED | DEFAULTS)]))
    host.warn.assert_not_called()
    restore._name_new_defaults(host, Mock(objects=[system(ADOPTED | DEFAULTS | {SOURCES: "false"})]))
    assert "which will apply: check-source-addresses. " in host.warn.call_args.args[0]


# --- private ports ---

OPEN_UFW = "ufw delete allow 6443,7444/tcp"
PRIVATE_UFW = "ufw delete allow from 10.0.0.0/8 to any port 7444 proto tcp"
OPEN_FIREWALLD = "firewall-cmd --zone=work --remove-port=7444/tcp"


def host(folder, *, record=(), file="", health_check="false", address="10.9.9.9"):
    """A cluster whose member has reported its facts with the real script."""
    for name in ("units", "my etc/pki", "data/node"):
        (folder / name).mkdir(parents=True)
    (folder / "units/steersman-control.service").write_text(
        f'ExecStart=/bin/steer-control run \\\n  --pki-dir "{folder}/my etc/pki" \\\n  --raft-listen {address}:7444\n'
    )
    (folder / "units/steersman-node.service").write_text(
        f"ExecStart=/bin/steer-node run \\\n  --data-dir {folder}/data/node \\\n  --address {address}\n"
    )
    (folder / "my etc/firewall").write_text("".join(f"{line}\n" for line in record))
    if file:
        (folder / "data/node" / file).touch()
    script = hosts.SCRIPT.read_text().replace("/etc/systemd/system", f"{folder}/units")
    facts = subprocess.run(["sh"], input=script, capture_output=True, text=True, check=True).stdout
    cluster = old_cluster(system({"steersman.io/proxy-health-check": health_check}), facts=facts)
    cluster.members["control-1"] = address
    return cluster


@pytest.mark.parametrize(
    "state",
    [
        {},
        {"record": [OPEN_UFW, PRIVATE_UFW]},
        {"record": [OPEN_UFW], "health_check": "true", "file": "public-ports"},
        {"record": [OPEN_UFW], "health_check": "true", "file": "private-ports"},
        {"record": [OPEN_UFW], "health_check": "true", "address": "203.0.113.9"},
    ],
)
def test_a_host_needs_no_choice_unless_it_is_private_and_open(tmp_path, state):
    assert not affected("private-ports", host(tmp_path, **state))


@pytest.mark.parametrize(
    ("record", "admission"),
    [
        (OPEN_UFW, "sudo ufw allow from 10.0.0.0/8 to any port 6443,7444 proto tcp"),
        (OPEN_FIREWALLD, "sudo firewall-cmd --permanent --zone=work '--add-rich-rule="),
    ],
)
def test_private_sources_are_admitted_before_the_open_rule_is_removed(tmp_path, record, admission):
    [(text, breaks)] = texts("private-ports", host(tmp_path, record=[record]))
    assert breaks
    assert text.index(admission) < text.index(f"sudo {record}") < text.index(f"{tmp_path}/data/node/private-ports")


def test_a_nodes_health_check_needs_a_choice(tmp_path):
    [(text, breaks)] = texts("private-ports", host(tmp_path, health_check="true"))
    assert breaks
    assert f"TCP 10256. To keep them open: `sudo install -D -m 644 /dev/null {tmp_path}/data/node/public-ports`" in text


# --- the Ingress ledger ---


def ingress(namespace, host_name, path, share="", **spec):
    rule = {"host": host_name, "http": {"paths": [{"path": path, "pathType": "Prefix"}]}}
    metadata = {"name": namespace, "namespace": namespace, "annotations": {"steersman.io/share-hosts-with": share}}
    return {"kind": "Ingress", "metadata": metadata, "spec": {"rules": [rule], **spec}}


def event(uid, message, reason=""):
    metadata = {"name": "e", "namespace": "a"}
    return {"kind": "Event", "metadata": metadata, "involvedObject": {"uid": uid}, "message": message, "reason": reason}


def ledger(*tenants, number=0):
    data = {"claims.json": json.dumps({"seniority": {digest(*tenant): number for tenant in tenants}})}
    return {"kind": "ConfigMap", "metadata": {"name": "ingress-claims", "namespace": "kube-system"}, "data": data}


def test_a_tolerated_overlap_is_shared_by_the_earlier_object():
    overlap = (
        "the route for path '/api' of host shop.example in namespace b conflicts with the route for path '/' of host "
        "shop.example. It is served because both predate the upgrade. To allow it, add that namespace"
    )
    refused = overlap.replace("served because both predate the upgrade", "refused")
    events = event("a", overlap), event("a", refused), event("deleted", overlap)
    [(text, breaks)] = texts("ingress-exemptions", old_cluster(ingress("a", "shop.example", "/", "c"), *events))
    assert breaks
    assert text.endswith("ingress/a --overwrite steersman.io/share-hosts-with=c,b -n a && steer delete event e -n a")


def test_a_backend_that_policies_forbid_stops_the_upgrade():
    message = "the backend Service b/auth is served only because it predates the upgrade: the NetworkPolicies say no"
    [(text, breaks)] = texts("ingress-exemptions", old_cluster(ingress("a", "a.example", "/"), event("a", message)))
    assert breaks
    assert "Service b/auth" in text


@pytest.mark.parametrize(
    ("path", "share", "number", "expected"),
    [("/x", "", 0, [True]), ("/", "", 0, []), ("/x", "w", 0, []), ("/x", "", 1, [])],
)
def test_requests_that_would_no_longer_reach_a_wildcard_stop_the_upgrade(path, share, number, expected):
    claims = ledger(("w", "*.example"), ("a", "a.example"), number=number)
    cluster = old_cluster(claims, ingress("w", "*.example", "/"), ingress("a", "a.example", path, share))
    assert [breaks for _, breaks in texts("ingress-exemptions", cluster)] == expected


def test_a_certificate_for_a_host_of_two_namespaces_gets_a_warning():
    claims = ledger(("a", "a.example"), ("b", "a.example"))
    secure = ingress("a", "a.example", "/a", tls=[{"hosts": ["a.example"]}])
    [(text, breaks)] = texts("ingress-exemptions", old_cluster(claims, secure, ingress("b", "a.example", "/b")))
    assert not breaks
    assert text.endswith("steer annotate ingress/b --overwrite steersman.io/share-hosts-with=a -n b")


# --- probes ---

LOOPBACK_EVENT = event("p", "Port 80 answers probes or hooks at 127.0.0.1", "ListensOnLoopback")


def daemon(**probes):
    container = {"name": "app", "ports": [{"name": "web", "containerPort": 80}], **probes}
    spec = {"hostNetwork": True, "nodeName": "n", "containers": [container]}
    owner = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "d", "uid": "d", "controller": True}
    return (
        {"kind": "DaemonSet", "metadata": {"name": "d", "namespace": "a"}, "spec": {"template": {"spec": spec}}},
        {"kind": "Pod", "metadata": {"name": "p", "namespace": "a", "ownerReferences": [owner]}, "spec": spec},
    )


def test_only_the_probes_of_the_reported_port_get_a_host():
    objects = daemon(livenessProbe={"httpGet": {"port": "web"}}, readinessProbe={"tcpSocket": {"port": 81}})
    assert not affected("loopback-probes", old_cluster(*objects))
    assert not affected("loopback-probes", old_cluster(LOOPBACK_EVENT))
    [(text, breaks)] = texts("loopback-probes", old_cluster(*objects, LOOPBACK_EVENT))
    container = '{"name":"app","livenessProbe":{"httpGet":{"host":"127.0.0.1"}}}'
    patch = '{"spec":{"template":{"spec":{"containers":[' + container + "]}}}}"
    assert breaks
    assert text.endswith(f"steer patch daemonset/d -p '{patch}' -n a")


def test_a_startup_probe_whose_event_may_have_expired_gets_a_warning():
    [(text, breaks)] = texts("loopback-probes", old_cluster(*daemon(startupProbe={"tcpSocket": {"port": 80}})))
    assert not breaks
    assert text.startswith("daemonset/d -n a, if port 80")
