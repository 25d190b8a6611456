"""Services in the network, IPC or PID namespace of another service."""

import pytest

from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_cli.compose.conversion._sharing import missing_owner
from steersman_cli.compose.loading.project import Project, ProjectError, _check_cycles
from tests.unit.cli.compose.conftest import converted, options_of, template_of, unsafe_keys

VPN = {"labels": {PROJECT: "shop", SERVICE: "vpn"}}
CLIENT = {"network_mode": "service:vpn"}


@pytest.mark.parametrize("mode", ["service:vpn", "container:gluetun", "service:relay"])
def test_a_client_joins_the_service_that_owns_the_network(mode):
    made = converted({"client": {"network_mode": mode}, "relay": CLIENT, "vpn": {"container_name": "gluetun"}})
    assert options_of(made, "client")["joins"] == {"network": VPN}
    assert options_of(made, "vpn")["shares"] == ["network"]
    assert made.order.index("vpn") < made.order.index("client")
    assert made.findings == ()


@pytest.mark.parametrize("key", ["pid", "ipc"])
def test_a_service_that_joins_another_namespace_keeps_its_network(key):
    options = options_of(converted({"client": {key: "service:vpn"}, "vpn": {}}), "client")
    assert (options["joins"], options.get("noNetwork")) == ({key: VPN}, None)


def test_a_private_ipc_namespace_is_not_shared():
    made = converted({"client": {"ipc": "service:vpn"}, "vpn": {"ipc": "private"}})
    assert unsafe_keys(made) == ["services.client.ipc"]
    assert "shares" not in options_of(made, "vpn")


def test_a_client_is_isolated_where_the_container_options_are_ignored():
    made = converted({"client": CLIENT, "vpn": {}})
    (policy,) = (policy for policy in made.shared if policy["metadata"]["name"].startswith("no-network"))
    assert (
        policy["spec"]["podSelector"]["matchLabels"].items()
        <= template_of(made, "client")["metadata"]["labels"].items()
    )
    assert (policy["spec"]["ingress"], policy["spec"]["egress"]) == ([], [])


def test_the_published_ports_of_a_vpn_do_not_close_its_other_ports():
    made = converted({"client": CLIENT, "vpn": {"ports": [{"target": 80, "published": "80"}]}})
    labels = template_of(made, "vpn")["metadata"]["labels"]
    specs = [policy["spec"] for policy in made.shared]
    (spec,) = (spec for spec in specs if spec["podSelector"]["matchLabels"].items() <= labels.items())
    assert ["ports" in rule for rule in spec["ingress"]] == [False]


def test_a_client_awaits_its_owners_health_at_every_start():
    client = CLIENT | {"depends_on": {"vpn": {"condition": "service_healthy"}}}
    assert options_of(converted({"client": client, "vpn": {}}), "client")["joins"]["network"]["healthy"]


def test_the_client_of_a_service_in_the_hosts_network_is_there_too():
    assert template_of(converted({"client": CLIENT, "vpn": {"network_mode": "host"}}), "client")["spec"]["hostNetwork"]


@pytest.mark.parametrize(
    "keys", [{"ports": [{"target": 80}]}, {"dns_search": ["a"]}, {"sysctls": {"net.ipv4.tcp_rmem": "1"}}]
)
def test_a_client_cannot_configure_its_owners_network(keys):
    made = converted({"client": CLIENT | keys, "vpn": {}})
    assert len(unsafe_keys(made)) == 1
    assert [document["kind"] for document in made.services["client"]] == ["Deployment"]


def test_an_owner_goes_to_a_node_that_suits_its_clients():
    client = CLIENT | {
        "volumes": [{"type": "volume", "source": "downloads", "target": "/d"}],
        "deploy": {"placement": {"constraints": ["node.labels.disk == big"]}},
    }
    spec = template_of(converted({"client": client, "vpn": {}}, volumes={"downloads": {}}), "vpn")["spec"]
    assert spec["volumes"][0]["persistentVolumeClaim"] == {"claimName": "downloads"}
    assert "volumeMounts" not in spec["containers"][0]
    assert "big" in str(spec["affinity"]["nodeAffinity"])


def test_another_client_does_not_replace_the_owner():
    one, two = converted({"a": CLIENT, "vpn": {}}), converted({"a": CLIENT, "b": CLIENT, "vpn": {}})
    assert template_of(one, "vpn") == template_of(two, "vpn")


def test_a_client_is_not_started_without_its_owner():
    project = Project("p", {"services": {"client": CLIENT, "vpn": {}}}, ())
    assert "client shares the network namespace of vpn, which is not running" in missing_owner(project, ["client"], ())


def test_a_cycle_through_a_container_name_is_refused():
    services = {"client": {"network_mode": "container:p-vpn-1"}, "vpn": {"depends_on": {"client": {}}}}
    with pytest.raises(ProjectError, match="dependency cycle"):
        _check_cycles(Project("p", {"services": services}, ()))
