"""What a new pod gets beyond defaults: its own labels in selectors, AppArmor profiles from annotations."""

from __future__ import annotations

from typing import Any

import pytest

from steersman import ApiError

PREFIX = "container.apparmor.security.beta.kubernetes.io/"


def test_label_keys_select_by_the_pods_own_labels(client: Any, pod: Any) -> None:
    pod["metadata"]["labels"] = {"app": "web", "track": "canary"}
    selector = {"matchLabels": {"app": "web"}}
    term = {"topologyKey": "zone", "labelSelector": selector, "mismatchLabelKeys": ["track", "none"]}
    pod["spec"]["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    pod["spec"]["topologySpreadConstraints"] = [
        {
            "maxSkew": 1,
            "topologyKey": "zone",
            "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": selector,
            "matchLabelKeys": ["track"],
        }
    ]
    spec = client.create(pod)["spec"]
    (made,) = spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert made["labelSelector"]["matchExpressions"] == [{"key": "track", "operator": "NotIn", "values": ["canary"]}]
    (spread,) = spec["topologySpreadConstraints"]
    assert spread["labelSelector"]["matchExpressions"] == [{"key": "track", "operator": "In", "values": ["canary"]}]


@pytest.mark.parametrize(
    ("annotation", "profile"),
    [
        ("runtime/default", {"type": "RuntimeDefault"}),
        ("unconfined", {"type": "Unconfined"}),
        ("localhost/mine", {"type": "Localhost", "localhostProfile": "mine"}),
    ],
)
def test_an_annotation_names_an_apparmor_profile(
    client: Any, pod: Any, annotation: str, profile: dict[str, str]
) -> None:
    container = pod["spec"]["containers"][0]
    pod["metadata"]["annotations"] = {PREFIX + container["name"]: annotation}
    assert client.create(pod)["spec"]["containers"][0]["securityContext"] == {"appArmorProfile": profile}


def test_a_containers_own_profile_is_not_replaced_by_the_annotation(client: Any, pod: Any) -> None:
    container = pod["spec"]["containers"][0]
    container["securityContext"] = {"appArmorProfile": {"type": "RuntimeDefault"}}
    pod["metadata"]["annotations"] = {PREFIX + container["name"]: "unconfined"}
    with pytest.raises(ApiError, match="apparmor type in annotation and field must match"):
        client.create(pod)


def test_search_domains_may_have_underscores(client, pod):
    searches = [".", "_sip._tcp.abc_d.example.com"]
    pod["spec"]["dnsConfig"] = {"searches": searches}
    assert client.create(pod)["spec"]["dnsConfig"]["searches"] == searches


def test_ephemeral_containers_come_later_and_are_checked_all_the_same(client, pod):
    pod["spec"]["ephemeralContainers"] = [{"name": "debug", "image": "busybox", "ports": [{"containerPort": 80}]}]
    with pytest.raises(ApiError, match=r"cannot be set on create.*ephemeralContainers\[0\].ports"):
        client.create(pod)
