"""Small commands that need no real nodes."""

import base64
import io
import json
from pathlib import Path
from unittest.mock import AsyncMock

import click
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from steersman_cli.formats import fullness
from steersman_cli.packages import repositories
from tests.sim.undo.world import CLAIM, POD, definition, manifest, workload

TEMPLATES = [{"metadata": {"name": "data"}, "spec": CLAIM}]


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        (manifest("Service", "x", "spec: {ports: [{port: 80, targetPort: 81}]}"), "TargetPort: 81/TCP"),
        (manifest("Secret", "x", "stringData: {password: hunter2}"), "password: 7 bytes"),
        (manifest("LimitRange", "x", "spec: {limits: [{type: Pod, max: {cpu: 2}}]}"), "Pod cpu - 2"),
        (manifest("PersistentVolumeClaim", "x", spec=CLAIM), "Used By: <none>"),
        (workload("ReplicaSet", "x", replicas=2), "Pods Status: 2 Running"),
        (workload("StatefulSet", "x", volumeClaimTemplates=TEMPLATES), "Volume Claims: Name: data"),
        (workload("DaemonSet", "x"), "Desired Number of Nodes Scheduled: 3"),
    ],
)
def test_describe(steer, cluster, namespace, monkeypatch, document, expected):
    monkeypatch.setattr(fullness, "claim_usage", AsyncMock(return_value={}))  # a simulation has no metrics
    cluster.client.create(document, namespace=namespace)
    cluster.settle()
    assert expected in " ".join(steer(f"describe {document['kind']} x").split())


def test_discovery(steer):
    assert "apps/v1" in steer("api-versions").split()
    assert steer("api-resources --api-group batch -o name").split() == ["cronjobs.batch", "jobs.batch"]


def test_set_quota_creates_a_quota_and_keeps_its_other_limits(steer, cluster, namespace):
    steer("set quota team --hard pods=2")
    steer("set quota team --hard secrets=3")
    assert "lots" in steer("set quota team --hard pods=lots", 1)
    assert cluster.client.get("quota", "team", namespace)["spec"]["hard"] == {"pods": "2", "secrets": "3"}


def test_the_last_applied_configuration_changes_without_the_object(steer, monkeypatch):
    steer("create configmap x --from-literal colour=red")
    Path("x.json").write_text(json.dumps(manifest("ConfigMap", "x", "data: {colour: blue}")))
    assert "no last-applied-configuration" in steer("apply set-last-applied -f x.json", 1)
    steer("apply set-last-applied -f x.json --create-annotation")
    monkeypatch.setenv("KUBE_EDITOR", "sed -i s/blue/green/")
    steer("apply edit-last-applied configmap/x")
    assert "colour: green" in steer("apply view-last-applied configmap/x")
    assert steer("get configmap x -o jsonpath={.data.colour}") == "red"
    steer("patch configmap x --patch-file x.json")
    assert steer("get configmap x -o jsonpath={.data.colour}") == "blue"


@pytest.mark.parametrize(
    ("verb", "opposite", "state"), [("approve", "deny", "Approved"), ("deny", "approve", "Denied")]
)
def test_a_decision_about_a_certificate_is_final(steer, cluster, verb, opposite, state):
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=ann"))
    pem = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(Encoding.PEM)
    spec = {"request": base64.b64encode(pem).decode(), "signerName": "example.com/ca", "usages": ["client auth"]}
    cluster.client.create(manifest("certificates.k8s.io/v1/CertificateSigningRequest", verb, spec=spec))
    steer(f"certificate {verb} {verb} {verb}")
    assert f"already {state}" in steer(f"certificate {opposite} {verb}", 1)
    assert [each["type"] for each in cluster.client.get("csr", verb)["status"]["conditions"]] == [state]


def test_only_the_named_chart_repository_is_removed(steer, monkeypatch, tmp_path):
    monkeypatch.setenv("HELM_REPOSITORY_CONFIG", str(tmp_path / "repositories.yaml"))
    repositories.save([{"name": name, "url": f"https://127.0.0.1/{name}"} for name in ("a", "ab")])
    steer("package repo remove a")
    assert "not found" in steer("package repo remove a", 1)
    assert steer("package repo list").split() == ["NAME", "URL", "ab", "https://127.0.0.1/ab"]


def test_drain_deletes_an_empty_dir_only_when_asked(steer, cluster, namespace):
    cluster.settle()
    spec = POD | {"nodeName": "node-2", "volumes": [{"name": "cache", "emptyDir": {}}]}
    cluster.client.create(manifest("Pod", "x", "metadata: {labels: {drained: now}}", spec=spec), namespace=namespace)
    drain = "drain node-2 --force --pod-selector drained"
    assert f"{namespace}/x" in steer(drain, 1)
    assert "deletionTimestamp" not in cluster.client.get("pods", "x", namespace)["metadata"]
    assert "pod/x evicted" in steer(f"{drain} --delete-emptydir-data")
    steer("uncordon node-2")


def test_a_custom_kind_with_a_built_in_name_is_described_field_by_field(steer, cluster, namespace):
    custom = definition("serving.example.com")
    custom["spec"]["names"]["kind"] = "Deployment"
    cluster.client.create(custom)
    cluster.settle()
    cluster.client.create(
        manifest("serving.example.com/v1/Deployment", "x-1", "spec: {maxScale: [1, {a: true}]}"), namespace=namespace
    )
    assert "Max Scale: 1 A: true" in " ".join(steer("describe dbs.serving.example.com x").split())


@pytest.mark.parametrize(("answer", "remaining"), [("y\n", ""), ("\n", "configmap/x\n")])
def test_an_interactive_deletion_needs_a_yes(steer, monkeypatch, answer, remaining):
    steer("create configmap x")
    monkeypatch.setattr("sys.stdin", io.StringIO(answer))
    assert "configmap/x" in steer("delete -i configmap x")
    assert steer("get configmap x -o name --ignore-not-found") == remaining


def test_the_first_rows_of_a_watch_are_aligned(steer, cluster, monkeypatch):
    transport = cluster.async_client.transport
    stream = transport.stream

    async def until_synced(*arguments, **options):
        async for response in stream(*arguments, **options):
            yield response
            if response.synced:
                raise click.Abort

    steer("create secret generic a")
    steer("create secret generic a-much-longer-name")
    monkeypatch.setattr(transport, "stream", until_synced)
    header, *rows = steer("get secrets -w --output-watch-events", 130).splitlines()
    assert [row.index("Opaque") for row in rows] == [header.index("TYPE")] * 2
