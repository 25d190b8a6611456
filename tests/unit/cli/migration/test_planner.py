"""The plan of a migration, for prepared source clusters."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any
from unittest.mock import AsyncMock, Mock

import click
import pytest

from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman.types import Node
from steersman.v1.scheduling_pb2 import FitRequest, FitResponse
from steersman_cli.commands.admin import migrate
from steersman_cli.migration import migrator, planner, reader, rehearsal, stopping, workloads
from steersman_cli.migration.inventory import Inventory, title
from steersman_cli.migration.plan import COMPLETED, DATA_NODE, EXCLUDED, MIGRATED_FROM, Level, Options, Plan
from steersman_cli.migration.source import MigrationError
from steersman_common.volumes import failover, local, standardclass
from steersman_common.volumes.builder import Settings
from steersman_common.volumes.local import FINGERPRINT
from steersman_control.scheduler import fit
from steersman_control.scheduler.decide import Profile
from steersman_control.scheduler.nodes import NodeTable


def make(path: str, api_version: str = "v1", metadata: Document | None = None, **fields: Any) -> Document:
    *namespace, kind, name = path.split("/")
    metadata = {"name": name, "uid": path, **({"namespace": namespace[0]} if namespace else {}), **(metadata or {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def pod_spec(*claims: str, **fields: Any) -> Document:
    container = {"name": "c", "image": "web", "volumeMounts": [{"name": name, "mountPath": name} for name in claims]}
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims]
    return {"containers": [container], "volumes": volumes, **fields}


def workload(
    path: str = "shop/Deployment/web", *claims: str, metadata: Document | None = None, **fields: Any
) -> Document:
    template = {"metadata": {"labels": {"app": "web"}}, "spec": pod_spec(*claims, **fields)}
    return make(path, "apps/v1", metadata, spec={"replicas": 3, "template": template})


def bound(name: str = "data", claim: Document | None = None, **volume: Any) -> list[Document]:
    spec = {"volumeName": name, "accessModes": ["ReadWriteOnce"], "storageClassName": "fast"}
    spec["resources"] = {"requests": {"storage": "1Gi"}}
    volume = {"capacity": {"storage": "1Gi"}, "persistentVolumeReclaimPolicy": "Delete", **volume}
    return [
        merge_patch(make(f"shop/PersistentVolumeClaim/{name}", spec=spec, status={"phase": "Bound"}), claim or {}),
        make(f"PersistentVolume/{name}", spec=volume, status={"phase": "Bound"}),
    ]


def operator(namespace: str, group: str) -> list[Document]:
    return [
        make(f"Namespace/{namespace}"),
        make("CustomResourceDefinition/things", spec={"group": group, "names": {"kind": "Thing"}}),
        make("ClusterRole/operator", rules=[{"apiGroups": [group], "verbs": ["*"]}]),
        make(
            "ClusterRoleBinding/operator",
            roleRef={"kind": "ClusterRole", "name": "operator"},
            subjects=[{"kind": "ServiceAccount", "name": "operator", "namespace": namespace}],
        ),
        make("shop/Thing/main", f"{group}/v1"),
    ]


READY = {"conditions": [{"type": "Ready", "status": "True"}]}
NODES = [make(f"Node/{name}", metadata={"labels": {"disk": name}}, status=READY) for name in "ab"]
TARGET = Inventory([make("Namespace/kube-system", metadata={"uid": "new"}), *NODES])
NFS = {"server": "nas", "path": "/media"}
INGRESS = make("shop/Ingress/web", spec={"ingressClassName": "traefik"})
MIDDLEWARE = {
    "metadata": {"annotations": {"traefik.ingress.kubernetes.io/router.middlewares": "shop-auth@kubernetescrd"}}
}
TRAEFIK = workload("kube-system/Deployment/traefik", containers=[{"args": ["--entryPoints.web.http.middlewares=auth"]}])
RELEASE = {"annotations": {"meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "shop"}}
ADDON = {
    "annotations": {
        "objectset.rio.cattle.io/owner-gvk": "k3s.cattle.io/v1, Kind=Addon",
        "objectset.rio.cattle.io/owner-name": "web",
    }
}
K3S_FILE = make("kube-system/Addon/web", "k3s.cattle.io/v1", spec={"source": "/manifests/web.yaml"})
READ_ONLY = [{"name": "data", "persistentVolumeClaim": {"claimName": "data", "readOnly": True}}]
VIEWER = make("shop/Pod/viewer", spec=pod_spec("data", nodeName="b", volumes=READ_ONLY))


def helm_record(namespace: str) -> Document:
    return make(
        f"{namespace}/Secret/web.v1", metadata={"labels": {"owner": "helm", "name": "web"}}, data={"release": ""}
    )


def plan_for(*documents: Document, namespaces: tuple[str, ...] = ("shop",), **options: Any) -> Plan:
    source = Inventory([make("Namespace/kube-system"), make("Namespace/shop"), *NODES, *documents])
    return planner.draft(Options(namespaces, **options), source, TARGET, set())


def moved(plan: Plan) -> list[str]:
    return [title(document) for stage in plan.stages() for document in stage]


@pytest.mark.parametrize(
    ("documents", "level", "text"),
    [
        (bound(claim={"spec": {"volumeMode": "Block"}}), Level.BLOCKER, "raw block"),
        (bound(claim={"metadata": {"deletionTimestamp": "now"}}), Level.BLOCKER, "is being deleted"),
        (
            bound(
                claim={"metadata": {"ownerReferences": [{"kind": "Pod", "name": "p", "uid": "p", "controller": True}]}}
            ),
            Level.PROBLEM,
            "belongs to a pod",
        ),
        (bound()[:1], Level.BLOCKER, "lost its volume"),
        (bound(hostPath={"path": "/srv"}), Level.BLOCKER, "any node could have"),
        (bound(nfs=NFS), Level.BLOCKER, "would erase them"),
        (bound(csi={"driver": "smb.csi.k8s.io", "volumeHandle": "x"}), Level.BLOCKER, "needs the CSI driver"),
        ([*bound(), make("shop/Pod/bare", spec=pod_spec("data", nodeName="a"))], Level.BLOCKER, "writes to the claim"),
        ([*bound(local={"path": "/srv"}), *bound("tv", local={"path": "/srv/tv"})], Level.PROBLEM, "shares files"),
        (operator("operators", "example.com"), Level.PROBLEM, "in the namespace operators"),
        (operator("traefik", "traefik.io"), Level.PROBLEM, "is left out"),
        ([merge_patch(INGRESS, MIDDLEWARE)], Level.PROBLEM, "router.middlewares"),
        ([INGRESS, TRAEFIK], Level.PROBLEM, "may protect it"),
        ([make("shop/Ingress/web", spec={"ingressClassName": "haproxy"})], Level.PROBLEM, "no controller"),
        (
            [make("kube-system/HelmChart/db", "helm.cattle.io/v1", spec={"targetNamespace": "shop"})],
            Level.PROBLEM,
            "helm install db",
        ),
        ([workload(metadata={"labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}})], Level.WARNING, "Pause Flux"),
        ([workload(metadata=ADDON), K3S_FILE], Level.WARNING, "touch /manifests/web.yaml.skip"),
        ([workload(metadata=RELEASE), helm_record("flux-system")], Level.WARNING, "records are in flux-system"),
        ([*bound(claim={"spec": {"accessModes": ["ReadWriteOncePod"]}}), VIEWER], Level.BLOCKER, "only one pod"),
        (bound(claim={"spec": {"accessModes": ["ReadWriteMany"]}}), Level.WARNING, "on one node"),
    ],
)
def test_the_plan_reports(documents: list[Document], level: Level, text: str) -> None:
    assert [finding.level for finding in plan_for(*documents).findings if text in finding.message][:1] == [level]


def written(field: str) -> Document:
    return {"metadata": {"managedFields": [{"manager": "helm", "fieldsV1": {"f:spec": {f"f:{field}": {}}}}]}}


def to_port(**port: Any) -> list[Document]:
    ports = [{"name": "http", "port": 80}, {"name": "https-admin", "port": 8443}, {"name": "tls", "port": 443}]
    backend = {"spec": {"defaultBackend": {"service": {"name": "web", "port": port}}}}
    return [make("shop/Service/web", spec={"ports": ports}), merge_patch(INGRESS, backend)]


@pytest.mark.parametrize(
    ("text", "affected", "unaffected"),
    [
        ("outgrows its size", bound(), bound(claim=written("storageClassName"))),
        ("If it is created again", [INGRESS], [merge_patch(INGRESS, written("ingressClassName"))]),
        ("redirect to HTTPS", [INGRESS | {"spec": {}}], [INGRESS | {"spec": {"ingressClassName": "nginx"}}]),
        ("does not verify", to_port(number=8443), to_port(number=80)),
        ("does not verify", to_port(name="tls"), to_port(name="http")),
    ],
)
def test_the_plan_names_the_defaults_of_k3s_that_an_object_relies_on(text, affected, unaffected) -> None:
    def default(path: str, **fields: Any) -> Document:
        annotation = f"{path.split('/', maxsplit=1)[0].lower()}.kubernetes.io/is-default-class"
        return make(path, metadata={"annotations": {annotation: "true"}}, **fields)

    k3s = (
        default("StorageClass/fast", provisioner="rancher.io/local-path"),
        default("IngressClass/traefik", spec={"controller": "traefik.io/ingress-controller"}),
    )
    for documents, levels in ((affected, [Level.WARNING]), (unaffected, [])):
        assert [finding.level for finding in plan_for(*k3s, *documents).findings if text in finding.message] == levels


def test_the_sources_class_standard_replaces_the_placeholder() -> None:
    own = make("StorageClass/standard", provisioner="k8s.io/minikube-hostpath", reclaimPolicy="Retain")
    claim = bound(claim={"spec": {"storageClassName": "standard"}})
    source = Inventory([make("Namespace/kube-system"), make("Namespace/shop"), *NODES, own, *claim])
    placeholder = merge_patch(standardclass.placeholder(), {"metadata": {"uid": "placeholder"}})

    plan = planner.draft(Options(("shop",)), source, Inventory([*TARGET.objects, placeholder]), set())

    assert [storage_class["reclaimPolicy"] for storage_class in plan.of_kind("StorageClass")] == ["Retain"]
    assert plan.copies[0].settings.reclaim_policy == "Retain"


def test_a_cluster_is_not_migrated_into_itself() -> None:
    with pytest.raises(MigrationError, match="the same cluster"):
        planner.draft(Options(), TARGET, TARGET, set())


def test_an_operator_moves_with_its_cluster_wide_objects_but_components_stay() -> None:
    others = make("Thing/global", "example.com/v1"), make("Namespace/longhorn-system"), make("ClusterRole/other")
    plan = plan_for(*operator("operators", "example.com"), *others, namespaces=())
    assert moved(plan) == [
        "namespace/shop",
        "namespace/operators",
        "customresourcedefinition/things",
        "clusterrole/operator",
        "clusterrolebinding/operator",
        "shop/thing/main",
        "thing/global",
    ]
    assert not plan.at(Level.PROBLEM)


def test_a_webhook_keeps_running_in_the_source_and_is_registered_last() -> None:
    webhook = {"clientConfig": {"service": {"namespace": "shop", "name": "web"}}}
    plan = plan_for(
        make("ValidatingWebhookConfiguration/web", webhooks=[webhook]),
        make("shop/Service/web", spec={"selector": {"app": "web"}}),
        workload(),
        INGRESS,
    )
    assert (plan.workloads, moved(plan)[-1]) == ([], "validatingwebhookconfiguration/web")


@pytest.mark.parametrize(("groups", "is_stopped"), [([], True), (["apps"], False), ([""], False), (["*"], False)])
def test_an_operator_is_stopped_unless_the_migration_needs_its_webhook(groups: list[str], is_stopped: bool) -> None:
    rules = [{"apiGroups": ["monitoring.coreos.com", *groups]}]
    webhook = {"clientConfig": {"service": {"namespace": "shop", "name": "web"}}, "rules": rules}
    owner = {
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "Prometheus",
        "name": "p",
        "uid": "p",
        "controller": True,
    }
    plan = plan_for(
        make("ValidatingWebhookConfiguration/web", webhooks=[webhook]),
        make("shop/Service/web", spec={"selector": {"app": "web"}}),
        workload(),
        workload("shop/StatefulSet/prometheus", "data", metadata={"ownerReferences": [owner]}),
    )
    assert ("shop/deployment/web" in map(title, plan.workloads)) == is_stopped


def test_a_release_with_its_records_is_not_confused_with_another_of_its_name() -> None:
    assert not plan_for(workload(metadata=RELEASE), helm_record("shop"), helm_record("blog")).at(Level.WARNING)


async def test_a_claim_is_read_on_the_node_to_which_it_is_still_attached() -> None:
    plan = plan_for(*bound(csi={"driver": "driver.longhorn.io", "volumeHandle": "data"}), VIEWER)
    source = AsyncMock(get=AsyncMock(return_value=[VIEWER]), run=AsyncMock(side_effect=MigrationError))
    with pytest.raises(MigrationError):
        await migrator.Migrator(Mock(), source, plan, "image", Mock())._copy(plan.copies[0])
    assert '"nodeName": "b"' in source.run.call_args_list[0].kwargs["stdin"]


@pytest.mark.parametrize(
    ("mode", "problem"), [("ReadWriteOnce", "files have changed"), ("ReadWriteOncePod", "may have newer data")]
)
async def test_a_completed_claim_is_compared_although_a_pod_reads_it_in_the_source(
    monkeypatch: pytest.MonkeyPatch, mode: str, problem: str
) -> None:
    claim, volume = bound(claim={"spec": {"accessModes": [mode]}})
    plan = plan_for(claim, volume, VIEWER)
    plan.completed, plan.target = ["shop"], Inventory([claim])
    copied = make("PersistentVolume/data", metadata={"annotations": {FINGERPRINT: "before"}})
    pod = Mock(measure=AsyncMock(return_value=reader.Contents(0, 2, "after")))
    monkeypatch.setattr(reader, "running", lambda *_: nullcontext(pod))
    monkeypatch.setattr(migrator.Migrator, "_verify", AsyncMock(return_value=copied))
    client, source = Mock(get=AsyncMock(return_value=copied)), Mock(get=AsyncMock(return_value=[VIEWER]))
    with pytest.raises(MigrationError, match=problem):
        await migrator.Migrator(client, source, plan, "image", Mock()).verify_completed()


def test_a_copy_gets_the_settings_of_its_class_here() -> None:
    fast = make("StorageClass/fast", provisioner="steersman.io/local", reclaimPolicy="Retain", mountOptions=["noexec"])
    fast["parameters"] = {"path": "/mnt/nvme", "size": "reserved"}
    (entry,) = plan_for(*bound(), fast).copies
    assert entry.settings == Settings(
        "/mnt/nvme", size_mode="reserved", reclaim_policy="Retain", mount_options=("noexec",)
    )


def test_a_foreign_class_keeps_its_name_and_does_not_become_the_default() -> None:
    default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    plan = plan_for(*bound(), make("StorageClass/fast", metadata=default, provisioner="driver.longhorn.io"))
    assert plan.objects["StorageClass/fast"]["provisioner"] == "steersman.io/local"
    assert "is-default-class" not in str(plan.objects)


def test_an_nfs_volume_is_copied_only_on_request_or_if_its_server_is_in_the_source() -> None:
    documents = bound(nfs=NFS, persistentVolumeReclaimPolicy="Retain")
    assert "persistentvolume/data" in moved(plan_for(*documents))
    assert not plan_for(*documents).copies
    assert plan_for(*documents, copy_network_volumes=True).copies
    assert plan_for(*documents, make("storage/Service/nfs", spec={"clusterIP": "nas"})).copies


def test_a_host_path_volume_is_read_on_the_node_of_its_pod_also_after_that_has_stopped() -> None:
    running = plan_for(*bound(hostPath={"path": "/srv"}), make("shop/Pod/p", spec=pod_spec("data", nodeName="b")))
    stopped = plan_for(*bound(claim={"metadata": {"annotations": {DATA_NODE: "b"}}}, hostPath={"path": "/srv"}))
    assert running.copies[0].pinned_to == stopped.copies[0].pinned_to == "b"


@pytest.mark.parametrize(
    ("path", "replicas"), [("/srv/photos", 0), ("/development", 0), ("/run/media/usb", 0), ("/dev/dri", 3)]
)
def test_a_workload_does_not_start_without_the_data_of_its_host_path(path: str, replicas: int) -> None:
    plan = plan_for(workload(volumes=[{"name": "v", "hostPath": {"path": path}}]))
    workloads.check_start(plan, web := plan.objects["shop/Deployment/web"])
    assert (web["spec"]["replicas"], bool(plan.at(Level.PROBLEM))) == (replicas, not replicas)


async def test_volumes_that_are_mounted_together_go_to_a_node_that_suits_all_their_pods() -> None:
    table = NodeTable()
    for node in NODES:
        table.set_node(Node.from_dict(merge_patch(node, {"status": {"allocatable": {"pods": "9"}}})))

    async def unary(_service: str, _method: str, request: FitRequest, timeout: float) -> FitResponse:
        nodes, refused = fit.nodes_for(table, Profile(), list(map(fit.imagined, request.pods)), [], "")
        return FitResponse(nodes=nodes, refused=refused)

    users = (
        workload("shop/Deployment/x", "one", "two"),
        workload("shop/Deployment/y", "two", nodeSelector={"disk": "b"}),
    )
    plan = plan_for(*bound("one"), *bound("two"), *bound("unused"), *users)
    simulated = make("shop/Pod/x", spec=pod_spec("one", "two", nodeName="a"))
    await rehearsal.choose_nodes(Mock(transport=Mock(unary=unary)), plan, [simulated])
    assert [entry.node for entry in plan.copies] == ["b", "b", "a"]


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet", "Job"])
def test_stopping_twice_keeps_the_original_values(kind: str) -> None:
    policy = {"spec": {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}}
    stopped = before = merge_patch(workload(f"shop/{kind}/web"), policy if kind == "StatefulSet" else {})
    for _ in range(2):
        stopped = merge_patch(stopped, stopping.stop_patch(stopped))
    assert stopping.is_stopped(stopped)
    assert "Delete" not in str(stopped["spec"])
    assert stopping.original(stopped)["spec"] == before["spec"]


def test_a_workload_that_someone_scaled_up_again_is_noticed_and_keeps_its_new_count() -> None:
    scaled = merge_patch(merge_patch(workload(), stopping.stop_patch(workload())), {"spec": {"replicas": 5}})
    assert stopping.original(scaled)["spec"]["replicas"] == 5
    with pytest.raises(MigrationError, match="was started again"):
        stopping.check_stopped(Inventory([scaled]), [workload()])


def test_a_refused_workload_is_reported_to_run_nowhere() -> None:
    plan = plan_for(workload())
    plan.drop(Level.PROBLEM, workload(), "refused")
    assert "runs nowhere" in plan.at(Level.PROBLEM)[0].message


@pytest.mark.parametrize("user", [bound(nfs=NFS, claimRef={"namespace": "shop"})[1], workload(volumes=[{"nfs": NFS}])])
async def test_the_source_does_not_restart_on_a_shared_file_server_without_confirmation(user: Document) -> None:
    source = AsyncMock(get=AsyncMock(side_effect=[[make("Namespace/shop")], [user]]))
    with pytest.raises(click.ClickException, match="pass --yes"):
        await migrate._restart(source, ("shop",), yes=False)
    source.patch.assert_not_called()


@pytest.mark.parametrize(
    ("sizes", "expected"),
    [
        ([None], ["Data to copy, size unknown:", "its volume of 1Gi is enlarged if the data needs more"]),
        ([None, 10**6], ["Data to copy, at least 1.0 MB:"]),
        ([2**30], ["Data to copy, about 1.1 GB:", "c0: gets about 1281Mi instead of 1Gi"]),
    ],
)
async def test_the_plan_shows_only_measured_sizes_and_announces_larger_volumes(
    sizes: list[int | None], expected: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = plan_for(*(document for index in range(len(sizes)) for document in bound(f"c{index}")))
    monkeypatch.setattr(planner, "make_plan", AsyncMock(return_value=plan))
    monkeypatch.setattr(rehearsal, "rehearse", AsyncMock())
    monkeypatch.setattr(migrate.reader, "estimate_size", AsyncMock(side_effect=sizes))
    migrate._print_plan(await migrate._plan(Mock(), AsyncMock(), plan.options, Mock()), "new")
    output = capsys.readouterr().out
    assert all(text in output for text in expected), output
    assert ("gets about" in output) == (2**30 in sizes)


@pytest.mark.parametrize(
    ("earlier", "now", "has_claim", "is_complete"),
    [
        ("", (), True, True),
        ("", (), False, False),  # version 0.4.0 did not record its exclusions
        ("*/data", ("*/data",), False, True),
        ("*/settings", (), True, False),
    ],
)
def test_a_namespace_is_skipped_only_if_it_has_all_that_is_asked_for(
    earlier: str, now: tuple[str, ...], has_claim: bool, is_complete: bool
) -> None:
    source = plan_for(*bound(), make("shop/ConfigMap/settings")).source
    marks = {"annotations": {COMPLETED: source.cluster_uid, MIGRATED_FROM: source.cluster_uid, EXCLUDED: earlier}}
    here = [make("Namespace/shop", metadata=marks), *bound(claim={"metadata": marks}) * has_claim]
    plan = planner.draft(Options(("shop",), now), source, Inventory([*TARGET.objects, *here]), set())
    assert bool(plan.completed) == is_complete


def plan_with_replicated_class(*documents: Document) -> Plan:
    classes = [
        failover.storage_class() | make("StorageClass/fast", "storage.k8s.io/v1"),
        local.shared_class() | make("StorageClass/shared", "storage.k8s.io/v1"),
    ]
    source = Inventory([make("Namespace/kube-system"), make("Namespace/shop"), *NODES, *documents])
    target = Inventory([*TARGET.of_kind("Namespace"), *NODES, *classes])
    return planner.draft(Options(("shop",)), source, target, set())


def test_a_pod_with_two_claims_that_would_be_replicated_blocks_the_migration() -> None:
    user = make("shop/Pod/db", spec=pod_spec("data", "wal", nodeName="a"))
    plan = plan_with_replicated_class(*bound("data"), *bound("wal"), user)
    assert failover.two_claims_message(["data", "wal"]) in str(plan.at(Level.BLOCKER))


def test_a_claim_that_goes_to_shared_storage_is_not_replicated() -> None:
    (entry,) = plan_with_replicated_class(*bound(claim={"spec": {"accessModes": ["ReadWriteMany"]}})).copies
    assert (entry.settings.is_shared, entry.settings.is_replicated) == (True, False)
