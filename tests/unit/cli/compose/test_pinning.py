"""A pinned template names its image, files and variables by their contents, and reveals no secret."""

import base64
import json
import os
import subprocess

import pytest

from steersman.clock import SystemEntropy
from steersman.types import Pod, Secret
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _pinning
from steersman_common.kubelet.environment import Sources, environment
from steersman_common.pods.compose import CONFIG_HASH
from tests.unit.cli.compose.conftest import converted, template_of

SALT, OTHER_SALT = "c2FsdA==", "cGVwcGVy"
DIGEST = f"sha256:{'a' * 64}"


def shop(password="hunter2", key="private", config="public"):
    services = {
        "web": {"environment": {"PASSWORD": password}},
        "api": {"secrets": [{"source": "key"}]},
        "proxy": {"configs": [{"source": "site"}]},
    }
    return converted(services, secrets={"key": {"content": key}}, configs={"site": {"content": config}})


def hashes(conversion):
    return {name: template_of(conversion, name)["metadata"]["annotations"][CONFIG_HASH] for name in conversion.services}


def changed(before, after):
    return {name for name, value in hashes(before).items() if hashes(after)[name] != value}


def variables_on_a_node(template, objects):
    pod = Pod.from_dict({"metadata": {"name": "pod", "namespace": "shop"}, "spec": template["spec"]})
    secrets = {
        f"shop/{each['metadata']['name']}": Secret.from_dict(each) for each in objects if each["kind"] == "Secret"
    }
    return environment(pod, pod.spec.containers[0], Sources(secrets=secrets))


@pytest.mark.parametrize(
    "value", ["", "a b", "$", "$$", "$$$", "$(FIRST)", "$$(FIRST)", "pa$$(word", "1\n2\n", "naïve ☃"]
)
@pytest.mark.parametrize("name", ["PLAIN", "discovery.type", "Logging:Level", "a/b[0]", "salt"])
def test_a_container_gets_each_variable_as_written(name, value):
    written = {"FIRST": "one", name: value}
    conversion = _pinning.pinned(converted({"web": {"environment": written}}), SALT)
    assert variables_on_a_node(template_of(conversion, "web"), conversion.shared) == written


def test_only_secrets_have_the_values():
    readable = [each for each in _pinning.pinned(shop(), SALT).documents if each["kind"] != "Secret"]
    for secret in ("hunter2", base64.b64encode(b"hunter2").decode(), SALT):
        assert secret not in json.dumps(readable)


def test_a_hook_gets_its_variables_although_the_template_lacks_them(tmp_path):
    hooks = [
        {"command": ["printenv", "PASSWORD"], "environment": {"PASSWORD": "hunter2 '$HOME' $(id)"}},
        {"command": ["printenv", "a.b"], "environment": {"a.b": "second", "UNSET": None}, "working_dir": str(tmp_path)},
    ]
    conversion = _pinning.pinned(converted({"web": {"post_start": hooks}}), SALT)
    template = template_of(conversion, "web")
    command = template["spec"]["containers"][0]["lifecycle"]["postStart"]["exec"]["command"]
    variables = variables_on_a_node(template, conversion.shared) | {"PATH": os.defpath}
    assert subprocess.check_output(command, env=variables, text=True) == "hunter2 '$HOME' $(id)\nsecond\n"
    assert "hunter2" not in json.dumps(template)


def test_a_container_sees_only_the_content_of_a_secret_and_not_the_salt():
    (mount,) = template_of(_pinning.pinned(shop(), SALT), "api")["spec"]["containers"][0]["volumeMounts"]
    assert mount["subPath"] == "content"


def test_without_the_salt_no_hash_confirms_a_guessed_password():
    ours, guessed = _pinning.pinned(shop(), SALT), _pinning.pinned(shop(), OTHER_SALT)
    assert changed(ours, guessed) == {"web", "api"}
    secrets = {_pinning.key_of(each) for each in ours.shared if each["kind"] == "Secret"}
    assert secrets.isdisjoint(map(_pinning.key_of, guessed.shared))


@pytest.mark.parametrize(("change", "service"), [("password", "web"), ("key", "api"), ("config", "proxy")])
def test_new_content_changes_only_the_service_that_reads_it(change, service):
    assert changed(_pinning.pinned(shop(), SALT), _pinning.pinned(shop(**{change: "new"}), SALT)) == {service}


def test_the_next_release_finds_the_salt_and_changes_nothing():
    first = _pinning.pinned(shop(), _pinning.salt_of([], SystemEntropy()))
    assert _pinning.pinned(shop(), _pinning.salt_of(first.shared, SystemEntropy())) == first
    assert _pinning.pinned(shop(), _pinning.salt_of([], SystemEntropy())) != first


def test_templates_name_exactly_the_immutable_objects():
    conversion = _pinning.pinned(shop(), SALT)
    named = set().union(
        *(_pinning.mounted_files(template_of(conversion, name)["spec"]) for name in conversion.services)
    )
    assert named == {_pinning.key_of(each) for each in conversion.shared if each.get("immutable")}
    assert [_pinning.is_version(name) for _, name in named] == [True] * 3


def test_an_external_secret_keeps_its_name():
    conversion = converted(
        {"web": {"secrets": [{"source": "key"}]}}, secrets={"key": {"external": True, "name": "key"}}
    )
    assert _pinning.mounted_files(template_of(_pinning.pinned(conversion, SALT), "web")["spec"]) == {("Secret", "key")}


def test_a_stored_image_is_named_by_its_digest_unless_it_is_a_stand_in():
    services = {name: {"image": name} for name in ("stored", "stand-in", "pulled")}
    project = Project("shop", {"services": services}, ())
    conversion = convert(project, local=False, built={"stored": DIGEST, "stand-in": DIGEST})
    conversion = _pinning.pinned(conversion, SALT, stand_ins={"stand-in"})
    images = [template_of(conversion, name)["spec"]["containers"][0]["image"] for name in services]
    assert images == [f"stored@{DIGEST}", "stand-in", "pulled"]


def test_a_live_template_keeps_its_variables_when_they_move_out():
    (*_, workload) = shop().services["web"]
    workload["spec"]["template"]["spec"]["containers"][0]["env"] += [
        {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        {"name": "URL", "value": "db://$(PASSWORD)/$$(PASSWORD)"},
        {"name": "EMPTY"},
    ]
    moved, secrets = _pinning.pinned_service(workload, [], SALT, None)
    before = variables_on_a_node(workload["spec"]["template"], [])
    assert variables_on_a_node(moved["spec"]["template"], secrets) == before
    assert "hunter2" not in json.dumps(moved)


@pytest.mark.parametrize(("change", "is_reported"), [("key", True), ("password", False)])
def test_a_restart_notices_changed_files(change, is_reported):
    running, edited = _pinning.pinned(shop(), SALT), _pinning.pinned(shop(**{change: "new"}), SALT)
    specs = [(template_of(running, name)["spec"], template_of(edited, name)["spec"]) for name in running.services]
    assert any(_pinning.has_other_files(*pair) for pair in specs) == is_reported
