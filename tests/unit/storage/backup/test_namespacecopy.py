"""Nothing in the copy of a namespace acts on the original."""

from __future__ import annotations

import base64
import json
from typing import Any

import pytest

from steersman.goyaml import load
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _contents, _environment
from steersman_common.annotations import DNS_GROUP
from steersman_common.changes import LAST_APPLIED
from steersman_common.network.podsources import ALLOWED_SOURCES
from steersman_common.pods.composereleases import OBJECTS_KEY, RELEASE
from steersman_common.volumes.local import PROVISIONED_BY
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring.namespacecopy import NamespaceCopy
from tests.support.objects import saved


def copied(document: dict[str, Any]) -> dict[str, Any]:
    others = [
        saved("Service", "db"),
        saved("PersistentVolume", "pvc-1", metadata={"annotations": {PROVISIONED_BY: "x"}}),
    ]
    before = json.dumps(document)
    result = NamespaceCopy("shop", "copy", others, ()).convert(document)
    assert json.dumps(document) == before
    return result


@pytest.mark.parametrize(
    "text",
    [
        "postgres://shop@db.NS.svc.cluster.local/shop",
        "db-0.db.NS:5432,$(POD).peers.NS.svc",
        "kubectl delete pods --all -n NS; echo -n shop",
        "--namespace=NS --user=system:serviceaccount:NS:app",
        'watchNamespace: "NS"',
        "shop db.shop.example.com db.shop-2.svc mydb.shop www.shop",
    ],
)
def test_only_references_to_the_namespace_are_redirected(text: str) -> None:
    before, after = text.replace("NS", "shop"), text.replace("NS", "copy")
    assert copied(saved("ConfigMap", "c", data={"key": before}))["data"] == {"key": after}
    secret = copied(saved("Secret", "s", data={"key": base64.b64encode(before.encode()).decode(), "binary": "/w=="}))
    assert secret["data"] == {"key": base64.b64encode(after.encode()).decode(), "binary": "/w=="}


@pytest.mark.parametrize(
    ("kind", "before", "after"),
    [
        ("CronJob", "{}", "{suspend: true}"),
        ("Job", "{}", "{suspend: true}"),
        ("PersistentVolumeClaim", "{volumeName: pvc-1}", "{}"),
        ("PersistentVolumeClaim", "{volumeName: nas}", "{volumeName: nas-copy}"),
        ("Service", "{externalIPs: [a], loadBalancerIP: b, ports: [{nodePort: 30000}]}", "{ports: [{}]}"),
        ("Service", "{externalName: db.shop.svc}", "{externalName: db.copy.svc}"),
        ("Ingress", "{defaultBackend: {}}", "{defaultBackend: {}, rules: [{host: '*.copy.invalid'}]}"),
        (
            "Ingress",
            "{rules: [{host: a}], tls: [{hosts: [a]}]}",
            "{rules: [{host: a.copy.invalid}], tls: [{hosts: [a.copy.invalid]}]}",
        ),
        ("Gateway", "{addresses: [a], listeners: [{protocol: TCP}]}", "{listeners: [{protocol: TCP}]}"),
        ("HTTPRoute", "{parentRefs: [{namespace: shop}]}", "{parentRefs: [{namespace: copy}]}"),
        (
            "HTTPRoute",
            "{parentRefs: [{namespace: x}]}",
            "{parentRefs: [{namespace: x}], hostnames: ['*.copy.invalid']}",
        ),
        ("TCPRoute", "{parentRefs: [{namespace: x}]}", "{parentRefs: []}"),
        (
            "NetworkPolicy",
            "{matchLabels: {kubernetes.io/metadata.name: shop, namespace: shop}}",
            "{matchLabels: {kubernetes.io/metadata.name: copy, namespace: shop}}",
        ),
        (
            "Pod",
            "{containers: [{args: [-n, shop, shop], env: [{name: NAMESPACE, value: shop}], ports: [{hostPort: 80}]}]}",
            "{containers: [{args: [-n, copy, shop], env: [{name: NAMESPACE, value: copy}], ports: [{}]}]}",
        ),
        (
            "Pod",
            "{containers: [{volumeMounts: [{name: v}]}], volumes: [{name: v, nfs: {path: /}}]}",
            "{containers: [{volumeMounts: [{name: v}]}], volumes: [{name: v, emptyDir: {}}]}",
        ),
        (
            "Pod",
            "{hostNetwork: true, hostPID: true, containers: [{ports: [{hostPort: 80}], securityContext: {privileged: true}}]}",
            "{hostNetwork: false, hostPID: false, containers: [{ports: [{}], securityContext: {privileged: false}}]}",
        ),
        (
            "Pod",
            "{containers: [], volumes: [{name: a, hostPath: {path: /run/dbus}}, {name: b, hostPath: {path: /etc/ssl}}]}",
            "{containers: [], volumes: [{name: a, emptyDir: {}}, {name: b, hostPath: {path: /etc/ssl}}]}",
        ),
    ],
)
def test_a_copy_shares_no_work_storage_host_or_address(kind: str, before: str, after: str) -> None:
    document = saved(kind, "a", "batch/v1" if "Job" in kind else "v1", spec=load(before))
    assert copied(document)["spec"] == load(after)


def test_an_operator_is_not_asked_for_the_nodes_network() -> None:
    document = saved("Database", "main", "example.com/v1", spec={"pods": {"hostNetwork": True}})
    assert copied(document)["spec"] == {"pods": {"hostNetwork": False}}


def test_a_copy_cannot_send_from_other_addresses() -> None:
    namespace = saved("Namespace", "shop", metadata={"uid": "1", "annotations": {ALLOWED_SOURCES: "10.8.0.0/24"}})
    assert copied(namespace)["metadata"]["annotations"] == {}


def test_a_copy_grants_its_roles_to_its_own_accounts() -> None:
    subjects = "[{name: a, namespace: shop}, {name: ci, namespace: tools}, {name: 'system:serviceaccounts:shop'}]"
    assert copied(saved("RoleBinding", "b", subjects=load(subjects)))["subjects"] == load(
        subjects.replace("shop", "copy")
    )


def test_a_copy_has_neither_the_reserved_hosts_nor_the_applied_manifest_of_the_original() -> None:
    applied = json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
    annotations = {"steersman.io/reserved-hosts": "shop.example", LAST_APPLIED: applied}
    assert "shop" not in str(copied(saved("Namespace", "shop", metadata={"uid": "1", "annotations": annotations})))


def test_an_unreadable_release_record_is_not_copied() -> None:
    with pytest.raises(BackupError, match="cannot be read"):
        copied(saved("Secret", "r", metadata={"labels": {"owner": "helm", "name": "app"}}, data={"release": "AAAA"}))


def test_a_rollback_in_a_copy_gets_neither_the_hosts_nor_the_files_of_the_original() -> None:
    web = {"image": "web", "x-ports": ["shop.example.com:80"], "privileged": True, "restart": "always"}
    web["volumes"] = [{"type": "bind", "source": "/tmp", "target": "/state"}]
    project = Project("shop", {"name": "shop", "services": {"web": web}}, ())
    contents = _contents.of_conversion(convert(project, local=True, publish=True), project, ["web"])
    record = record_of(contents)

    plan = _contents.decode(base64.b64decode(copied(record)["binaryData"][OBJECTS_KEY]), "shop", "copy").services["web"]
    (ingress,) = [part for part in plan.parts if part["kind"] == "Ingress"]
    assert ingress["spec"]["rules"][0]["host"] == "shop.example.com.copy.invalid"
    assert "hostPath" in contents.services["web"].template["spec"]["volumes"][0]
    assert "hostPath" not in plan.template["spec"]["volumes"][0]
    assert not plan.template["spec"]["containers"][0]["securityContext"]["privileged"]


def test_a_copy_does_not_get_the_originals_devices() -> None:
    web = {"image": "web", "user": "app", "devices": [{"source": "/dev/sdb"}]}
    project = Project("shop", {"name": "shop", "services": {"web": web}}, ())
    spec = convert(project, local=True).services["web"][-1]["spec"]
    template = copied(saved("Deployment", "web", "apps/v1", spec=spec))["spec"]["template"]
    options = json.loads(template["metadata"]["annotations"]["steersman.io/container-options"])
    assert (options["user"], options.get("devices")) == ("app", None)


def record_of(contents: _contents.Contents) -> dict[str, Any]:
    encoded = base64.b64encode(_contents.encode(contents)).decode()
    return saved("ConfigMap", "r", metadata={"labels": {RELEASE: "1"}}, binaryData={OBJECTS_KEY: encoded})


def test_a_copy_leaves_the_networks_that_the_original_shares_with_other_projects() -> None:
    namespace = saved("Namespace", "shop", metadata={"labels": {DNS_GROUP + "edge": "true", "team": "a"}})
    assert copied(namespace)["metadata"]["labels"] == {"team": "a"}
    record = copied(record_of(_contents.Contents(dns_groups=["edge"])))
    assert _contents.decode(base64.b64decode(record["binaryData"][OBJECTS_KEY]), "shop", "copy").dns_groups == []


@pytest.mark.parametrize("is_recorded", [False, True], ids=["running", "of an earlier release"])
def test_a_compose_variable_is_redirected_by_its_name(is_recorded: bool) -> None:
    container = {"env": [{"name": "WATCH_NAMESPACE", "value": "shop"}, {"name": "POSTGRES_DB", "value": "shop"}]}
    secret = saved("Secret", "web.env.0123456789", data=_environment.move_out(container, "web.env.0123456789"))
    user = saved("Deployment", "web", spec={"template": {"spec": {"containers": [container]}}})
    if is_recorded:
        user = record_of(_contents.Contents(services={"web": _contents.Plan(workload=user)}))

    data = NamespaceCopy("shop", "copy", [user, secret], ()).convert(secret)["data"]
    assert [base64.b64decode(value) for value in data.values()] == [b"copy", b"shop"]
