from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from steersman.types import Service
from steersman.types.core import ContainerPort
from steersman_net.kernel.ruleset import NO_RULES, RuleTable, fingerprint
from steersman_net.services.healthcheck import check_of
from steersman_net.services.rules import host_port_rules, nearest, rules_of, targets_of
from tests.unit.net.services.conftest import DNS_IP, make_service, make_slice, rules


def only_chain(found):
    ((_, lines),) = found.chains.items()
    return lines


def test_a_port_leads_to_its_endpoints_at_random():
    found = rules(make_service(), make_slice(["10.244.2.9", "10.244.1.5"]))
    assert only_chain(found) == (
        "meta l4proto 6 dnat ip to numgen random mod 2 map { 0 : 10.244.1.5 . 8080, 1 : 10.244.2.9 . 8080 }",
    )
    assert found.elements["services", "10.96.0.7 . 6 . 80"].startswith("goto service-default/web/6/80-")
    assert ("hairpin", "10.244.1.5 . 10.244.1.5") in found.elements
    assert ("hairpin", "10.244.2.9 . 10.244.2.9") not in found.elements


def test_each_port_has_its_own_endpoints_by_name_and_protocol():
    ports = [{"name": "a", "port": 53, "protocol": "UDP"}, {"name": "b", "port": 53}]
    found = rules(
        make_service(ports=ports),
        make_slice(["10.244.1.5"], 5353, "a", "UDP"),
        make_slice(["10.244.1.6"], 5354, "b"),
    )
    assert found.targets == {(17, "10.244.1.5", 5353), (6, "10.244.1.6", 5354)}


def test_endpoints_that_are_not_ready_get_nothing_unless_they_are_the_last_that_serve():
    unready = {"addresses": ["10.244.1.6"], "conditions": {"ready": False}}
    leaving = {"addresses": ["10.244.1.7"], "conditions": {"ready": False, "serving": True, "terminating": True}}
    unknown = {"addresses": ["10.244.1.8"]}
    port = make_service().spec.ports[0]

    def chosen(*endpoints):
        return [target.address for target in targets_of(port, [make_slice(endpoints)], "node-1")]

    assert chosen(unready, leaving, unknown) == ["10.244.1.8"]
    assert chosen(unready, leaving) == ["10.244.1.7"]
    silent = {"addresses": ["10.244.2.9"], "conditions": {"ready": False, "serving": True, "terminating": False}}
    assert chosen(unready, silent) == ["10.244.2.9"]
    assert chosen(unready) == []


def test_a_host_port_is_one_of_the_host_or_of_one_address():
    ports = [
        {"hostPort": 80},
        {"hostPort": 81, "hostIP": "192.0.2.1", "protocol": "UDP"},
        {},
        {"hostPort": 82, "hostIP": "::1"},
    ]
    found = host_port_rules(
        "u", "10.244.1.5", [ContainerPort.from_dict({"containerPort": 8080, **one}) for one in ports]
    )
    assert {element for element in found.elements if element[0] != "hairpin"} == {
        ("podports", "6 . 80"),
        ("nodeports", "6 . 80"),
        ("hostports", "192.0.2.1 . 17 . 81"),
    }
    assert found.targets == {(6, "10.244.1.5", 8080), (17, "10.244.1.5", 8080)}
    assert host_port_rules("u", "10.244.1.5", [ContainerPort(container_port=8080)]) == NO_RULES


def test_no_endpoints_no_rules_but_external_addresses_are_refused():
    found = rules(make_service(externalIPs=["192.0.2.1"]))
    assert found.chains == {}
    assert found.elements == {("refused", "192.0.2.1 . 6 . 80"): ""}


def test_services_that_no_packet_is_sent_to_have_no_rules():
    endpoints = make_slice(["10.244.1.5"])
    assert rules(None, endpoints) == NO_RULES
    assert rules(make_service(cluster_ip="None"), endpoints) == NO_RULES
    assert rules(make_service(cluster_ip="", type="ExternalName", externalName="example.org"), endpoints) == NO_RULES
    assert not rules(make_service(cluster_ip=DNS_IP), endpoints).elements.keys() & {("services", f"{DNS_IP} . 6 . 80")}


def test_local_traffic_policies_keep_to_this_node():
    here = {"addresses": ["10.244.1.5"], "nodeName": "node-1"}
    there = {"addresses": ["10.244.2.5"], "nodeName": "node-2"}
    inside = rules(make_service(internalTrafficPolicy="Local"), make_slice([here, there]))
    assert inside.targets == {(6, "10.244.1.5", 8080)}
    outside = rules(
        make_service(externalTrafficPolicy="Local", ports=[{"name": "http", "port": 80, "nodePort": 30080}]),
        make_slice([here, there]),
    )
    chain = outside.elements["nodeports", "6 . 30080"].removeprefix("goto ")
    of_pods, of_host, marked, onwards = outside.chains[chain]
    assert marked.startswith("meta mark set")
    assert onwards == "meta l4proto 6 dnat ip to 10.244.1.5:8080"
    everyone = of_pods.removeprefix("ip saddr 10.244.0.0/16 goto ")
    assert of_host == f"fib saddr type local goto {everyone}"
    assert "10.244.2.5" in outside.chains[everyone][0], "the node's own clients are not cut off"
    assert outside.targets == {(6, "10.244.1.5", 8080), (6, "10.244.2.5", 8080)}
    elsewhere = rules(
        make_service(externalTrafficPolicy="Local", ports=[{"name": "http", "port": 80, "nodePort": 30080}]),
        make_slice([there]),
    )
    assert elsewhere.chains[chain][-1] == "drop"


def test_affinity_remembers_clients_by_endpoint():
    config = {"clientIP": {"timeoutSeconds": 600}}
    service = make_service(sessionAffinity="ClientIP", sessionAffinityConfig=config)
    both = rules(service, make_slice(["10.244.1.5", "10.244.1.6"]))
    one = rules(service, make_slice(["10.244.1.6"]))
    assert set(both.sets.values()) == {"type ipv4_addr; flags dynamic,timeout; timeout 600s;"}
    assert one.sets.items() < both.sets.items(), "an endpoint that stays keeps its clients"


def test_nonsense_in_objects_reaches_no_rule():
    bad = make_slice([{"addresses": ["10.244.1.5 ; flush ruleset"]}, {"addresses": []}, "10.244.1.6"])
    assert rules(make_service(), bad).targets == {(6, "10.244.1.6", 8080)}
    assert rules(make_service(), make_slice(["10.244.1.6"], port=70000)) == NO_RULES
    assert rules(make_service(ports=[{"name": "http", "port": 80, "protocol": "GOSSIP"}])) == NO_RULES
    strange = rules(make_service(name="a b{};"), make_slice(["10.244.1.6"]))
    assert not set(" {};") & set(next(iter(strange.chains)))


class Kernel:
    """As much of nftables as the commands use, with its rules about what may be deleted when."""

    def __init__(self):
        self.chains, self.sets, self.elements = {}, set(), {}

    def run(self, commands):
        for command in commands:
            verb, kind, _, _, rest = command.split(" ", 4)
            getattr(self, f"{verb}_{kind}")(rest)
        for name, lines in self.chains.items():
            for line in lines:
                for word in line.replace(",", " ").split():
                    assert not word.startswith("@") or word[1:] in self.sets, f"{name} uses {word}"
        used = {word for lines in self.chains.values() for line in lines for word in line.replace(",", " ").split()}
        targets = {value.removeprefix("goto ") for value in self.elements.values() if value}
        assert targets <= set(self.chains)
        assert {word for word in used if word.startswith("endpoint-")} <= set(self.chains)

    def add_chain(self, name):
        self.chains.setdefault(name, [])

    def flush_chain(self, name):
        self.chains[name] = []

    def delete_chain(self, name):
        assert not self.chains.pop(name)
        assert f"goto {name}" not in self.elements.values()
        assert not any(f"goto {name} " in f"{line} " for lines in self.chains.values() for line in lines)

    def add_set(self, rest):
        name = rest.split()[0]
        assert name not in self.sets
        self.sets.add(name)

    def delete_set(self, name):
        assert not any(f"@{name} " in f"{line} " for lines in self.chains.values() for line in lines)
        self.sets.remove(name)

    def add_rule(self, rest):
        name, rule = rest.split(" ", 1)
        rule, comment = rule.rsplit(' comment "', 1)
        assert comment == f'{fingerprint(rule)}"'
        self.chains[name].append(rule)

    def _elements(self, rest):
        container, inner = rest.split(" ", 1)
        for element in inner.strip("{} ").split(", "):
            key, _, value = element.partition(" : ")
            yield (container, key), value

    def add_element(self, rest):
        for element, value in self._elements(rest):
            assert element not in self.elements, f"{element} is there already"
            self.elements[element] = value

    def delete_element(self, rest):
        for element, _ in self._elements(rest):
            del self.elements[element]

    def content(self):
        return {name: tuple(lines) for name, lines in self.chains.items()}, self.sets, self.elements


addresses = st.lists(st.integers(2, 6).map("10.244.1.{}".format), max_size=4, unique=True)
some_service = st.one_of(
    st.none(),
    st.builds(
        lambda ip, sticky, seconds, node_port, external, endpoints: (
            ip,
            sticky,
            seconds,
            node_port,
            external,
            endpoints,
        ),
        st.sampled_from(["10.96.0.7", "10.96.0.8"]),
        st.booleans(),
        st.sampled_from([60, 90]),
        st.sampled_from([0, 30080]),
        st.sampled_from([[], ["192.0.2.1"]]),
        addresses,
    ),
)


def drawn_rules(name, drawn):
    if drawn is None:
        return NO_RULES
    cluster_ip, sticky, seconds, node_port, external, endpoints = drawn
    affinity = {"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": seconds}}}
    service = make_service(
        name,
        cluster_ip,
        ports=[{"name": "http", "port": 80, "nodePort": node_port}],
        externalIPs=external,
        **(affinity if sticky else {}),
    )
    return rules(service, make_slice(endpoints))


@given(st.lists(st.dictionaries(st.sampled_from(["a", "b", "c"]), some_service, min_size=1), max_size=6))
def test_any_course_of_changes_leaves_the_kernel_as_if_all_were_written_at_once(course):
    kernel, table = Kernel(), RuleTable()
    for step in course:
        kernel.run(table.apply({key: drawn_rules(key, drawn) for key, drawn in step.items()}).commands)
    whole = Kernel()
    whole.run(table.everything())
    assert kernel.content() == whole.content()
    assert kernel.elements == table.elements


def test_a_change_of_endpoints_writes_only_its_own_chain():
    table = RuleTable()
    table.apply(
        {f"default/s{n}": rules(make_service(f"s{n}", f"10.96.1.{n}"), make_slice(["10.244.1.5"])) for n in range(9)}
    )
    change = table.apply({"default/s3": rules(make_service("s3", "10.96.1.3"), make_slice(["10.244.2.5"]))})
    assert all("default/s3" in command for command in change.commands)
    assert len(change.commands) == 3
    assert change.dropped == frozenset(), "eight others still send to 10.244.1.5"
    assert change.opened == frozenset(), "where clients send to is as it was"
    assert table.apply({"default/s3": NO_RULES}).dropped == {(6, "10.244.2.5", 8080)}


def test_newly_opened_addresses_are_reported():
    table = RuleTable()
    ports = [{"name": "http", "protocol": "UDP", "port": 53, "nodePort": 30053}]
    found = rules(make_service(type="NodePort", ports=ports), make_slice(["10.244.1.5"], protocol="UDP"))
    published = host_port_rules(
        "u", "10.244.1.6", [ContainerPort(container_port=1, host_port=514, host_ip="192.0.2.1", protocol="UDP")]
    )
    change = table.apply({"default/web": found, "u": published})
    assert change.opened == {(17, "10.96.0.7", 53), (17, "", 30053), (17, "192.0.2.1", 514)}
    assert table.endpoints({17}) == {(17, "10.244.1.5", 8080), (17, "10.244.1.6", 1)}


def balanced(**spec):
    service = make_service(type="LoadBalancer", **spec)
    ingress = [{"ip": "192.0.2.1", "ipMode": "VIP"}, {"ip": "127.0.0.1", "ipMode": "Proxy"}, {"hostname": "lb.example"}]
    return Service.from_dict({**service.to_dict(), "status": {"loadBalancer": {"ingress": ingress}}})


def test_a_load_balancers_address_leads_to_the_endpoints_unless_a_proxy_has_it():
    found = rules(balanced(), make_slice(["10.244.1.5"]))
    assert found.elements["services", "192.0.2.1 . 6 . 80"].startswith("goto external-default/web/6/80-")
    assert ("balancers", "192.0.2.1") in found.elements
    assert not any("127.0.0.1" in key for _, key in found.elements)


def test_a_load_balancer_without_endpoints_refuses():
    assert ("refused", "192.0.2.1 . 6 . 80") in rules(balanced()).elements


def test_source_ranges_guard_the_load_balancer_and_nothing_else():
    ranges = ["10.0.0.0/8", "10.1.0.0/16", "192.168.0.0/17", "192.168.128.0/17", "2001:db8::/32"]
    port = {"name": "http", "port": 80, "nodePort": 30080}
    found = rules(balanced(loadBalancerSourceRanges=ranges, ports=[port]), make_slice(["10.244.1.5"]))
    firewall = found.elements["services", "192.0.2.1 . 6 . 80"].removeprefix("goto ")
    external = found.elements["nodeports", "6 . 30080"]
    assert found.chains[firewall] == ("ip saddr != { 10.0.0.0/8, 192.168.0.0/16 } drop", external)
    nobody = rules(balanced(loadBalancerSourceRanges=["2001:db8::/32"]), make_slice(["10.244.1.5"]))
    assert ("drop",) in [lines[:1] for lines in nobody.chains.values()]
    everybody = rules(balanced(loadBalancerSourceRanges=["0.0.0.0/0"]), make_slice(["10.244.1.5"]))
    assert not any("firewall" in name for name in everybody.chains)


def test_clients_go_to_endpoints_that_are_meant_for_their_node_or_zone():
    def endpoint(address, zone="", node=""):
        hints = {"forZones": [{"name": zone}] if zone else [], "forNodes": [{"name": node}] if node else []}
        return {"addresses": [address], "conditions": {"ready": True}, "hints": hints}

    def nearest_of(*endpoints, node="node-1", zone="east"):
        found = targets_of(make_service().spec.ports[0], [make_slice(endpoints)], "")
        return [target.address[-1] for target in nearest(found, node, zone)]

    zoned = endpoint("10.244.1.1", "east"), endpoint("10.244.2.2", "west")
    assert nearest_of(*zoned) == ["1"]
    assert nearest_of(*zoned, zone="north") == ["1", "2"], "none is meant for it"
    assert nearest_of(*zoned, zone="") == ["1", "2"]
    assert nearest_of(*zoned, endpoint("10.244.3.3")) == ["1", "2", "3"], "one has no hint"
    both = (
        endpoint("10.244.1.1", "east", "node-2"),
        endpoint("10.244.2.2", "east", "node-1"),
        endpoint("10.244.3.3", "west", "x"),
    )
    assert nearest_of(*both) == ["2"]
    assert nearest_of(*both, node="node-9") == ["1", "2"]


def test_clients_of_the_mesh_come_to_the_proxy_even_if_they_are_endpoints():
    def meshed(mode):
        pieces = [make_slice(["10.244.2.9", "10.244.1.5"])]
        where = {
            "node_name": "node-1",
            "pod_cidr": "10.244.1.0/24",
            "cluster_cidrs": ["10.244.0.0/16"],
            "dns_ip": DNS_IP,
        }
        return rules_of(make_service(), pieces, **where, meshed=mode)

    assert only_chain(meshed("enabled")) == ("meta l4proto 6 dnat ip to 10.244.1.1:15001",)


def test_with_local_traffic_a_node_keeps_to_its_last_endpoints_while_they_end():
    ending = {
        "addresses": ["10.244.1.5"],
        "nodeName": "node-1",
        "conditions": {"ready": False, "serving": True, "terminating": True},
    }
    elsewhere = {"addresses": ["10.244.2.9"], "nodeName": "node-2"}
    found = rules(make_service(internalTrafficPolicy="Local"), make_slice([ending, elsewhere]))
    assert found.targets == {(6, "10.244.1.5", 8080)}
    service = make_service(type="LoadBalancer", externalTrafficPolicy="Local", healthCheckNodePort=31000)
    assert check_of(service, [make_slice([ending, elsewhere])], "node-1").endpoints == 0
    assert check_of(service, [make_slice([ending, elsewhere])], "node-2").endpoints == 1


def test_services_of_another_proxy_are_left_alone():
    labelled = Service.from_dict(
        {
            **make_service().to_dict(),
            "metadata": {"name": "a", "labels": {"service.kubernetes.io/service-proxy-name": "x"}},
        }
    )
    assert rules(labelled, make_slice(["10.244.1.5"])) == NO_RULES


def test_a_slice_that_is_labelled_headless_gets_no_packets():
    piece = make_slice(["10.244.2.9"])
    piece.metadata.labels["service.kubernetes.io/headless"] = ""
    assert rules(make_service(), piece) == NO_RULES


def test_a_shared_address_gets_rules_only_for_the_ports_that_the_service_holds():
    service = balanced(ports=[{"name": "http", "port": 80}, {"name": "other", "port": 81}]).to_dict()
    service["status"]["loadBalancer"]["ingress"][0]["ports"] = [{"port": 81, "protocol": "TCP"}]
    elements = rules(Service.from_dict(service), make_slice(["10.244.1.5"])).elements
    assert {key for _, key in elements if key.startswith("192.0.2.1 .")} == {"192.0.2.1 . 6 . 81"}


def test_endpoint_in_two_slices_is_one_target_and_keeps_its_hints():
    hinted = {"addresses": ["10.244.1.1"], "conditions": {"ready": True}, "hints": {"forZones": [{"name": "east"}]}}
    (target,) = targets_of(make_service().spec.ports[0], [make_slice([hinted]), make_slice(["10.244.1.1"])], "")
    assert target.zones == {"east"}
