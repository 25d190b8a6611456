"""The boundaries and the messages of the steps that complete or refuse a pod. The expected values are Kubernetes'."""

import pytest

from steersman.errors import ApiError
from steersman_control.admission import UPDATE, Config, Request, serviceaccount, validate
from steersman_control.admission.chain import Kind
from steersman_control.ca.identity import member
from steersman_control.registry import REGISTRY
from tests.unit.control.admission.conftest import cluster, document, request, verdict

DELETING = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
MIRROR = {"annotations": {"kubernetes.io/config.mirror": "x"}}


def pod(requests=None, limits=None, metadata=None, **spec):
    resources = {key: value for key, value in (("requests", requests), ("limits", limits)) if value}
    return document("Pod", metadata=metadata, spec={"containers": [{"name": "c", "resources": resources}], **spec})


def claim(size, metadata=None, phase="Bound", **spec):
    spec["resources"] = {"requests": {"storage": size}}
    return document("PersistentVolumeClaim", metadata=metadata, spec=spec, status={"phase": phase})


def bounds(*limits):
    return cluster(document("LimitRange", spec={"limits": [{"type": "Container", **limit} for limit in limits]}))


@pytest.mark.parametrize(
    ("requested", "limited", "bound", "refusal"),
    [
        ("1", "2", {"min": "1", "max": "2", "maxLimitRequestRatio": "2"}, ""),
        ("2", "1", {"min": "2"}, "minimum cpu usage per {} is 2, but limit is 1"),
        ("1", "1", {"min": "2"}, "minimum cpu usage per {} is 2, but request is 1"),
        ("2", "1", {"max": "1"}, "maximum cpu usage per {} is 1, but request is 2"),
        ("3", "2", {"max": "1"}, "maximum cpu usage per {} is 1, but limit is 2"),
        ("1", "", {"max": "1"}, "maximum cpu usage per {} is 1.  No limit is specified"),
        ("3", "10", {"maxLimitRequestRatio": "3"},
         "cpu max limit to request ratio per {} is 3, but provided ratio is 3.333333"),
        ("1", "", {"maxLimitRequestRatio": "3"},
         "cpu max limit to request ratio per {} is 3, but no limit is specified or limit is 0"),
        ("0", "1", {"maxLimitRequestRatio": "3"},
         "cpu max limit to request ratio per {} is 3, but no request is specified or request is 0"),
    ],
)  # fmt: skip
@pytest.mark.parametrize("kind", ["Container", "Pod"])
def test_the_bounds_of_a_limit_range_include_their_ends(kind, requested, limited, bound, refusal):
    view = bounds({"type": kind} | {rule: {"cpu": amount} for rule, amount in bound.items()})
    assert verdict(pod({"cpu": requested}, limited and {"cpu": limited}), view).refusal == refusal.format(kind)


def test_each_violated_bound_is_listed_once():
    view = bounds({"min": {"cpu": "1", "memory": "2Ki"}})
    init = [{"name": "i", "resources": {"requests": {"memory": "1Ki"}}}]
    assert verdict(pod({"memory": "1025"}, initContainers=init), view).refusal == (
        "[minimum cpu usage per Container is 1.  No request is specified, "
        "minimum memory usage per Container is 2Ki, but request is 1025, "
        "minimum memory usage per Container is 2Ki, but request is 1Ki]"
    )


def test_init_containers_get_the_defaults_for_containers():
    view = bounds({"type": "Pod", "default": {"memory": "1Gi"}}, {"default": {"cpu": "1"}})
    admitted = verdict(pod(limits={"cpu": "2"}, initContainers=[{"name": "i"}]), view).document
    assert admitted["spec"]["initContainers"] == [{"name": "i", "resources": {"limits": {"cpu": "1"}}}]
    assert admitted["metadata"]["annotations"] == {
        "kubernetes.io/limit-ranger": "LimitRanger plugin set: cpu limit for init container i"
    }


def test_an_existing_pod_is_checked_only_when_it_is_resized():
    view, large = bounds({"max": {"cpu": "1"}, "default": {"memory": "1Gi"}}), pod(limits={"cpu": "2"})
    assert verdict(large, view, old=large).document["spec"]["containers"] == large["spec"]["containers"]
    assert verdict(large, view, old=pod(), sub="resize").refusal.startswith("maximum cpu")


@pytest.mark.parametrize(
    ("metadata", "sub", "is_refused"), [({}, "", True), (DELETING, "", False), ({}, "status", False)]
)
def test_a_claim_outside_newer_bounds_can_still_be_deleted(metadata, sub, is_refused):
    view, large = bounds({"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}}), claim("2Gi", metadata)
    assert bool(verdict(large, view, old=large, sub=sub).refusal) == is_refused
    assert not verdict(None, view, old=large).refusal


@pytest.mark.parametrize(
    ("size", "class_name", "is_refused"),
    [("2Gi", "grows", False), ("2Gi", "fixed", True), ("2Gi", "", True), ("1024Mi", "fixed", False)],
)
def test_only_a_class_with_expansion_lets_a_claim_grow(size, class_name, is_refused):
    view = cluster(document("StorageClass", "grows", allowVolumeExpansion=True), document("StorageClass", "fixed"))
    old, new = (claim(amount, storageClassName=class_name) for amount in ("1Gi", size))
    refusal = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize"
    assert verdict(new, view, old=old).refusal == refusal * is_refused


@pytest.mark.parametrize(
    ("kind", "class_kind", "field", "annotation"),
    [
        ("PersistentVolumeClaim", "StorageClass", "storageClassName", "volume.beta.kubernetes.io/storage-class"),
        ("Ingress", "IngressClass", "ingressClassName", "kubernetes.io/ingress.class"),
    ],
)
def test_only_a_new_object_without_any_class_gets_the_default(kind, class_kind, field, annotation):
    default = {"annotations": {f"{class_kind.lower()}.kubernetes.io/is-default-class": "true"}}
    spec = {"controller": "example.com/other"}
    view = cluster(*(document(class_kind, name, default, spec=spec) for name in ("c", "b")))
    plain, annotated = document(kind), document(kind, metadata={"annotations": {annotation: "x"}})
    assert verdict(plain, view).document["spec"] == {field: "b"}
    assert verdict(annotated, view).document["spec"] == verdict(plain, view, old=plain).document["spec"] == {}


def priority_class(name, value, **fields):
    return document("PriorityClass", name, value=value, **fields)


@pytest.mark.parametrize(
    ("spec", "refusal"),
    [
        ({"priorityClassName": "high", "priority": 9, "preemptionPolicy": "Never"}, ""),
        ({"priorityClassName": "x"}, "no PriorityClass with name x was found"),
        (
            {"priorityClassName": "high", "priority": 8},
            (
                "the integer value of priority (8) must not be provided in pod spec; priority admission controller "
                "computed 9 from the given PriorityClass name: leave priority out"
            ),
        ),
        (
            {"preemptionPolicy": "Never"},
            (
                "the string value of PreemptionPolicy (Never) must not be provided in pod spec; priority admission "
                "controller computed PreemptLowerPriority from the given PriorityClass name"
            ),
        ),
    ],
)
def test_a_pod_may_repeat_its_priority_class_but_not_contradict_it(spec, refusal):
    assert verdict(pod(**spec), cluster(priority_class("high", 9, preemptionPolicy="Never"))).refusal == refusal


def test_the_lowest_of_several_default_priority_classes_wins():
    view = cluster(*(priority_class(f"p{value}", value, globalDefault=True) for value in (5, 3, 4)))
    assert verdict(pod(), view).document["spec"]["priorityClassName"] == "p3"


def test_the_default_priority_class_can_be_changed_and_deleted_but_a_system_class_stays():
    default, system = priority_class("a", 1, globalDefault=True), priority_class("system-node-critical", 1)
    view = cluster(default, priority_class("b", 2))
    assert verdict(default, view, old=default).refusal == verdict(None, view, old=default).refusal == ""
    assert verdict(system, view, old=system).refusal == ""
    assert verdict(None, view, old=system).refusal == "this is a system priority class and cannot be deleted"


TOLERATION = {"operator": "Exists"}
KATA = document(
    "RuntimeClass",
    "kata",
    overhead={"podFixed": {"cpu": "1"}},
    scheduling={"nodeSelector": {"vm": "yes"}, "tolerations": [TOLERATION, {"key": "vm"}]},
)


@pytest.mark.parametrize(
    ("spec", "refusal"),
    [
        ({"overhead": {"cpu": "1000m"}, "nodeSelector": {"vm": "yes"}}, ""),
        ({"runtimeClassName": "x"}, 'pod rejected: RuntimeClass "x" not found'),
        ({"overhead": {"cpu": "2"}}, "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"),
        ({"runtimeClassName": "", "overhead": {"cpu": "1"}},
         "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"),
        ({"nodeSelector": {"vm": "no"}},
         "conflict: runtimeClass.scheduling.nodeSelector[vm] = yes; pod.spec.nodeSelector[vm] = no"),
    ],
)  # fmt: skip
def test_a_pod_may_repeat_its_runtime_class_but_not_contradict_it(spec, refusal):
    assert verdict(pod(**{"runtimeClassName": "kata"} | spec), cluster(KATA)).refusal == refusal


def test_a_runtime_class_adds_to_the_pods_own_constraints():
    own = pod(runtimeClassName="kata", nodeSelector={"zone": "a"}, tolerations=[TOLERATION])
    spec = verdict(own, cluster(KATA)).document["spec"]
    assert (spec["nodeSelector"], spec["tolerations"]) == ({"zone": "a", "vm": "yes"}, [TOLERATION, {"key": "vm"}])


def test_a_default_toleration_has_kubernetes_form():
    own = {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute"}
    assert verdict(pod(tolerations=[own])).document["spec"]["tolerations"] == [
        own,
        {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300},
    ]


@pytest.mark.parametrize(
    ("requests", "node", "refusal"),
    [
        ({"cpu": "2", "memory": "1Ki"}, "n", ""),
        ({"cpu": "9"}, "", ""),
        ({"cpu": "2"}, "gone", 'node "gone" not found'),
        (
            {"cpu": "3", "memory": "1025"},
            "n",
            (
                "node didn't have enough allocatable resources: cpu, requested: 3000, allocatable: 2000; "
                "memory, requested: 1025, allocatable: 1024"
            ),
        ),
    ],
)
def test_a_resize_must_fit_into_the_pods_node(requests, node, refusal):
    view = cluster(document("Node", "n", status={"allocatable": {"cpu": "2", "memory": "1Ki"}}))
    new = pod(requests, nodeName=node)
    assert verdict(new, view, old=pod(nodeName=node), sub="resize").refusal == refusal
    assert verdict(new, view, old=new, sub="resize").refusal == ""
    assert verdict(new, view, old=pod(nodeName=node)).refusal == ""  # validation refuses this


ACCOUNTS = cluster(document("ServiceAccount", "cart"), config=Config(service_accounts=True))


@pytest.mark.parametrize("field", ["serviceAccountName", "serviceAccount"])
def test_an_account_is_named_by_either_field(field):
    spec = verdict(pod(**{field: "cart"}), ACCOUNTS).document["spec"]
    assert (spec["serviceAccountName"], spec["serviceAccount"]) == ("cart", "cart")
    assert serviceaccount.key("ka", {field: "cart"}) == "/core/serviceaccounts/ka/cart"


def test_an_account_that_a_webhook_has_named_must_exist():
    with pytest.raises(ApiError, match='error looking up service account ka/x: serviceaccount "x" not found'):
        validate(request("Pod", spec={"containers": [], "serviceAccountName": "x"}), ACCOUNTS)


def test_a_mirror_pod_has_no_account():
    refusal = verdict(pod(metadata=MIRROR, serviceAccountName="cart"), ACCOUNTS).refusal
    assert refusal == "a mirror pod may not reference service accounts"


@pytest.mark.parametrize(
    ("volume", "mounted"),
    [
        ({"name": "kube-api-access-old", "projected": {}}, "kube-api-access-old"),
        ({"name": "kube-api-access-old", "emptyDir": {}}, "kube-api-access-x"),
        ({"name": "other", "projected": {}}, "kube-api-access-x"),
    ],
)
def test_a_copied_pod_keeps_its_token_volume(volume, mounted):
    own = {"name": "own", "mountPath": serviceaccount.MOUNT_PATH}
    containers = [{"name": "a", "volumeMounts": [own]}, {"name": "b", "volumeMounts": [{"name": "data"}]}]
    spec = verdict(pod(serviceAccount="cart", containers=containers, volumes=[volume]), ACCOUNTS).document["spec"]
    assert [mount["name"] for mount in spec["containers"][1]["volumeMounts"]] == ["data", mounted]
    assert [item["name"] for item in spec["volumes"]] == list(dict.fromkeys([volume["name"], mounted]))


RESTART_ALL = {"restartPolicyRules": [{"action": "RestartAllContainers"}]}
SELINUX = {"securityContext": {"seLinuxOptions": {"level": "s0"}}}


@pytest.mark.parametrize(
    ("names", "advice"),
    [
        ("net.b kernel.msgmax", "a node rejects the pod unless its agent runs with --allowed-unsafe-sysctls=kernel.msgmax,net.b"),
        ("vm.b net.a vm.a", "vm.a is not namespaced, so every node rejects the pod: set it on the host instead"),
    ],
)  # fmt: skip
def test_only_users_are_warned_of_unsafe_sysctls(names, advice):
    unsafe = pod(securityContext={"sysctls": [{"name": name} for name in names.split()]})
    assert verdict(unsafe).warnings == [f"securityContext.sysctls: {advice}"]
    assert verdict(unsafe, by=member("a")).warnings == []


@pytest.mark.parametrize(
    ("fields", "kind"),
    [
        ({}, Kind("apps", "v1", "Deployment")),
        ({"kind": "Scale"}, Kind("apps", "v1", "Deployment")),
        ({"kind": "Deployment", "apiVersion": "apps/v2"}, Kind("apps", "v1", "Deployment")),
        ({"kind": "Scale", "apiVersion": "autoscaling/v1"}, Kind("autoscaling", "v1", "Scale")),
        ({"kind": "Binding", "apiVersion": "v1"}, Kind("", "v1", "Binding")),
    ],
)
def test_a_subresource_can_have_its_own_kind(fields, kind):
    assert Request(UPDATE, REGISTRY.find(kind="Deployment"), fields).kind == kind


def test_a_refusal_names_an_unnamed_object_by_its_prefix():
    write = Request(UPDATE, REGISTRY.find(kind="Deployment"), {"metadata": {"generateName": "web-"}})
    assert write.forbidden("no").message == 'deployments.apps "web-" is forbidden: no'
