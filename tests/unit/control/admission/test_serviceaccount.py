"""What a pod gets of its service account."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.admission import CREATE, Config, Request, View
from steersman_control.admission.serviceaccount import MOUNT_PATH, account_of, admit
from steersman_control.registry import REGISTRY

MOUNTED = {"name": "kube-api-access-x4z7p", "readOnly": True, "mountPath": MOUNT_PATH}


def admitted(spec: dict[str, Any], account: dict[str, Any] | None, *, enabled: bool = True) -> Any:
    """The spec after admission, or the refusal's message."""
    document = {"metadata": {"name": "p", "namespace": "shop"}, "spec": spec}
    request = Request(CREATE, REGISTRY.find(kind="Pod"), document, suffix="x4z7p")
    if account is not None:
        account = {"metadata": {"name": account_of(request.subject["spec"])}, **account}
    refusal = admit(request, View({}, account=account, config=Config(service_accounts=enabled)))
    return spec if refusal is None else (refusal.code, refusal.message)


def test_every_container_gets_the_token_the_ca_and_the_namespace() -> None:
    spec = admitted({"initContainers": [{"name": "i"}], "containers": [{"name": "c"}, {"name": "d"}]}, {})
    assert (spec["serviceAccountName"], spec["serviceAccount"]) == ("default", "default")
    assert [c["volumeMounts"] for c in (*spec["initContainers"], *spec["containers"])] == [[MOUNTED]] * 3
    assert spec["volumes"] == [
        {
            "name": "kube-api-access-x4z7p",
            "projected": {
                "defaultMode": 420,
                "sources": [
                    {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
                    {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
                    {
                        "downwardAPI": {
                            "items": [
                                {
                                    "path": "namespace",
                                    "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"},
                                }
                            ]
                        }
                    },
                ],
            },
        }
    ]


@pytest.mark.parametrize(
    ("pod", "account", "mounted"),
    [
        ({}, {"automountServiceAccountToken": False}, False),
        ({"automountServiceAccountToken": True}, {"automountServiceAccountToken": False}, True),
        ({"automountServiceAccountToken": False}, {}, False),
    ],
)
def test_the_pods_word_counts_before_the_accounts(pod: Any, account: Any, mounted: bool) -> None:
    spec = admitted({**pod, "containers": [{"name": "c"}]}, account)
    assert ("volumes" in spec) is mounted


def test_a_mount_of_its_own_at_that_path_stays() -> None:
    own = {"name": "mine", "mountPath": MOUNT_PATH}
    spec = admitted({"containers": [{"name": "c", "volumeMounts": [own]}]}, {})
    assert spec["containers"] == [{"name": "c", "volumeMounts": [own]}]
    assert "volumes" not in spec


def test_pull_secrets_come_from_the_account_where_the_pod_names_none() -> None:
    account = {"imagePullSecrets": [{"name": "registry"}]}
    assert admitted({"containers": []}, account)["imagePullSecrets"] == [{"name": "registry"}]
    own = admitted({"containers": [], "imagePullSecrets": [{"name": "own"}]}, account)
    assert own["imagePullSecrets"] == [{"name": "own"}]


def test_an_account_that_is_not_there_is_a_refusal() -> None:
    assert admitted({"serviceAccountName": "cart", "containers": []}, None) == (
        403,
        'pods "p" is forbidden: error looking up service account shop/cart: serviceaccount "cart" not found',
    )
    assert admitted({"containers": []}, None, enabled=False)["serviceAccountName"] == "default"
