"""No command or dashboard action reverts what another writer changes between its read and its write."""

import base64
import json
import re
import subprocess
from pathlib import Path

import click
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from steersman.answers import Patch
from steersman.errors import ApiError
from steersman.types.core import ObjectReference
from steersman_cli.commands.insight import dashboardactions as dashboard
from steersman_cli.commands.insight.fix import apply_fix
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.framework.session import Session
from steersman_common.volumes.listing import Volume
from steersman_storage.errors import OperationError
from steersman_storage.updates import update_object
from steersman_storage.volumes import orphaned
from tests.sim.undo.world import CLAIM, definition, manifest, workload

CONTAINERS = {"containers": [{"name": "app", "image": "app:1", "args": ["a"], "env": [{"name": "A", "value": "1"}]}]}
THEIR_VARIABLE = {"op": "add", "path": "/spec/template/spec/containers/0/env/-", "value": {"name": "THEIRS"}}
THEIR_IMAGE = {"op": "replace", "path": "/spec/template/spec/containers/0/image", "value": "theirs:2"}
THEIR_ANNOTATION = {"op": "add", "path": "/metadata/annotations/owner", "value": "THEIRS"}


@pytest.fixture(scope="module", autouse=True)
def _custom_kind(cluster):
    cluster.client.create(definition())
    cluster.settle()


@pytest.fixture(autouse=True)
def _objects(cluster, namespace, tmp_path, monkeypatch):
    """The Deployment web, with two revisions, and the custom object web with the same template."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    deployment = workload("Deployment", "web", CONTAINERS, replicas=0)
    custom = manifest("example.com/v1/Db", "web", spec=deployment["spec"])
    cluster.client.apply([deployment, custom], namespace=namespace, check=True)
    cluster.pause(2)
    cluster.client.patch("deployments", "web", {"spec": {"template": {"spec": {"hostname": "second"}}}}, namespace)
    cluster.pause(2)


@pytest.fixture
def race(cluster, namespace, monkeypatch):
    """Arrange that another writer's JSON patch arrives just before the next write."""
    transport = cluster.async_client.transport
    send = transport.unary
    pending = []

    async def unary(service, method, request, **options):
        if method in ("Patch", "Update") and pending:
            kind, name, operation, subresource = pending.pop()
            await cluster.async_client.patch(kind, name, [operation], namespace, format="json", subresource=subresource)
        return await send(service, method, request, **options)

    monkeypatch.setattr(transport, "unary", unary)
    yield lambda kind, operation, name="web", subresource="": pending.append((kind, name, operation, subresource))
    assert not pending, "nothing was written"


@pytest.fixture
def editor(monkeypatch):
    """Set the replacements that the user makes in the editor."""

    def replacing(old, new):
        def run(command, **_):
            path = Path(command[-1])
            assert old in path.read_text()
            path.write_text(path.read_text().replace(old, new))
            return subprocess.CompletedProcess(command, 0)

        monkeypatch.setattr(subprocess, "run", run)

    return replacing


@pytest.fixture
def stored(cluster, namespace):
    """Return an object as JSON text, without the metadata that repeats its fields."""

    def read(kind, name="web"):
        document = cluster.client.get(kind, name, namespace)
        document["metadata"].pop("managedFields", None)
        document["metadata"].get("annotations", {}).pop("kubectl.kubernetes.io/last-applied-configuration", None)
        return json.dumps(document)

    return read


@pytest.mark.sample(4)
@pytest.mark.parametrize("kind", ["deployments", "dbs"])
@pytest.mark.parametrize(
    ("line", "mine"),
    [
        ("edit {} web", '"value": "mine"'),
        ("set image {} web app=mine:2", "mine:2"),
        ("set env {} web MINE=1", "MINE"),
        ("set resources {} web --limits cpu=123m", "123m"),
        ("set serviceaccount {} web mine", "mine"),
        ("label {} web a=mine", "mine"),
        ("annotate {} web a=mine", "mine"),
    ],
)
def test_both_changes_are_kept(steer, race, editor, stored, kind, line, mine):
    editor('value: "1"', "value: mine")
    race(kind, THEIR_VARIABLE)
    steer(line.format(kind))
    assert "THEIRS" in stored(kind)
    assert mine in stored(kind)


@pytest.mark.parametrize("kind", ["deployments", "dbs"])
@pytest.mark.parametrize(
    ("old", "new", "theirs", "field"),
    [
        ("image: app:1", "image: mine:2", THEIR_IMAGE, "containers[app].image"),
        ("- a\n", "- mine\n", THEIR_IMAGE | {"path": "/spec/template/spec/containers/0/args/0"}, "[app].args"),
    ],
)
def test_an_edit_of_the_same_field_fails_and_its_text_is_stored(
    steer, race, editor, stored, kind, old, new, theirs, field
):
    editor(old, new)
    race(kind, theirs)
    output = steer(f"edit {kind} web", 1)
    assert f"{field} changed in the cluster" in output
    assert "theirs:2" in stored(kind)
    assert new in Path(re.search('stored to "(.*)"', output)[1]).read_text()


def test_an_edit_of_the_last_applied_annotation_keeps_a_concurrent_apply(steer, race, editor, cluster, namespace):
    key = "kubectl.kubernetes.io/last-applied-configuration"
    applied = cluster.client.get("dbs", "web", namespace)["metadata"]["annotations"][key]
    race("dbs", {"op": "add", "path": "/metadata/annotations", "value": {key: applied.replace("app:1", "theirs:2")}})
    editor("replicas: 0", "replicas: 7")
    steer("apply edit-last-applied dbs web")
    output = steer("apply view-last-applied dbs web")
    assert "theirs:2" in output
    assert "replicas: 7" in output


@pytest.mark.parametrize(
    ("line", "theirs", "message"),
    [
        ("annotate deploy web owner=mine", THEIR_ANNOTATION, "--overwrite is false"),
        ("label deploy web a=mine", {"op": "add", "path": "/metadata/labels", "value": {"a": "x"}}, "already has"),
        ("rollout undo deploy/web", THEIR_IMAGE, "changed by someone else"),
        ("rollout restart deploy/web", {"op": "add", "path": "/spec/paused", "value": True}, "paused deployment"),
        (
            "scale deploy/web --current-replicas 0 --replicas 1",
            {"op": "add", "path": "/spec/replicas", "value": 1},
            "was 1",
        ),
    ],
)
def test_a_commands_check_holds_for_the_version_that_it_replaces(steer, race, line, theirs, message):
    race("deployments", theirs)
    assert message in steer(line, 1)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("rollout undo deploy/web", "rolled back"),
        ("rollout pause deploy/web", "paused"),
        ("rollout restart deploy/web", "restarted"),
        ("scale deploy/web --current-replicas 0 --replicas 1", "scaled"),
    ],
)
def test_an_unrelated_change_does_not_fail_a_command(steer, race, stored, line, expected):
    race("deployments", THEIR_ANNOTATION)
    assert expected in steer(line)
    assert "THEIRS" in stored("deployments")


@pytest.mark.parametrize(
    ("line", "mine"), [("taint node {} mine=1:PreferNoSchedule", "mine"), ("cordon {}", "unschedulable")]
)
def test_another_writers_taint_is_kept(steer, race, stored, cluster, line, mine):
    node = cluster.client.list("nodes").items[0]["metadata"]["name"]
    race(
        "nodes", {"op": "add", "path": "/spec/taints", "value": [{"key": "THEIRS", "effect": "PreferNoSchedule"}]}, node
    )
    steer(line.format(node))
    assert "THEIRS" in stored("nodes", node)
    assert mine in stored("nodes", node)
    cluster.client.patch("nodes", node, {"spec": {"taints": None, "unschedulable": None}})


def offered_fix(deployment):
    metadata = deployment["metadata"]
    target = ObjectReference(**page_of(deployment), resource_version=metadata["resourceVersion"])
    body = {"spec": {"template": {"spec": {"containers": [{"name": "app", "image": "fixed:2"}]}}}}
    return Patch(target, body=body, generation=metadata["generation"])


@pytest.mark.usefixtures("steer")
def test_a_fix_is_not_applied_to_a_spec_that_has_just_changed(race, stored):
    patch = offered_fix(json.loads(stored("deployments")))
    race("deployments", THEIR_IMAGE)
    with pytest.raises(click.ClickException, match="ask why again"):
        Session().run(lambda client: apply_fix(client, patch))
    assert "theirs:2" in stored("deployments")


@pytest.mark.usefixtures("steer")
def test_a_fix_keeps_a_change_outside_the_spec(race, stored):
    patch = offered_fix(json.loads(stored("deployments")))
    race("deployments", {"op": "add", "path": "/metadata/labels", "value": {"a": "THEIRS"}})
    Session().run(lambda client: apply_fix(client, patch))
    assert "THEIRS" in stored("deployments")
    assert "fixed:2" in stored("deployments")


@pytest.fixture
def signing_request(cluster, namespace):
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=ann"))
    pem = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(Encoding.PEM)
    spec = {"request": base64.b64encode(pem).decode(), "signerName": "example.com/ca", "usages": ["client auth"]}
    cluster.client.create(manifest("certificates.k8s.io/v1/CertificateSigningRequest", namespace, spec=spec))
    return namespace


def test_a_request_that_has_just_been_denied_is_not_approved(steer, race, stored, signing_request):
    denial = {"op": "add", "path": "/status", "value": {"conditions": [{"type": "Denied", "status": "True"}]}}
    race("csr", denial, signing_request, "approval")
    assert "already Denied" in steer(f"certificate approve {signing_request}", 1)
    assert "Approved" not in stored("csr", signing_request)


def test_an_approval_keeps_another_writers_change(steer, race, stored, signing_request):
    race("csr", {"op": "add", "path": "/metadata/labels", "value": {"a": "THEIRS"}}, signing_request)
    steer(f"certificate approve {signing_request}")
    assert "THEIRS" in stored("csr", signing_request)
    assert "Approved" in stored("csr", signing_request)


@pytest.mark.usefixtures("steer")
def test_compose_stop_records_the_replicas_that_it_replaces(race, stored, cluster, namespace):
    deployment = workload("Deployment", "app", paused=True)  # so that there are no pods to wait for
    deployment["metadata"]["labels"] = {PROJECT: "p"}
    deployment["spec"]["template"]["metadata"]["labels"] |= {SERVICE: "app"}
    cluster.client.create(deployment, namespace=namespace)

    async def stop_and_start(client):
        remover = Remover(client, "p", namespace, print)
        await remover.stop(["app"], None)
        stopped = (await remover.services())["app"]
        assert stopped.is_stopped
        await remover.resume(stopped)

    race("deployments", {"op": "replace", "path": "/spec/replicas", "value": 3}, "app")
    Session().run(stop_and_start)
    assert json.loads(stored("deployments", "app"))["spec"]["replicas"] == 3


@pytest.mark.usefixtures("steer")
def test_a_volume_that_has_just_been_claimed_is_not_erased(race, stored, cluster, namespace):
    selected = {"annotations": {"volume.kubernetes.io/selected-node": "node-1"}}
    cluster.client.create(manifest("PersistentVolumeClaim", "old", metadata=selected, spec=CLAIM), namespace=namespace)
    cluster.settle()
    name = cluster.client.get("pvc", "old", namespace)["spec"]["volumeName"]
    cluster.client.patch("pv", name, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    cluster.client.delete("pvc", "old", namespace)
    cluster.settle()
    volume = Volume(name, "Released", node="", path="", document=cluster.client.get("pv", name))  # no node to wait for
    race("pv", {"op": "replace", "path": "/spec/claimRef", "value": {"namespace": namespace, "name": "new"}}, name)

    with pytest.raises(orphaned.VolumeError, match="has just been bound"):
        Session().run(lambda client: orphaned.delete(client, volume))

    assert "deletionTimestamp" not in stored("pv", name)
    assert json.loads(stored("pv", name))["spec"]["persistentVolumeReclaimPolicy"] == "Retain"


def page_of(document):
    identity = {key: document["metadata"][key] for key in ("name", "namespace", "uid")}
    return {"api_version": document["apiVersion"], "kind": document["kind"], **identity}


@pytest.mark.usefixtures("steer")
@pytest.mark.parametrize("kind", ["deployments", "dbs"])
def test_the_dashboards_editor_merges_lists(race, stored, kind):
    original = stored(kind)
    action = dashboard.Edit(
        **page_of(json.loads(original)), original=original, text=original.replace("app:1", "mine:2")
    )
    race(kind, THEIR_VARIABLE)
    Session().run(action.perform)
    assert "THEIRS" in stored(kind)
    assert "mine:2" in stored(kind)


@pytest.mark.usefixtures("steer")
@pytest.mark.parametrize(
    ("action", "fields"), [(dashboard.RollBack, {}), (dashboard.Restart, {}), (dashboard.Scale, {"replicas": 1})]
)
def test_a_dashboard_action_keeps_another_writers_change(race, stored, action, fields):
    race("deployments", THEIR_ANNOTATION)
    Session().run(action(**page_of(json.loads(stored("deployments"))), **fields).perform)
    assert "THEIRS" in stored("deployments")


@pytest.mark.usefixtures("steer")
def test_an_object_that_was_created_again_is_not_changed(namespace):
    with pytest.raises(OperationError, match="deleted and created again"):
        Session().run(lambda client: update_object(client, "dbs", "web", namespace, dict.clear, uid="former"))


@pytest.mark.usefixtures("steer")
def test_conflicts_end_at_the_timeout(race, namespace, monkeypatch):
    monkeypatch.setattr("steersman._client.conflicts.IMMEDIATE_ATTEMPTS", 1)
    race("dbs", THEIR_IMAGE)
    with pytest.raises(ApiError, match="modified"):
        Session().run(
            lambda client: update_object(client, "dbs", "web", namespace, lambda db: db.update(a=1), timeout=1e-9)
        )


def test_a_rollback_whose_response_was_lost_is_not_repeated(steer, stored, cluster, monkeypatch):
    transport = cluster.async_client.transport
    send = transport.unary

    async def sent_twice(service, method, request, **options):
        if method == "Patch":
            await send(service, method, request, **options)
        return await send(service, method, request, **options)

    monkeypatch.setattr(transport, "unary", sent_twice)
    assert "rolled back" in steer("rollout undo deploy/web")
    assert "second" not in stored("deployments")


def test_variables_come_from_the_namespace_of_the_workload(steer, namespace):
    steer("create configmap settings --from-literal SHOP=open")
    selection = f"deploy -A --field-selector metadata.namespace={namespace} -n default"
    assert "SHOP=open" in steer(f"set env {selection} --from configmap/settings --list --resolve")


def test_several_objects_are_edited_as_one_list(steer, editor, stored):
    editor("image: app:1", "image: mine:2")
    assert steer("edit deploy/web dbs/web").count(" edited") == 2
    assert "mine:2" in stored("dbs")


def test_an_edit_of_comments_alone_changes_nothing(steer, editor):
    editor("spec:\n", "spec: # a comment\n")
    assert "no changes made" in steer("edit dbs web")


@pytest.mark.parametrize(
    ("old", "new"),
    [("name: dns-tcp", "name: renamed"), ("type: NodePort", "type: ClusterIP")],
    ids=["port-name", "type"],
)
def test_an_edit_keeps_ports_that_share_a_number(steer, editor, stored, cluster, namespace, old, new):
    ports = "[{name: dns, port: 53, protocol: UDP}, {name: dns-tcp, port: 53}]"
    cluster.client.create(manifest("Service", "dns", f"spec: {{type: NodePort, ports: {ports}}}"), namespace=namespace)
    editor(old, new)
    steer("edit service dns")
    assert new.split()[1] in stored("services", "dns")
    assert [port["protocol"] for port in json.loads(stored("services", "dns"))["spec"]["ports"]] == ["UDP", "TCP"]


def test_the_scale_subresource_is_edited(steer, editor, stored):
    steer("scale deploy/web --replicas 1")
    editor("spec:\n  replicas: 1", "spec:\n  replicas: 2")
    assert 'Patch: {"spec":{"replicas":2}}' in steer("edit deploy web --subresource scale --output-patch")
    assert json.loads(stored("deployments"))["spec"]["replicas"] == 2
