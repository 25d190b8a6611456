"""Configuration files that were written for a released version are read as they were meant. Samples are only added to,
never changed.
"""

from __future__ import annotations

from pathlib import Path

from steersman import config
from steersman.config import ClusterConfig
from steersman_control.admission.podsecuritylevels import read_config
from steersman_control.api.audit.policy import read_policy
from steersman_control.api.authentication.tokens import parse
from steersman_control.autoscale.prometheus.rules import CustomRule, ExternalRule, read_configuration
from steersman_control.ca.encryption_keys import decode


def test_the_sdks_configuration(tmp_path, monkeypatch):
    path = tmp_path / "config.yaml"
    path.write_text("""\
current: lab
clusters:
  lab:
    members: ["127.0.0.1:7443"]
    ca: lab/ca.crt
    certificate: lab/admin.crt
    key: /keys/admin.key
    namespace: shop
    server: https://127.0.0.1:6443
  other: {members: ["10.0.0.1:7443"], ca: a, certificate: b, key: c}
""")
    monkeypatch.setenv("STEERSMAN_CONFIG", str(path))
    lab = tmp_path / "lab"
    assert config.load() == ClusterConfig(
        name="lab",
        members=("127.0.0.1:7443",),
        ca=lab / "ca.crt",
        certificate=lab / "admin.crt",
        key=Path("/keys/admin.key"),
        namespace="shop",
        server="https://127.0.0.1:6443",
    )
    assert config.load(cluster="other").namespace == "default"


def test_the_autoscalers_metrics(tmp_path):
    path = tmp_path / "metrics.yaml"
    path.write_text("""\
prometheus: http://172.29.0.3:9090
custom:
  - {name: requests, resource: services, label: service, query: 'rate(requests[1m])'}
external:
  - {name: messages, query: sum(messages)}
""")
    found = read_configuration(path)
    assert found.prometheus == "http://172.29.0.3:9090"
    assert found.custom == (CustomRule("requests", "rate(requests[1m])", "services", "service"),)
    assert found.external == (ExternalRule("messages", "sum(messages)"),)


def test_the_configuration_of_admission():
    found = read_config("""\
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults: {enforce: baseline, enforce-version: v1.30, audit: restricted, warn: restricted}
      exemptions: {usernames: [ci], namespaces: [kube-system], runtimeClasses: [vm]}
""")
    assert [str(getattr(found.defaults, mode)) for mode in ("enforce", "audit", "warn")] == [
        "baseline:v1.30",
        "restricted:latest",
        "restricted:latest",
    ]
    assert (found.usernames, found.namespaces, found.runtime_classes) == ({"ci"}, {"kube-system"}, {"vm"})


def test_the_policy_of_audit():
    found = read_policy("""\
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
  - level: Request
    users: [alice]
    userGroups: [dev]
    verbs: [create]
    namespaces: [shop]
    resources: [{group: apps, resources: [deployments], resourceNames: [web]}]
    omitStages: [ResponseStarted]
    omitManagedFields: true
  - level: None
    nonResourceURLs: ["/healthz*"]
""")
    first, second = found.rules
    assert (first.level, first.users, first.groups, first.verbs) == ("Request", {"alice"}, {"dev"}, {"create"})
    assert (first.namespaces, first.omit_stages, first.omit_managed_fields) == ({"shop"}, {"ResponseStarted"}, True)
    assert [tuple(one) for one in first.resources] == [("apps", {"deployments"}, {"web"})]
    assert (second.level, second.paths) == ("None", ("/healthz*",))


def test_bearer_tokens_and_encryption_keys():
    (caller,) = parse('s3cret,alice,17,"dev,ops"\n', "tokens.csv").values()
    assert caller.user == "alice"
    assert {"dev", "ops"} <= caller.groups
    secret = "QkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkI="
    (key,) = decode(b'{"keys": [{"id": "cea7d511", "key": "%s"}]}' % secret.encode(), "encryption-keys.json")
    assert key.secret == 32 * b"B"
