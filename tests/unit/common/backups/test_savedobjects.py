"""Which saved objects a namespace gets back, and in which form."""

from __future__ import annotations

from steersman_common.backups import savedobjects as objects
from steersman_common.volumes.data import FROM_LIVE_COPY, HELD, LACKS_FILES
from tests.support.objects import saved

OWNED = [{"kind": "Owner", "name": "o", "uid": "old", "controller": True}]


def test_transient_objects_are_left_out_and_workloads_come_after_what_they_need() -> None:
    documents = [
        saved("StatefulSet", "db", "apps/v1"),
        saved("Job", "migrated", "batch/v1", status={"conditions": [{"type": "Complete", "status": "True"}]}),
        saved("Job", "unfinished", "batch/v1", status={"active": 1}),
        saved("Pod", "db-0", metadata={"ownerReferences": OWNED}),
        saved("Pod", "done", status={"phase": "Succeeded"}),
        saved("Secret", "of-an-operator", metadata={"ownerReferences": OWNED}),
        saved("Secret", "deleted", metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"}),
        saved("Secret", "elsewhere", metadata={"namespace": "other"}),
        saved("Service", "web", spec={"selector": {"app": "web"}}),
        saved("Endpoints", "web"),
        saved("Endpoints", "external"),
    ]
    names = [document["metadata"]["name"] for document in objects.restorable(documents, "shop")]
    assert names == ["of-an-operator", "web", "db", "migrated", "unfinished", "external"]


def test_only_the_holds_that_describe_the_files_are_restored() -> None:
    for reason, is_kept in ((LACKS_FILES, True), (FROM_LIVE_COPY, True), ("its copy is outdated", False)):
        claim = saved("PersistentVolumeClaim", "data", metadata={"annotations": {HELD: reason}}, spec={})
        assert (HELD in objects.creatable(claim)["metadata"].get("annotations", {})) == is_kept


def test_an_object_loses_what_ties_it_to_its_old_node_uid_and_owner() -> None:
    annotations = {"volume.kubernetes.io/selected-node": "gone", "team": "a"}
    claim = saved("PersistentVolumeClaim", "data", metadata={"annotations": annotations, "ownerReferences": OWNED})
    assert objects.creatable(claim, "copy")["metadata"] == {
        "name": "data",
        "namespace": "copy",
        "annotations": {"team": "a"},
    }
    assert objects.creatable(saved("Pod", "p", spec={"nodeName": "gone"}), "shop")["spec"] == {}
    labels = {"batch.kubernetes.io/controller-uid": "old", "app": "a"}
    job = saved(
        "Job", "j", "batch/v1", spec={"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}
    )
    assert objects.creatable(job, "shop")["spec"] == {"template": {"metadata": {"labels": {"app": "a"}}}}
    token = saved("Secret", "t", type="kubernetes.io/service-account-token", data={"token": "old"})
    assert "data" not in objects.creatable(token, "shop")


def test_a_claim_that_was_being_deleted_is_restored_and_dependents_come_before_their_owners() -> None:
    documents = [
        saved("PersistentVolumeClaim", "in-use", metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"}),
        saved("Cluster", "old", "example.com/v1"),
        saved("User", "dependent", "example.com/v1", metadata={"ownerReferences": OWNED}),
    ]
    names = [document["metadata"]["name"] for document in objects.restorable(documents, "shop")]
    assert names == ["dependent", "in-use", "old"]


def test_of_the_claims_that_a_pod_owns_only_those_of_ephemeral_volumes_are_left_out() -> None:
    owned = {"ownerReferences": [{"kind": "Pod", "name": "db-1", "uid": "pod", "controller": True}]}
    claims = [saved("PersistentVolumeClaim", name, metadata=owned) for name in ("data-db-1", "db-1-scratch")]
    assert objects.restorable(claims, "shop") == claims[:1]


def test_a_service_whose_addresses_are_taken_gets_new_ones_and_a_headless_one_stays_headless() -> None:
    spec = {
        "clusterIP": "10.96.0.9",
        "clusterIPs": ["10.96.0.9"],
        "healthCheckNodePort": 30591,
        "ports": [{"port": 80, "nodePort": 32555}],
    }
    assert objects.without_addresses(saved("Service", "s", spec=spec))["spec"] == {"ports": [{"port": 80}]}
    assert objects.without_addresses(saved("Service", "s", spec={"clusterIP": "None"}))["spec"]["clusterIP"] == "None"


def test_a_compose_service_that_names_a_digest_also_needs_its_implicit_tag():
    digest = "0" * 64
    pod = {"metadata": {}, "spec": {"containers": [{"image": f"shop@sha256:{digest}"}]}}
    by_digest = f"docker.io/library/shop:sha256-{digest}"
    assert objects.image_names([pod]) == {by_digest}
    pod["metadata"]["labels"] = {"compose.steersman.io/project": "shop"}
    assert objects.image_names([pod]) == {by_digest, "docker.io/library/shop:latest"}
