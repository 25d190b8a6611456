"""A service gets no more access than Docker would give it."""

import pytest

from steersman.types.networking import NetworkPolicy
from steersman_cli.compose.conversion._claims import PROJECT
from steersman_common.network.networkpolicies import read
from tests.unit.cli.compose.conftest import container_of, converted, one, options_of, pod_of, template_of

PORT = {"target": 80, "published": "8080"}
INTERNAL_POLICY = "internal-default-8f4536"


@pytest.mark.parametrize(
    ("service", "profile"),
    [
        ({}, "RuntimeDefault"),
        ({"privileged": True}, None),
        ({"security_opt": ["seccomp:unconfined"]}, "Unconfined"),
        ({"security_opt": ["seccomp=own.json"]}, "RuntimeDefault"),
    ],
)
def test_dockers_default_seccomp_profile_applies(service, profile):
    context = container_of(service).get("securityContext", {})
    assert context.get("seccompProfile", {}).get("type") == profile


def test_a_capability_that_is_both_added_and_dropped_is_added():
    context = container_of({"cap_add": ["net_raw"], "cap_drop": ["ALL", "CAP_NET_RAW"]})["securityContext"]
    assert context["capabilities"] == {"add": ["NET_RAW"], "drop": ["ALL"]}


def test_a_service_has_no_credentials_for_the_cluster():
    assert pod_of({})["automountServiceAccountToken"] is False


@pytest.mark.parametrize(
    ("service", "options"),
    [
        ({"network_mode": "none"}, {"noNetwork": True}),
        ({"devices": [{"source": "/dev/net/tun", "target": "/dev/net/tun", "permissions": "rwm"}]}, {"tun": True}),
        ({"volumes": [{"type": "bind", "source": "/dev/net/tun", "target": "/dev/net/tun"}]}, {"tun": True}),
        ({"pids_limit": 5}, {"pidsLimit": 5}),
        ({"ulimits": {"core": {}, "nofile": {"soft": 1, "hard": 2}}}, {"ulimits": {"core": [0, 0], "nofile": [1, 2]}}),
    ],
)
def test_keys_without_a_kubernetes_field_become_container_options(service, options):
    made = converted({"web": service}, local=False)
    assert options.items() <= options_of(made, "web").items()
    assert made.findings == ()


def test_a_cpu_quota_is_a_limit():
    assert container_of({"cpu_quota": 25000, "cpu_period": 50000})["resources"]["limits"] == {"cpu": "500m"}


def test_other_projects_cannot_connect():
    (rule,) = one("NetworkPolicy", converted({"web": {}}))["spec"]["ingress"]
    own, others = rule["from"]
    assert own["podSelector"]["matchLabels"][PROJECT] == "shop"
    assert others["podSelector"] == {"matchExpressions": [{"key": PROJECT, "operator": "DoesNotExist"}]}


def test_dockers_default_bridge_is_apart_from_the_projects_networks():
    made = converted({"web": {"network_mode": "bridge"}, "db": {}})
    assert len(made.shared) == 2


def test_a_port_on_an_internal_network_is_not_published():
    made = converted({"db": {"ports": [PORT]}}, networks={"default": {"internal": True}})
    assert "LoadBalancer" not in str(made.documents)


def test_an_internal_network_has_no_rule_for_all_destinations():
    policy = one("NetworkPolicy", converted({"db": {}}, networks={"default": {"internal": True}}), INTERNAL_POLICY)
    assert all(rule.get("to") for rule in policy["spec"]["egress"])


def test_only_the_policy_of_an_internal_network_closes_the_node_and_outside_names():
    made = converted({"db": {}, "web": {"networks": {"front": None}}}, networks={"default": {"internal": True}})
    policies = [NetworkPolicy.from_dict(document) for document in made.shared]
    assert [policy.name for policy in policies if read(policy).is_internal] == [INTERNAL_POLICY]


def test_a_port_on_localhost_is_not_opened_to_other_networks():
    ports = [PORT, {"host_ip": "127.0.0.1", "target": 5432, "published": "5432"}]
    policy = one("NetworkPolicy", converted({"db": {"ports": ports}}, local=False), "db-published")
    assert policy["spec"]["ingress"] == [{"ports": [{"port": 80, "protocol": "TCP"}]}]


def test_only_the_subpath_of_a_bound_volume_is_mounted():
    mount = {"type": "volume", "source": "files", "target": "/x", "volume": {"subpath": "public"}}
    volumes = {"files": {"driver_opts": {"o": "bind", "device": "/srv"}}}
    assert pod_of({"volumes": [mount]}, volumes=volumes)["volumes"][0]["hostPath"] == {"path": "/srv/public"}


def test_a_read_only_bind_mount_includes_the_mounts_below_it():
    mount = {"type": "bind", "source": "/", "target": "/host", "read_only": True}
    assert container_of({"volumes": [mount]})["volumeMounts"][0]["recursiveReadOnly"] == "IfPossible"


def test_a_private_file_is_copied_to_a_secret(tmp_path):
    (tmp_path / "key").touch(mode=0o600)
    mount = {"type": "bind", "source": str(tmp_path / "key"), "target": "/key", "read_only": True}
    made = converted({"web": {"volumes": [mount]}}, local=False)
    (volume,) = template_of(made, "web")["spec"]["volumes"]
    assert volume["secret"]["secretName"] == one("Secret", made)["metadata"]["name"]


def test_adding_all_capabilities_outweighs_dropping_all() -> None:
    context = container_of({"cap_add": ["ALL"], "cap_drop": ["ALL", "NET_RAW"]})["securityContext"]
    assert context["capabilities"] == {"add": ["ALL"], "drop": ["NET_RAW"]}
