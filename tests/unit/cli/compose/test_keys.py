"""Every key of the Compose specification is classified, and those that are unsafe to ignore are refused."""

import json
import mmap
import re

import click
import pytest
import yaml

from steersman_cli.commands.apps.compose import findings
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading import _program
from steersman_cli.compose.loading._keytable import KEYS
from steersman_cli.compose.loading.project import Project, load
from tests.unit.cli.compose.conftest import converted, unsafe_keys


@pytest.fixture(scope="module")
def specified():
    """The keys of the schema that is embedded in the docker-compose that reads the files."""
    with _program.find().open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as program:
        start = program.rfind(b"{", 0, program.find(b'"title": "Compose Specification"'))
        schema, _ = json.JSONDecoder().raw_decode(program[start : start + (1 << 20)].decode(errors="replace"))

    def keys(node, prefix):
        if "$ref" in node:
            yield from keys(schema["$defs"][node["$ref"].removeprefix("#/$defs/")], prefix)
        for variant in (*node.get("oneOf", ()), *node.get("anyOf", ()), *node.get("allOf", ())):
            yield from keys(variant, prefix)
        if "items" in node:
            yield from keys(node["items"], prefix)
        for key, value in node.get("properties", {}).items():
            yield prefix + key
            yield from keys(value, f"{prefix}{key}.")
        for value in (*node.get("patternProperties", {}).values(), node.get("additionalProperties")):
            if isinstance(value, dict):
                yield from keys(value, f"{prefix}*.")

    # Jobs and steps become services.
    return {re.sub(r"^(jobs\.\*|services\.\*\.pre_start)\.", "services.*.", key) for key in keys(schema, "")}


def test_every_key_of_the_schema_is_classified(specified):
    refused = tuple(f"{key}." for key, rule in KEYS.items() if rule.verdict == "refused")
    assert {key for key in specified - KEYS.keys() if not key.startswith(refused)} == set()


def test_every_classified_key_is_in_the_schema(specified):
    assert KEYS.keys() - specified == {"secrets.*.content"}


def test_secrets_and_configs_from_variables_are_not_refused(tmp_path, monkeypatch):
    monkeypatch.setenv("PASSWORD", "x")
    source = "{a: {environment: PASSWORD}}"
    file = tmp_path / "compose.yaml"
    file.write_text(
        f"services: {{s: {{image: x, secrets: [a], configs: [a]}}}}\nsecrets: {source}\nconfigs: {source}\n"
    )
    assert convert(load([file]), local=False).left_out == ()


# The keys of a service, and the key that is refused.
UNSAFE = [
    ("network_mode: container:elsewhere", "network_mode"),
    ("network_mode: some-network", "network_mode"),
    ("pid: container:elsewhere", "pid"),
    ("uts: host", "uts"),
    ("cgroup: host", "cgroup"),
    ("runtime: runsc", "runtime"),
    ("userns_mode: keep-id", "userns_mode"),
    ("security_opt: [seccomp=profile.json]", "security_opt"),
    ("security_opt: ['apparmor:strict']", "security_opt"),
    ("{privileged: true, security_opt: [no-new-privileges]}", "security_opt"),
    ("devices: [nvidia.com/gpu=all]", "devices"),
    ("devices: ['/dev/fuse:/dev/fuse:ro']", "devices"),
    ("group_add: [audio]", "group_add"),
    ("sysctls: {net.ipv6.conf.all.disable_ipv6: 1}", "sysctls.net.ipv6.conf.all.disable_ipv6"),
    ("ulimits: {memlock: -1}", "ulimits.memlock"),
    ("dns: pihole", "dns"),
    ("ports: ['192.0.2.1:80:80']", "ports"),
    ("networks: {default: {ipv4_address: 192.0.2.2}}", "networks.default.ipv4_address"),
    ("logging: {driver: syslog}", "logging.driver"),
    ("post_start: [{command: id, user: nobody}]", "post_start"),
    ("secrets: [{source: key, uid: www, mode: 0400}]", "secrets"),
    ("tmpfs: '/x:huge=always'", "tmpfs"),
    ("volumes: ['/var/run/docker.sock:/s']", "volumes"),
    ("volumes: ['/etc/passwd:/x:ro,rshared']", "volumes.bind.propagation"),
    ("volumes_from: ['container:elsewhere']", "volumes_from"),
    ("build: {dockerfile_inline: FROM x}", "build.dockerfile_inline"),
    ("build: {network: none}", "build.network"),
]
HARMLESS = [
    "logging: {driver: json-file, options: {max-size: 10m}}",
    "{cpu_shares: 512, mem_swappiness: 1, oom_score_adj: 5, cgroup: private, userns_mode: host}",
    "security_opt: ['no-new-privileges=false', 'label:disable', 'apparmor=docker-default']",
    "{privileged: true, devices: [/dev/kvm]}",
    "{network_mode: host, uts: host}",
    "secrets: [{source: key, uid: '0', mode: 0400}]",
    "{x-note: {devices: a}, environment: {devices: a}}",
    "deploy: {rollback_config: {order: stop-first}, labels: {a: b}}",
]


@pytest.fixture(scope="module")
def refused(tmp_path_factory):
    """The refused keys of each example, as docker-compose reads it, for a cluster of machines."""
    examples = [*(keys for keys, _ in UNSAFE), *HARMLESS]
    services = "".join(
        f"  s{number}: {{image: x, {keys[1:-1] if keys.startswith('{') else keys}}}\n"
        for number, keys in enumerate(examples)
    )
    file = tmp_path_factory.mktemp("keys") / "compose.yaml"
    file.write_text(f"services:\n{services}secrets: {{key: {{file: compose.yaml}}}}\n")
    keys = unsafe_keys(convert(load([file]), local=False))
    return {
        example: [key.split(".", 2)[2] for key in keys if key.startswith(f"services.s{number}.")]
        for number, example in enumerate(examples)
    }


@pytest.mark.parametrize(("keys", "key"), UNSAFE)
def test_a_key_that_is_unsafe_to_ignore_is_refused(refused, keys, key):
    assert refused[keys] == [key]


@pytest.mark.parametrize("keys", HARMLESS)
def test_a_harmless_key_is_not_refused(refused, keys):
    assert refused[keys] == []


@pytest.mark.parametrize(
    ("section", "keys", "count"),
    [
        ("networks", "driver: macvlan", 1),
        ("networks", "enable_ipv4: false", 1),
        ("networks", "{external: true, name: none}", 1),
        ("networks", "driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}", 1),
        ("networks", "driver_opts: {com.docker.network.bridge.enable_icc: 'false'}", 1),
        ("networks", "{enable_ipv4: true, driver_opts: {com.docker.network.driver.mtu: 1400}}", 0),
        ("volumes", "driver: rclone", 1),
        ("volumes", "driver_opts: {type: cifs, device: //nas.test/x}", 1),
        ("volumes", "driver_opts: {type: nfs, o: 'addr=nas.test,sec=krb5p', device: ':/x'}", 1),
        ("volumes", "driver_opts: {type: nfs, o: 'addr=nas.test,nfsvers=4,soft', device: ':/x'}", 0),
        ("volumes", "driver_opts: {o: 'bind,noexec', device: /x}", 1),
    ],
)
def test_options_of_networks_and_volumes_are_refused_if_they_restrict_or_redirect(section, keys, count):
    assert len(unsafe_keys(converted({}, **{section: {"a": yaml.safe_load(keys)}}))) == count


def test_a_key_of_a_newer_specification_is_refused():
    assert unsafe_keys(converted({"web": {"healthcheck": {"sandbox": "strict"}}})) == [
        "services.web.healthcheck.sandbox"
    ]


def enforce(services, *, allowed):
    mount = {"type": "volume", "source": "remote", "target": "/x"}
    document = {
        "services": {"web": {"image": "x"}, "db": {"image": "x", "volumes": [mount]}},
        "volumes": {"remote": {"driver": "rclone"}},
    }
    project = Project("p", document, ())
    findings.enforce(
        project, findings.concerning(project, convert(project, local=True).findings, services), allowed=allowed
    )


def test_a_refusal_names_the_key_and_the_flag():
    with pytest.raises(click.ClickException, match=r"(?s)volumes\.remote\.driver.*--allow-unsupported"):
        enforce(["db"], allowed=False)


def test_with_the_flag_the_key_is_a_warning(capsys):
    enforce(["db"], allowed=True)
    assert "Warning: volumes.remote.driver has no effect" in capsys.readouterr().err


def test_keys_that_the_started_services_do_not_use_are_not_reported(capsys):
    enforce(["web"], allowed=False)
    assert not capsys.readouterr().err


def refusal(tmp_path, text):
    (tmp_path / "compose.yaml").write_text(text)
    project = Project("p", yaml.safe_load(text), (tmp_path / "compose.yaml",))
    with pytest.raises(click.ClickException) as refused:
        findings.enforce(project, convert(project, local=True).findings, allowed=False)
    return refused.value.message


SYSCTLS = "services:\n  web:\n    image: x\n    sysctls:\n      net.ipv4.ip_forward: 1\n      kernel.msgmax: 9\n"


def test_refusals_are_in_the_order_of_the_file(tmp_path):
    message = refusal(tmp_path, SYSCTLS + "\n" * 3 + "    sandbox: strict\n")
    assert re.findall(r"compose\.yaml:(\d+)", message) == ["5", "6", "10"]


@pytest.mark.parametrize("command", ["steer lab up", "steer cluster init"])
def test_one_command_allows_all_refused_sysctls(tmp_path, command):
    flag = "--node-flag=--allowed-unsafe-sysctls=kernel.msgmax,net.ipv4.ip_forward"
    assert f"`{command} {flag}`" in refusal(tmp_path, SYSCTLS)
