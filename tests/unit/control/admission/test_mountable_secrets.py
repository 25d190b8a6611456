"""The Secrets that a pod may use: those that its service account lists, and none for a mirror pod."""

import pytest

from steersman_control.admission import Config
from tests.unit.control.admission.conftest import cluster, document, verdict

ENFORCE = "kubernetes.io/enforce-mountable-secrets"
REASON = "is not allowed because service account default does not reference that"


def view(value="true"):
    lists = {"secrets": [{"name": "own"}], "imagePullSecrets": [{"name": "login"}]}
    account = document("ServiceAccount", "default", {"annotations": {ENFORCE: value}}, **lists)
    return cluster(account, config=Config(service_accounts=True))


def pod(metadata=None, **spec):
    return document("Pod", metadata=metadata, spec={"containers": [{"name": "c"}], **spec})


def volume(secret):
    return [{"name": "v", "secret": {"secretName": secret}}]


def env(secret):
    return [{"name": "c", "env": [{"name": "KEY", "valueFrom": {"secretKeyRef": {"name": secret, "key": "k"}}}]}]


def env_from(secret):
    return [{"name": "c", "envFrom": [{"secretRef": {"name": secret}}]}]


@pytest.mark.parametrize(
    ("field", "use", "subject"),
    [
        ("volumes", volume, "volume with"),
        ("containers", env, "container c with envVar KEY referencing"),
        ("containers", env_from, "container c with envFrom referencing"),
        ("initContainers", env, "init container c with envVar KEY referencing"),
        ("initContainers", env_from, "init container c with envFrom referencing"),
    ],
)
def test_a_pod_uses_only_listed_secrets(field, use, subject):
    assert verdict(pod(**{field: use("own")}), view()).refusal == ""
    assert verdict(pod(**{field: use("login")}), view()).refusal == (
        f'{subject} secret.secretName="login" {REASON} secret'
    )


def test_pull_secrets_have_their_own_list():
    refusal = verdict(pod(imagePullSecrets=[{"name": "login"}, {"name": "own"}]), view()).refusal
    assert refusal == f'imagePullSecrets[1].name="own" {REASON} imagePullSecret'


@pytest.mark.parametrize("use", [env, env_from])
def test_an_ephemeral_container_is_checked_without_the_rest_of_its_pod(use):
    def refusal(secret):
        old = pod(volumes=volume("other"))
        new = pod(volumes=volume("other"), ephemeralContainers=use(secret))
        return verdict(new, view(), old=old, sub="ephemeralcontainers").refusal

    assert refusal("own") == ""
    assert refusal("other").startswith("ephemeral container c with env")


@pytest.mark.parametrize(("value", "is_enforced"), [("1", True), ("True", True), ("false", False), ("yes", False)])
def test_the_annotation_is_read_as_a_go_boolean(value, is_enforced):
    assert bool(verdict(pod(volumes=volume("other")), view(value=value)).refusal) == is_enforced


@pytest.mark.parametrize(
    ("spec", "refusal"),
    [
        ({}, ""),
        ({"volumes": volume("own")}, "a mirror pod may not reference secrets"),
        ({"imagePullSecrets": [{"name": "login"}]}, "a mirror pod may not reference secrets"),
        (
            {"volumes": [{"name": "v", "projected": {"sources": [{"serviceAccountToken": {"path": "t"}}]}}]},
            "a mirror pod may not use ServiceAccountToken volume projections",
        ),
    ],
)
def test_a_mirror_pod_gets_no_credentials(spec, refusal):
    assert verdict(pod({"annotations": {"kubernetes.io/config.mirror": "x"}}, **spec), view()).refusal == refusal
