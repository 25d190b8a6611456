"""What makes pods: too few, refused, stuck, suspended, or not scaled."""

from __future__ import annotations

import pytest

from tests.unit.control.insight.why.situations import OWNER, WEB, deployed, spec
from tests.unit.control.insight.why.world import Scene, above_evidence, node, pod, texts, waiting


def test_a_stuck_rollout_names_the_trouble_of_its_new_pods_and_who_changed_the_template() -> None:
    world = Scene()
    world.put(node())
    uid = deployed(world)
    world.put(
        pod("web-1-a", waiting("ErrImagePull", "HTTP 404"), labels=WEB, owner={**OWNER, "name": "web-1", "uid": uid})
    )
    world.event("Pod", "web-1-a", "Failed", "", container="c", cause="NOT_FOUND")
    world.change("Deployment", "web", spec=spec("ngnix"))
    answer = world.why("Deployment", "web")
    assert answer.answer.startswith("Deployment web has 0 of 2 pods ready because the registry has no image nginx:1.27")
    assert "steer set image deployment/web c=" in answer.remedy
    assert "alice changed Deployment web: spec.template.spec.containers[c].image: nginx -> ngnix" in texts(answer)


@pytest.mark.parametrize(
    ("message", "cause", "remedy"),
    [
        (
            'pods "web-1-a" is forbidden: exceeded quota: small, requested: pods=1, used: pods=2, limited: pods=2',
            "ResourceQuota small: spec.hard",
            "raise pods in ResourceQuota small",
        ),
        (
            'pods "web-1-a" is forbidden: failed quota: small: must specify limits.cpu for: c',
            "requires limits.cpu, which container c does not set",
            "set limits.cpu",
        ),
        (
            'pods "web-1-a" is forbidden: failed quota: small: must specify limits.cpu for: c; limits.memory for: c,d',
            "requires limits.cpu and limits.memory, which containers c and d do not all set",
            "set limits.cpu and limits.memory",
        ),
        (
            'pods "a" is forbidden: exceeded quota: small, requested: cpu=2,pods=1, used: cpu=3,pods=2, limited: cpu=4,pods=2',
            "cpu: 3 of 4 used, and 2 more requested, nor for more pods: 2 of 2 used",
            "raise cpu and pods in ResourceQuota small",
        ),
        (
            'pods "web-1-a" is forbidden: error looking up service account default/robot: serviceaccount "robot" not found',
            "ServiceAccount robot does not exist",
            "steer create serviceaccount robot",
        ),
        (
            'admission webhook "check.example.com" denied the request: no latest tags',
            "no latest tags; ValidatingWebhookConfiguration guard",
            "so that the webhook accepts it",
        ),
        (
            'Internal error occurred: failed calling webhook "check.example.com": failed to call webhook: refused',
            "check.example.com fails because Service guard does not exist in namespace default",
            "restore",
        ),
        (
            'pods "a" is forbidden: violates PodSecurity "restricted:latest": runAsNonRoot != true',
            "Namespace default: metadata.labels",
            "change the pod so that it meets this level",
        ),
        (
            'User "system:serviceaccount:default:robot" cannot create resource "pods" in API group "" in the namespace "default"',
            "service account default/robot is not bound to a role that allows it to create pods in namespace default",
            "steer create rolebinding robot-create-pods -n default --clusterrole edit --serviceaccount default:robot",
        ),
    ],
)
def test_pods_that_the_api_refuses_name_the_rule_behind_it(message: str, cause: str, remedy: str) -> None:
    world = Scene()
    world.put(
        """
        apiVersion: admissionregistration.k8s.io/v1
        kind: ValidatingWebhookConfiguration
        metadata: {name: guard}
        webhooks: [{name: check.example.com, clientConfig: {service: {namespace: default, name: guard}}}]
        ---
        {apiVersion: v1, kind: ResourceQuota, metadata: {name: small}, spec: {hard: {pods: 2}}, status: {used: {pods: 2}}}
        ---
        apiVersion: rbac.authorization.k8s.io/v1
        kind: ClusterRole
        metadata: {name: edit}
        rules: [{apiGroups: [""], resources: [pods], verbs: [create]}]
        """
    )
    deployed(world)
    failure = {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": message}
    world.change("ReplicaSet", "web-1", status={"conditions": [failure]})
    answer = world.why("Deployment", "web")
    assert cause in above_evidence(answer)
    assert remedy in answer.remedy


def test_a_workload_scaled_to_nothing_or_paused_says_who_did_it() -> None:
    world = Scene()
    deployed(world)
    world.change("Deployment", "web", spec=spec(replicas=0))
    answer = world.why("Deployment", "web")
    assert "runs no pods because it is scaled to 0" in answer.answer
    assert "alice changed Deployment web: spec.replicas: 2 -> 0" in texts(answer)
    world.change("Deployment", "web", spec=spec(paused=True))
    assert "steer rollout resume deployment/web" in world.why("Deployment", "web").answer


def test_a_daemon_set_that_suits_no_node_says_which_labels_it_wants() -> None:
    world = Scene()
    world.put(node())
    body = spec()
    body["template"]["spec"]["nodeSelector"] = {"disk": "ssd"}
    world.put({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "log"}, "spec": body})
    assert "nodeSelector.disk=ssd; Node node-1: metadata.labels.disk=<none>" in above_evidence(
        world.why("DaemonSet", "log")
    )


def test_jobs_and_cron_jobs_that_do_nothing_say_why() -> None:
    world = Scene()
    job = {"suspend": True, "selector": {"matchLabels": WEB}, "template": spec()["template"]}
    world.put({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "j"}, "spec": job})
    assert "is not running because it is suspended" in world.why("Job", "j").answer
    ended = {"type": "Failed", "status": "True", "reason": "DeadlineExceeded", "message": "too long"}
    world.change("Job", "j", spec={**job, "suspend": False, "activeDeadlineSeconds": 5}, status={"conditions": [ended]})
    assert "it did not complete within 5 s" in above_evidence(world.why("Job", "j"))
    cron = {"schedule": "0 3 * * *", "suspend": True, "jobTemplate": {"spec": job}}
    world.put({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "c"}, "spec": cron})
    assert "creates no Jobs because it is suspended" in world.why("CronJob", "c").answer
    world.change("CronJob", "c", spec={**cron, "suspend": False})
    assert "next run at 2026-01-02T03:00:00Z" in texts(world.why("CronJob", "c"))


QUOTA = "{apiVersion: v1, kind: ResourceQuota, metadata: {name: small}, spec: {hard: {pods: %d}}, status: {used: {pods: 2}}}"


@pytest.mark.parametrize(
    ("message", "fix"),
    [
        (
            'error looking up service account default/robot: serviceaccount "robot" not found',
            "{apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}",
        ),
        ("exceeded quota: small, requested: pods=1, used: pods=2, limited: pods=2", QUOTA % 3),
    ],
)
def test_a_refusal_whose_cause_is_gone_is_reported_as_fixed(message: str, fix: str) -> None:
    world = Scene()
    world.put(QUOTA % 2)
    deployed(world)
    world.event("ReplicaSet", "web-1", "FailedCreate", message)
    assert world.why("Deployment", "web").state == "wrong"
    world.put(fix)
    answer = world.why("Deployment", "web")
    assert (answer.code, answer.remedy) == ("awaiting-retry", "wait for the controller to retry")
    assert "since then alice" in answer.cause


def test_a_rollout_under_a_full_quota_can_raise_it_or_stop_an_old_pod_first() -> None:
    world = Scene()
    deployed(world)
    world.change("Deployment", "web", status={"readyReplicas": 2})
    message = "exceeded quota: small, requested: cpu=1,pods=1, used: cpu=2,pods=2, limited: cpu=2500m,pods=2"
    world.event("ReplicaSet", "web-1", "FailedCreate", message)
    answer = world.why("Deployment", "web")
    assert "no room for more cpu: 2 of 2500m used, and 1 more requested" in answer.cause
    assert answer.fix.startswith("raise cpu and pods in ResourceQuota small")
    assert "maxSurge" in answer.fix


def test_a_webhook_counts_as_removed_only_if_the_caller_can_see_that() -> None:
    world = Scene()
    deployed(world)
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration"}
    world.put({**kind, "metadata": {"name": "guard"}, "webhooks": [{"name": "check", "clientConfig": {}}]})
    world.event("ReplicaSet", "web-1", "FailedCreate", 'admission webhook "check" denied the request: no')
    world.delete(kind["kind"], "guard")
    assert "alice deleted MutatingWebhookConfiguration guard" in world.why("Deployment", "web").cause
    world.forbidden = {"mutatingwebhookconfigurations"}
    assert world.why("Deployment", "web").state == "wrong"


def test_a_change_of_many_fields_is_not_blamed_on_an_earlier_one() -> None:
    world = Scene()
    deployed(world)
    world.change("Deployment", "web", spec=spec("nginx", 3))
    metadata = {"labels": {"a": "b"}, "annotations": {"a": "b"}}
    world.change("Deployment", "web", "user:bob", metadata=metadata, spec=spec("nginx", 0))
    assert "ago, bob changed" in above_evidence(world.why("Deployment", "web"))


@pytest.mark.parametrize(
    ("strategy", "cause"),
    [({"type": "OnDelete"}, "is OnDelete"), ({"rollingUpdate": {"partition": 1}}, "has the partition 1")],
)
def test_a_stateful_set_says_why_it_keeps_an_old_template(strategy: dict[str, object], cause: str) -> None:
    world, metadata = Scene(), {"name": "web", "uid": "set"}
    world.put(node())
    body = {
        "spec": spec(replicas=1) | {"updateStrategy": strategy},
        "status": {"readyReplicas": 1, "updateRevision": "new"},
    }
    world.put({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, **body})
    labels, owner = WEB | {"controller-revision-hash": "old"}, OWNER | metadata | {"kind": "StatefulSet"}
    world.put(pod("web-0", {"state": {"running": {}}}, ready=True, labels=labels, owner=owner))
    assert f"at the old template because its updateStrategy {cause}" in world.why("StatefulSet", "web").answer
