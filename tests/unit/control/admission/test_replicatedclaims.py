"""A pod has at most one replicated claim, and a claim that such a class cannot serve gets a warning."""

import pytest

from steersman_common.volumes import failover, local
from steersman_control.admission import replicatedclaims
from steersman_control.admission.chain import UPDATE
from tests.unit.control.admission.conftest import cluster, document, request

REPLICATED = failover.storage_class()
LOCAL = document("StorageClass", "local", provisioner=local.PROVISIONER)
IS_DEFAULT = {"storageclass.kubernetes.io/is-default-class": "true"}


def claim(name, storage_class="replicated", **spec):
    spec = {"storageClassName": storage_class, "accessModes": ["ReadWriteOnce"], **spec}
    return document("PersistentVolumeClaim", name, spec=spec)


def volume(name, annotations):
    return document("PersistentVolume", name, {"annotations": annotations})


def uses(*names):
    return [{"name": f"v{index}", "persistentVolumeClaim": {"claimName": name}} for index, name in enumerate(names)]


@pytest.mark.parametrize(
    ("objects", "is_refused"),
    [
        ([REPLICATED, claim("b")], True),
        ([REPLICATED, LOCAL, claim("b", "local")], False),
        ([REPLICATED], False),  # its node decides when the claim exists
        ([REPLICATED | {"provisioner": "driver.longhorn.io"}, claim("b")], False),
        ([REPLICATED, claim("b", volumeName="v"), volume("v", {})], False),
        ([REPLICATED, claim("b", "deleted", volumeName="v"), volume("v", {failover.REPLICATED: "true"})], True),
    ],
)
def test_a_pod_with_two_replicated_claims_is_refused(objects, is_refused):
    pod = request("Pod", spec={"volumes": uses("a", "b")})
    refusal = replicatedclaims.validate_pod(pod, cluster(claim("a"), *objects))
    assert (refusal is not None and failover.two_claims_message("ab") in refusal.message) == is_refused


def test_a_claim_that_a_pod_names_twice_counts_once():
    pod = request("Pod", spec={"volumes": uses("a", "a")})
    assert replicatedclaims.validate_pod(pod, cluster(REPLICATED, claim("a"))) is None


def test_an_existing_pod_can_still_be_changed():
    pod = request("Pod", UPDATE, spec={"volumes": uses("a", "b")})
    assert replicatedclaims.validate_pod(pod, cluster(REPLICATED, claim("a"), claim("b"))) is None


@pytest.mark.parametrize(("spec", "is_refused"), [({}, True), ({"storageClassName": ""}, False)])
def test_an_ephemeral_volume_without_a_class_gets_the_default_class(spec, is_refused):
    default = REPLICATED | {"metadata": {"name": "replicated", "annotations": IS_DEFAULT}}
    scratch = {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": spec}}}
    pod = request("Pod", spec={"volumes": [*uses("a"), scratch]})
    assert (replicatedclaims.validate_pod(pod, cluster(default, claim("a"))) is not None) == is_refused


@pytest.mark.parametrize(
    ("kind", "spec"),
    [
        ("Deployment", {"template": {"spec": {"volumes": uses("a", "b")}}}),
        ("CronJob", {"jobTemplate": {"spec": {"template": {"spec": {"volumes": uses("a", "b")}}}}}),
        ("StatefulSet", {"volumeClaimTemplates": [claim("a"), claim("b")]}),
    ],
)
def test_a_workload_gets_a_warning(kind, spec):
    workload = request(kind, spec=spec)
    assert replicatedclaims.validate_pod(workload, cluster(REPLICATED, claim("a"), claim("b"))) is None
    assert workload.warnings == [f"its pods will be refused: {failover.two_claims_message('ab')}"]


@pytest.mark.parametrize(
    ("storage_class", "mode", "is_warned"),
    [("replicated", "Block", True), ("replicated", "Filesystem", False), ("local", "Block", False)],
)
def test_a_block_claim_gets_a_warning(storage_class, mode, is_warned):
    write = request("PersistentVolumeClaim", spec=claim("a", storage_class, volumeMode=mode)["spec"])
    assert replicatedclaims.validate_claim(write, cluster(REPLICATED, LOCAL)) is None
    assert ["do not support volumeMode Block" in warning for warning in write.warnings] == [True] * is_warned
