"""Each rule of the node authorizer, with every verb. The verdicts and messages are those of Kubernetes' authorizer."""

import pytest

from steersman_control.api.authorization import Access, kubelet
from steersman_control.api.authorization.node_authorizer import NodeAuthorizer
from tests.support.objects import pod

VERBS = ("get", "list", "watch", "create", "update", "patch", "delete", "deletecollection")
READ, OWN = "get list watch", "get create update patch delete"
UNRELATED = "no relationship found between node 'n1' and this object"
GET_ONLY = "can only get individual resources of this type"
READ_ONLY = "can only read resources of this type"
TOKENS_ONLY = "can only create tokens for individual service accounts"
LEASE_VERBS = "can only get, create, update, patch, or delete a node lease"
CSI_NODE_VERBS = "can only get, create, update, patch, or delete a CSINode"
NO_SELECTOR = "can only list/watch pods with spec.nodeName field selector"
LEASES, CSI_NODES, IMAGES = "leases.coordination.k8s.io", "csinodes.storage.k8s.io", "images.steersman.io"

# The target is RESOURCE/NAMESPACE/NAME/SUBRESOURCE. None allows the verbs, and "*" stands for all other verbs.
RULES = {
    "secrets/default/mine": {READ: None, "*": READ_ONLY},
    "configmaps/default/mine": {READ: None, "*": READ_ONLY},
    "configmaps/other/mine": {READ: UNRELATED, "*": READ_ONLY},
    "configmaps/default/driver": {READ: UNRELATED, "*": READ_ONLY},
    "secrets/default/driver": {READ: None, "*": READ_ONLY},
    "secrets/default/mine/status": {READ: "cannot read subresource", "*": READ_ONLY},
    "secrets//mine": {READ: "can only read namespaced object of this type", "*": READ_ONLY},
    "persistentvolumeclaims/default/mine": {"get": None, "*": GET_ONLY},
    "persistentvolumeclaims/default/mine/status": {"update patch": None, "*": "can only get/update/patch this type"},
    "persistentvolumes//disk": {"get": None, "*": GET_ONLY},
    "persistentvolumes//mine": {"get": UNRELATED, "*": GET_ONLY},
    "persistentvolumes//disk/status": {"get": "cannot get subresource", "*": GET_ONLY},
    "serviceaccounts/default/default": {
        "get": None,
        "create": "can only create token subresource of serviceaccount",
        "*": TOKENS_ONLY,
    },
    "serviceaccounts/default/default/token": {"create": None, "*": TOKENS_ONLY},
    "serviceaccounts/default//token": {"*": TOKENS_ONLY},
    "pods/default/mine": {f"{READ} create delete": None, "*": ""},
    "pods/other/mine": {READ: UNRELATED, "create delete": None, "*": ""},
    "pods/default/": {"get": "No Object name found", "list watch": NO_SELECTOR, "create delete": None, "*": ""},
    "pods/default/mine/status": {"update patch": None, "*": ""},
    "pods/default/mine/eviction": {"create": None, "*": ""},
    "pods/default/mine/exec": {"*": ""},
    "nodes//n1": {f"{READ} create update patch": None, "*": ""},
    "nodes//n1/status": {"update patch": None, "*": ""},
    "nodes//n2": {READ: "node 'n1' cannot read 'n2', only its own Node object", "create update patch": None, "*": ""},
    "nodes//": {
        READ: "node 'n1' cannot read all nodes, only its own Node object",
        "create update patch": None,
        "*": "",
    },
    f"{LEASES}/kube-node-lease/n1": {OWN: None, "*": LEASE_VERBS},
    f"{LEASES}/default/n1": {OWN: 'can only access leases in the "kube-node-lease" system namespace', "*": LEASE_VERBS},
    f"{LEASES}/kube-node-lease/n2": {
        "create": None,
        "get update patch delete": "can only access node lease with the same name as the requesting node",
        "*": LEASE_VERBS,
    },
    f"{CSI_NODES}//n1": {OWN: None, "*": CSI_NODE_VERBS},
    f"{CSI_NODES}//n1/status": {OWN: "cannot authorize CSINode subresources", "*": CSI_NODE_VERBS},
    f"{CSI_NODES}//n2": {
        "create": None,
        "get update patch delete": "can only access CSINode with the same name as the requesting node",
        "*": CSI_NODE_VERBS,
    },
    f"{IMAGES}/default/": {"get": None, "*": "can only pull images"},
    f"{IMAGES}/other/": {"get": "node 'n1' has no pod in this namespace", "*": "can only pull images"},
    "services/default/": {READ: None, "*": ""},
    "secrets.example.com/default/mine": {"*": ""},
}


async def test_each_rule_gives_each_verb_kubernetes_verdict(api):
    size, modes = {"storage": "1Gi"}, {"accessModes": ["ReadWriteOnce"]}
    csi = {"driver": "d", "volumeHandle": "h", "nodeStageSecretRef": {"namespace": "default", "name": "driver"}}
    for kind, name, spec in (
        (
            "PersistentVolume",
            "disk",
            {"capacity": size, "csi": csi, "claimRef": {"namespace": "default", "name": "mine"}},
        ),
        ("PersistentVolumeClaim", "mine", {"resources": {"requests": size}, "volumeName": "disk"}),
    ):
        await api.client.create({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec | modes})
    volumes = [
        {"name": "a", "secret": {"secretName": "mine"}},
        {"name": "b", "configMap": {"name": "mine"}},
        {"name": "c", "persistentVolumeClaim": {"claimName": "mine"}},
    ]
    await api.client.create(pod("a-pod-without-its-claim", node="n1", volumes=[missing_claim()]))
    await api.client.create(pod("mine", node="n1", volumes=volumes))
    authorizer = NodeAuthorizer(api.store)
    for target, verdicts in RULES.items():
        qualified, *place = target.split("/")
        resource, _, group = qualified.partition(".")
        expected = dict.fromkeys(VERBS, verdicts["*"])
        expected |= {verb: verdict for verbs, verdict in verdicts.items() for verb in verbs.split() if verb != "*"}
        actual = {verb: authorizer.refusal("n1", Access(verb, group, resource, *place)) for verb in VERBS}
        assert actual == expected, target


def missing_claim():
    return {"name": "a", "persistentVolumeClaim": {"claimName": "missing"}}


async def test_a_recreated_pod_gives_access_only_to_its_own_secrets(api):
    authorizer = NodeAuthorizer(api.store)
    for secret in ("old", "new"):
        await api.client.create(pod(node="n1", imagePullSecrets=[{"name": secret}]))
        readable = [
            name
            for name in ("old", "new")
            if authorizer.refusal("n1", Access("get", "", "secrets", "default", name)) is None
        ]
        assert readable == [secret]
        await api.client.delete("pods", "web", "default", grace=0)


@pytest.mark.parametrize(
    ("path", "through_the_proxy", "at_the_node"),
    [
        ("/metrics/cadvisor/", "metrics proxy", "metrics"),
        ("/stats/summary", "stats proxy", "stats"),
        ("/logs/journal/x", "log proxy", "log"),
        ("/runningpods/", "pods proxy", "pods proxy"),
        ("/healthz/ping", "proxy", "healthz proxy"),
        ("/exec/default/web/metrics", "proxy", "proxy"),
    ],
)
def test_the_subresources_that_allow_an_endpoint_of_an_agent(path, through_the_proxy, at_the_node):
    assert " ".join(kubelet.rights(path)) == through_the_proxy
    assert " ".join(kubelet.kubelet_api_rights(path)) == at_the_node
