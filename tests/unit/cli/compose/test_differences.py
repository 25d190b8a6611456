"""Keys that Kubernetes has no direct field for: they work as with Docker, or they get a warning."""

import json

import pytest

from steersman_cli.compose.conversion.convert import CONFIG_HASH, convert
from steersman_cli.compose.loading.project import Project, ProjectError
from steersman_cli.compose.releases._watching import Rule
from steersman_common.annotations import DNS_ALIASES
from steersman_common.kubelet.environment import expand
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, decoded
from tests.unit.cli.compose.conftest import container_of, converted, one, pod_of


def volume(name):
    return {"type": "volume", "source": name, "target": f"/{name}"}


def claims(conversion, service):
    volumes = conversion.services[service][-1]["spec"]["template"]["spec"]["volumes"]
    return {entry["persistentVolumeClaim"]["claimName"] for entry in volumes}


@pytest.mark.parametrize("text", ["pa$$word", "$$$", "$$(A)", "$(A)$", "$$$(A)$$", "$A"])
def test_dollar_signs_arrive_as_they_are(text):
    assert expand(container_of({"environment": {"B": text}})["env"][0]["value"], {"A": "expanded"}) == text


@pytest.mark.parametrize(
    ("service", "key"),
    [
        ({"volumes": [{"type": "bind", "source": "/var/run/docker.sock", "target": "/s"}]}, "volumes"),
        ({"networks": {"default": {"ipv4_address": "10.0.0.2"}}}, "ipv4_address"),
        ({"sysctls": {"net.core.somaxconn": "1"}}, "net.core.somaxconn"),
        ({"tmpfs": ["/x:huge=always"]}, "tmpfs"),
        ({"post_start": [{"command": ["id"], "user": "root"}]}, "post_start"),
        ({"deploy": {"update_config": {"delay": "5s"}}}, "delay"),
        ({"gpus": [{"count": -1}]}, "gpus"),
        ({"dns": ["pihole"]}, "dns"),
        ({"build": {"context": ".", "cache_to": ["x"]}}, "cache_to"),
    ],
)
def test_a_key_that_differs_is_named(service, key):
    conversion = converted({"web": service})
    assert [path[-1] for path, _ in (*conversion.left_out, *conversion.changed)] == [key]


def test_a_port_on_localhost_never_becomes_public():
    ports = [{"host_ip": address, "published": "5432", "target": 5432} for address in ("127.0.0.1", "::1")]
    conversion = converted({"db": {"ports": ports}}, local=False)
    assert "LoadBalancer" not in json.dumps(conversion.documents)
    assert "port-forward deploy/db 5432:5432" in conversion.left_out[0][1]
    assert len(one("Service", converted({"db": {"ports": ports}}), "db-published")["spec"]["ports"]) == 1


def test_gpus_are_a_limit():
    devices = [{"driver": "nvidia", "count": 2, "capabilities": ["gpu"]}]
    assert container_of({"deploy": {"resources": {"reservations": {"devices": devices}}}})["resources"] == {
        "limits": {"nvidia.com/gpu": "2"}
    }


@pytest.mark.parametrize(
    "service",
    [
        {"runtime": "nvidia"},
        {"runtime": "nvidia", "gpus": [{"count": -1}]},
        {"gpus": [{"driver": "cdi", "device_ids": ["nvidia.com/gpu=all"]}]},
        {"gpus": [{"capabilities": ["compute"], "count": 1}]},
    ],
)
def test_a_service_sees_only_the_gpu_that_it_was_given(service):
    container = container_of(service | {"environment": {"NVIDIA_VISIBLE_DEVICES": "all"}})
    assert container["resources"] == {"limits": {"nvidia.com/gpu": "1"}}
    assert "NVIDIA_VISIBLE_DEVICES" not in [variable["name"] for variable in container.get("env", ())]


def test_gpu_capabilities_select_the_drivers_libraries():
    container = container_of({"gpus": [{"count": 1, "capabilities": ["gpu", "video", "compute"]}]})
    assert container["env"] == [{"name": "NVIDIA_DRIVER_CAPABILITIES", "value": "compute,video"}]


def test_an_update_of_replicas_needs_no_spare_gpu():
    conversion = converted({"web": {"gpus": [{"count": 1}], "deploy": {"replicas": 2}}})
    assert one("Deployment", conversion, "web")["spec"]["strategy"]["rollingUpdate"]["maxSurge"] == 0


def test_an_alias_of_two_services_belongs_to_both():
    shared = {"networks": {"default": {"aliases": ["pool"]}}}
    conversion = converted({"a": shared, "b": shared})
    services = [one("Service", conversion, name) for name in "ab"]
    assert [own["metadata"]["annotations"][DNS_ALIASES] for own in services] == ["pool,shop-a-1", "pool,shop-b-1"]


def test_two_volumes_never_share_a_claim():
    with pytest.raises(ProjectError, match="a_b and a-b would both be named a-b"):
        converted({}, volumes={"a_b": {}, "a-b": {}})


def test_volumes_that_are_needed_together_are_placed_together_unless_they_are_apart_already():
    mounts = {"app": ["files"], "db": ["data"], "backup": ["files", "data"], "other": ["own"]}
    services = {name: {"image": "x", "volumes": list(map(volume, names))} for name, names in mounts.items()}
    project = Project("p", {"services": services, "volumes": {"files": {}, "data": {}, "own": {}}}, ())
    fresh = convert(project, local=True)
    assert (claims(fresh, "app"), claims(fresh, "other"), fresh.obstacles) == ({"files", "data"}, {"own"}, {})
    apart = convert(project, local=True, claims={"files": "node-1", "data": "node-2"})
    assert (claims(apart, "app"), list(apart.obstacles)) == ({"files"}, ["backup"])


def test_driver_options_do_not_hide_the_data_of_an_existing_claim():
    options = {"driver_opts": {"type": "nfs", "o": "addr=nas.test,rw", "device": ":/export"}}
    project = Project(
        "p", {"services": {"db": {"image": "x", "volumes": [volume("nas")]}}, "volumes": {"nas": options}}, ()
    )
    assert '"nfs": {"server": "nas.test", "path": "/export"}' in json.dumps(convert(project, local=True).documents)
    existing = convert(project, local=True, claims={"nas": "node-1"})
    assert claims(existing, "db") == {"nas"}
    assert existing.left_out[0][0] == ("volumes", "nas", "driver_opts")


def test_converting_creates_no_directory(tmp_path):
    pod_of({"volumes": [{"type": "bind", "source": str(tmp_path / "new"), "target": "/x", "bind": {}}]})
    assert not (tmp_path / "new").exists()


def test_a_changed_config_replaces_only_the_containers_that_mount_it():
    def hashes(text):
        conversion = converted({"a": {"configs": [{"source": "c"}]}, "b": {}}, configs={"c": {"content": text}})
        return [
            conversion.services[name][-1]["spec"]["template"]["metadata"]["annotations"][CONFIG_HASH] for name in "ab"
        ]

    assert [old == new for old, new in zip(hashes("one"), hashes("two"), strict=True)] == [False, True]


def test_watch_leaves_out_ignored_files(tmp_path):
    (tmp_path / ".dockerignore").write_text("src/logs\n!src/logs/keep\n**/*.pyc\n")
    entry = {"action": "sync", "path": str(tmp_path / "src"), "target": "/app", "ignore": ["node_modules/"]}
    rule = Rule("web", entry, {"context": str(tmp_path)})
    for name in ("a/b.py", "a/b.pyc", "a/.b.py.swp", "logs/keep", "logs/other", "node_modules/x/y"):
        (tmp_path / "src" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "src" / name).touch()
    assert sorted(map(rule.target, rule.changes()[0])) == ["/app/a/b.py", "/app/logs/keep"]
    (tmp_path / "src/a/b.py").unlink()
    assert rule.changes() == ([], [tmp_path / "src/a/b.py"])


def test_other_projects_get_only_the_aliases_of_the_shared_network():
    networks = {"default": {"aliases": ["private"]}, "edge": {"aliases": ["orders"]}}
    conversion = converted({"api": {"networks": networks}}, networks={"edge": {"external": True, "name": "proxy"}})
    aliases = one("Service", conversion, "api")["metadata"]["annotations"][DNS_ALIASES].split(",")
    assert aliases == ["shop-api-1", "compose-proxy/api", "compose-proxy/orders", "compose-proxy/shop-api-1"]


def test_dns_names_the_upstream_and_a_services_fixed_address_follows_the_service():
    unbound = {"networks": {"default": {"ipv4_address": "10.2.0.200"}}}
    conversion = converted({"web": {"dns": ["127.0.0.1", "10.2.0.200"]}, "my_unbound": unbound})
    template = one("Deployment", conversion, "web")["spec"]["template"]
    assert decoded(template["metadata"]["annotations"][CONTAINER_OPTIONS]).dns == ("127.0.0.1", "my-unbound")
    assert not template["spec"].keys() & {"dnsPolicy", "dnsConfig"}
    assert [finding.path[1] for finding in conversion.findings] == ["my_unbound"]


def test_dns_on_the_hosts_network_goes_into_resolv_conf():
    conversion = converted({"web": {"dns": ["127.0.0.1"], "network_mode": "host"}})
    spec = one("Deployment", conversion, "web")["spec"]["template"]["spec"]
    assert (spec["dnsPolicy"], spec["dnsConfig"]) == ("None", {"nameservers": ["127.0.0.1"]})
