"""Projects as `docker-compose config` gives them, and the objects that they become."""

import pytest

from steersman_cli.compose.conversion import scheduling
from steersman_cli.compose.conversion._binds import ANONYMOUS
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.loading.project import Project
from steersman_common.network.virtualaddresses import ADDRESS_OF
from tests.unit.cli.compose.conftest import container_of, converted, one, pod_of


def test_a_project_is_a_namespace_whose_services_are_found_by_name():
    made = converted({"web": {"networks": {"default": {"aliases": ["www"]}}, "container_name": "shop_web"}})
    assert made.namespace == "shop"
    address, *services = [document for document in made.documents if document["kind"] == "Service"]
    assert address["metadata"]["annotations"] == {ADDRESS_OF: "web,www,shop-web"}
    assert [service["metadata"]["name"] for service in services] == ["web", "www", "shop-web"]
    for service in services:
        assert service["spec"]["clusterIP"] == "None"
        assert service["spec"]["selector"] == {PROJECT: "shop", SERVICE: "web"}


@pytest.mark.parametrize(
    "service",
    [{"deploy": {"mode": "replicated-job"}}, {"network_mode": "host"}, {"deploy": {"endpoint_mode": "dnsrr"}}],
)
def test_jobs_the_hosts_network_and_dnsrr_have_no_virtual_address(service):
    assert one("Service", converted({"web": service}))["spec"]["clusterIP"] == "None"


@pytest.mark.parametrize(
    ("service", "kind", "policy"),
    [
        ({}, "Deployment", None),
        ({"restart": "unless-stopped"}, "Deployment", None),
        ({"restart": "no"}, "Deployment", None),
        ({"restart": "on-failure:3"}, "Deployment", None),
        ({"deploy": {"mode": "global"}}, "DaemonSet", None),
        ({"deploy": {"mode": "replicated-job"}}, "Job", "Never"),
        ({"deploy": {"mode": "replicated-job", "restart_policy": {"condition": "on-failure"}}}, "Job", "OnFailure"),
    ],
)
def test_how_often_a_service_runs_determines_its_kind(service, kind, policy):
    workload = converted({"web": service}).services["web"][-1]
    assert workload["kind"] == kind
    assert workload["spec"]["template"]["spec"].get("restartPolicy") == policy


def test_what_others_wait_for_to_end_runs_once():
    waits = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    made = converted({"web": waits, "migrate": {}})
    assert one("Job", made)["metadata"]["name"] == "migrate"
    assert made.order == ("migrate", "web")


def test_words_for_a_container_are_passed_on_as_they_are():
    found = container_of(
        {"entrypoint": ["sh", "-c"], "command": ["echo $(date) $HOME"], "environment": {"A": "$(B)", "C": None}}
    )
    assert found["command"] == ["sh", "-c"]
    assert found["args"] == ["echo $$(date) $HOME"]
    assert found["env"] == [{"name": "A", "value": "$$(B)"}]


def test_a_health_check_determines_readiness():
    found = container_of({"healthcheck": {"test": ["CMD-SHELL", "ok"], "interval": "1m30s", "retries": 2}})
    assert found["readinessProbe"] == {
        "exec": {"command": ["/bin/sh", "-c", "ok"]},
        "periodSeconds": 90,
        "timeoutSeconds": 30,
        "failureThreshold": 2,
    }
    assert "readinessProbe" not in container_of({"healthcheck": {"test": ["NONE"]}})


def test_limits_are_those_of_deploy_or_the_older_keys():
    new = {"deploy": {"resources": {"limits": {"cpus": 0.5, "memory": "1024"}, "reservations": {"cpus": 0.1}}}}
    assert container_of(new)["resources"] == {
        "limits": {"cpu": "500m", "memory": "1024"},
        "requests": {"cpu": "100m", "memory": "0"},
    }
    assert container_of({"cpus": 2, "mem_limit": "1024"})["resources"]["limits"] == {"cpu": "2000m", "memory": "1024"}


def test_named_volumes_last_and_are_never_written_by_two_versions():
    volume = {"type": "volume", "source": "my_data", "target": "/data"}
    made = converted({"db": {"volumes": [volume]}}, volumes={"my_data": {"name": "shop_my_data"}})
    assert one("PersistentVolumeClaim", made)["metadata"]["name"] == "my-data"
    deployment = one("Deployment", made)
    assert deployment["spec"]["strategy"] == {"type": "Recreate"}
    assert deployment["spec"]["template"]["spec"]["volumes"][0]["persistentVolumeClaim"] == {"claimName": "my-data"}


def test_files_of_this_machine_are_mounted_in_a_lab_and_copied_to_machines(tmp_path):
    (tmp_path / "nginx.conf").write_text("listen 80")
    bind = {"type": "bind", "source": str(tmp_path / "nginx.conf"), "target": "/etc/nginx.conf", "read_only": True}
    assert pod_of({"volumes": [bind]})["volumes"][0]["hostPath"] == {"path": str(tmp_path / "nginx.conf")}
    made = converted({"web": {"volumes": [bind]}}, local=False)
    assert one("ConfigMap", made)["data"] == {"content": "listen 80"}
    mount = one("Deployment", made)["spec"]["template"]["spec"]["containers"][0]["volumeMounts"][0]
    assert (mount["mountPath"], mount["subPath"]) == ("/etc/nginx.conf", "content")


@pytest.mark.parametrize("local", [True, False])
@pytest.mark.parametrize("deploy", [{}, {"update_config": {"order": "start-first"}}])
def test_two_containers_never_write_to_one_bind_mount(tmp_path, local, deploy):
    bind = {"type": "bind", "source": str(tmp_path / "data"), "target": "/var/lib/postgresql/data"}
    made = converted({"db": {"volumes": [bind], "deploy": deploy}}, local=local)
    spec = one("Deployment", made)["spec"]
    assert spec["strategy"] == {"type": "Recreate"}
    (term,) = spec["template"]["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert term == {"topologyKey": "kubernetes.io/os", "labelSelector": spec["selector"]}
    assert [path[-1] for path, _ in made.left_out] == (["order"] if deploy else [])


@pytest.mark.parametrize(
    ("service", "hook", "grace_s"),
    [
        ({}, {"sleep": {"seconds": 3}}, 13),
        ({"pre_stop": [{"command": ["drain"]}]}, {"exec": {"command": ["drain"]}}, 10),
        ({"deploy": {"mode": "replicated-job", "update_config": {"order": "start-first"}}}, None, 10),
        ({"deploy": {"update_config": {"order": "stop-first"}}}, None, 10),
    ],
)
def test_with_start_first_the_stop_signal_waits_until_the_nodes_know(service, hook, grace_s):
    made = converted({"web": {"deploy": {"update_config": {"order": "start-first"}}} | service})
    pod = made.services["web"][-1]["spec"]["template"]["spec"]
    assert pod["containers"][0].get("lifecycle", {}).get("preStop") == hook
    assert pod["terminationGracePeriodSeconds"] == grace_s


def test_replicas_that_only_read_a_bind_mount_are_updated_without_downtime(tmp_path):
    bind = {"type": "bind", "source": str(tmp_path), "target": "/srv", "read_only": True}
    spec = one("Deployment", converted({"web": {"volumes": [bind], "scale": 2}}))["spec"]
    assert spec["strategy"] == {"type": "RollingUpdate"}
    assert "affinity" not in spec["template"]["spec"]


def test_the_claim_of_a_bind_mount_is_the_same_in_every_checkout(tmp_path):
    def claim_name(checkout, source):
        bind = {"type": "bind", "source": str(tmp_path / checkout / source), "target": "/data"}
        document = {"services": {"db": {"image": "x", "volumes": [bind]}}}
        project = Project("shop", document, (tmp_path / checkout / "compose.yaml",))
        return one("PersistentVolumeClaim", convert(project, local=False))["metadata"]["name"]

    assert claim_name("mine", "db/data") == claim_name("yours", "db/data") != claim_name("mine", "db-data")


def test_each_anonymous_volume_has_a_claim():
    mounts = [{"type": "volume", "target": target} for target in ("/data/db", "/app/node_modules")]
    claims = [
        each for each in converted({"web": {"volumes": mounts}}).shared if each["kind"] == "PersistentVolumeClaim"
    ]
    assert [claim["metadata"]["annotations"][ANONYMOUS] for claim in claims] == ["/data/db", "/app/node_modules"]


def test_configs_and_secrets_are_files(tmp_path):
    (tmp_path / "key").write_bytes(b"\xff\x00")
    service = {"secrets": [{"source": "key", "target": "key"}], "configs": [{"source": "motd", "target": "/etc/motd"}]}
    made = converted(
        {"web": service}, secrets={"key": {"file": str(tmp_path / "key")}}, configs={"motd": {"content": "hi"}}
    )
    assert one("Secret", made)["data"] == {"content": "/wA="}
    assert one("ConfigMap", made)["data"] == {"content": "hi"}
    mounts = one("Deployment", made)["spec"]["template"]["spec"]["containers"][0]["volumeMounts"]
    assert {mount["mountPath"] for mount in mounts} == {"/run/secrets/key", "/etc/motd"}


def test_ports_are_published_where_the_file_says():
    port = {"mode": "ingress", "target": 80, "published": "8080", "protocol": "tcp"}
    service = one("Service", converted({"web": {"ports": [port]}}), "web-published")
    assert service["spec"]["type"] == "LoadBalancer"
    assert service["spec"]["ports"] == [
        {"name": "port-0-to-80", "port": 8080, "targetPort": "tcp-8080", "protocol": "TCP"}
    ]


def test_services_without_a_common_network_are_kept_apart():
    apart = {
        "web": {"networks": {"front": None}},
        "db": {"networks": {"back": None}},
        "api": {"networks": {"front": None, "back": None}},
    }
    policies = [document for document in converted(apart).documents if document["kind"] == "NetworkPolicy"]
    assert {policy["metadata"]["name"] for policy in policies} == {"network-front-fb2846", "network-back-43d147"}
    for policy in policies:
        assert policy["spec"]["ingress"] == [{"from": [{"podSelector": policy["spec"]["podSelector"]}]}]


def test_swarms_placement_becomes_affinity():
    placement = {
        "constraints": ["node.labels.disk == ssd", "node.hostname != node-1", "node.role == worker"],
        "preferences": [{"spread": "node.labels.zone"}],
        "max_replicas_per_node": 1,
    }
    pod = pod_of({"deploy": {"placement": placement}})
    (term,) = pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"]
    assert term["matchExpressions"] == [
        {"key": "disk", "operator": "In", "values": ["ssd"]},
        {"key": "kubernetes.io/hostname", "operator": "NotIn", "values": ["node-1"]},
    ]
    assert pod["topologySpreadConstraints"][0]["topologyKey"] == "zone"
    assert "podAntiAffinity" in pod["affinity"]


def test_start_first_has_new_containers_before_old_ones_go():
    update = {"update_config": {"parallelism": 2, "order": "start-first"}}
    strategy = one("Deployment", converted({"web": {"deploy": update}}))["spec"]["strategy"]
    assert strategy["rollingUpdate"] == {"maxSurge": 2, "maxUnavailable": 0}


def test_what_has_no_counterpart_is_named_with_its_place():
    made = converted({"web": {"logging": {"driver": "syslog"}, "group_add": ["audio"], "cgroup_parent": ""}})
    assert [path for path, _ in made.left_out] == [
        ("services", "web", "logging", "driver"),
        ("services", "web", "group_add"),
    ]


@pytest.mark.parametrize(
    ("key", "entry"), [("constraints", "node.platform.cpu == x"), ("preferences", {"spread": "node.platform.cpu"})]
)
def test_an_unknown_platform_attribute_is_reported(key, entry):
    notes = Notes("web")
    assert scheduling.placement({"deploy": {"placement": {key: [entry]}}}, {}, notes) == {}
    [(path, reason)] = notes.found
    assert path[-1] == key
    assert "node.platform.cpu" in reason
