"""`steer` and the SDK never guess between steer's current cluster and that of KUBECONFIG."""

import os
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from steersman import config, kubeconfig
from steersman.clock import SystemClock
from steersman_cli.framework.session import Session
from steersman_cli.main import run
from steersman_control.ca.certificates import CertificateAuthority


def cluster(name, ca_name="steersman-ca"):
    authority, pair = CertificateAuthority.create(SystemClock(), ca_name)
    (ca := Path(f"{name}-ca.crt").absolute()).write_bytes(pair.certificate)

    def login(user, file=None, groups=("system:masters",)):
        issued = authority.issue_user(user, groups)
        certificate, key = (Path(f"{name}-{file or user}.{suffix}").absolute() for suffix in ("crt", "key"))
        certificate.write_bytes(issued.certificate)
        key.write_bytes(issued.key)
        return config.ClusterConfig(name, ("127.0.0.1:1",), ca, certificate, key, server=f"https://{name}.test:1")

    return login


@pytest.fixture(autouse=True)
def production(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.delenv("STEERSMAN_CONFIG", raising=False)
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    login = cluster("production")
    config.save(login("admin"))
    return login


def select(settings, **user):
    document = kubeconfig.document(settings)
    document["users"][0]["user"] |= user
    kubeconfig.write(Path("kubeconfig"), document)


def server_of(capsys, line, program="steer"):
    assert run([*line.split(), "kubeconfig"], program) == 0
    return yaml.safe_load(capsys.readouterr().out)["clusters"][0]["cluster"]["server"]


@pytest.mark.parametrize(
    "line",
    [
        "delete pod web",
        "get pods",
        "kubeconfig",
        "kubeconfig --file admin.kubeconfig",
        "--token t get pods",
        "doctor --only cluster",
        "cluster upgrade --rollback --ssh x{name}",
    ],
)
def test_commands_refuse_another_cluster_and_name_both_flags(capsys, line):
    select(cluster("test")("admin"))
    assert run(line.split()) == 1
    assert "`--cluster production` or `--context test`" in " ".join("".join(capsys.readouterr()).split())


def test_the_sdk_refuses_until_the_program_chooses(monkeypatch):
    select(cluster("test", "steersman-ca-20270101")("admin"))
    with pytest.raises(config.ConfigError, match="another cluster"):
        config.discover()
    assert config.discover("production").name == "production"
    monkeypatch.setenv("STEERSMAN_CONFIG", str(config.default_path()))
    assert config.discover().name == "production"


@pytest.mark.parametrize(
    ("name", "groups", "entry"),
    [
        ("alice", ["system:masters"], {}),
        ("admin", [], {}),
        ("admin", ["system:masters"], {"as": "alice"}),
        ("admin", ["system:masters"], {"client-certificate-data": "", "exec": {"command": "./must-not-run"}}),
    ],
)
def test_another_user_of_the_same_cluster_is_refused(production, name, groups, entry):
    select(production(name, "other", groups), **entry)
    with pytest.raises(config.ConfigError, match="another user"):
        config.discover()


def test_a_renewed_certificate_and_a_second_ca_are_the_same_choice(production):
    renewed = production("admin", "renewed")
    Path("bundle").write_bytes(cluster("next")("admin").ca.read_bytes() + renewed.ca.read_bytes())
    select(replace(renewed, name="renamed", ca=Path("bundle")))
    assert config.discover().name == "production"


@pytest.mark.parametrize("content", [None, "", "[", "kind: Config", "kind: Config\ncurrent-context: x\ncontexts: [1]"])
def test_an_unusable_kubeconfig_changes_nothing(content):
    if content is not None:
        Path("kubeconfig").write_text(content)
    assert config.discover().name == "production"


def test_a_foreign_cluster_changes_nothing():
    select(cluster("foreign", "kubernetes")("admin"))
    assert config.discover().name == "production"


@pytest.mark.parametrize("line", ["config current-context", "config set-context --current -n x", "kubeconfig --merge"])
def test_commands_without_a_cluster_still_work(line):
    select(cluster("test")("admin"))
    assert run(line.split()) == 0


def test_under_the_name_kubectl_only_the_kubeconfig_counts(capsys, monkeypatch):
    monkeypatch.setenv("STEERSMAN_CONFIG", str(config.default_path()))
    assert run(["get", "pods"], "kubectl") == 1
    assert "`steer kubeconfig --merge`" in capsys.readouterr().err
    select(cluster("test")("admin"))
    kubeconfig.write(Path("second"), kubeconfig.document(cluster("staging")("admin")))
    monkeypatch.setenv("KUBECONFIG", os.pathsep.join(["missing", "kubeconfig", "second"]))
    assert server_of(capsys, "", "kubectl") == "https://test.test:1"
    assert server_of(capsys, "--cluster staging", "kubectl") == "https://staging.test:1"
    assert run(["config", "use-context", "production"], "kubectl") == 1
    assert run(["config", "use-context", "staging"], "kubectl") == 0
    assert run(["config", "set-context", "--current", "--namespace=shop"], "kubectl") == 0
    capsys.readouterr()
    assert server_of(capsys, "", "kubectl") == "https://staging.test:1"
    assert kubeconfig.read(Path("second"))["contexts"][0]["context"]["namespace"] == "shop"
    assert config.load().namespace == "default"


def test_kubectl_lists_contexts_that_steer_could_not_use(capsys):
    select(cluster("test")("admin"), **{"client-certificate-data": "", "client-key-data": ""})
    assert run(["config", "current-context"], "kubectl") == 0
    assert run(["config", "get-contexts", "-o", "name"], "kubectl") == 0
    assert run(["config", "get-contexts", "--no-headers"], "kubectl") == 0
    assert capsys.readouterr().out.split() == ["test", "test", "*", "test", "test", "test-test-admin"]


@pytest.mark.parametrize("flag", ["--user=alice", "--cluster=staging", "--token=t"])
def test_kubectl_reports_no_change_of_a_context_that_it_does_not_make(flag):
    select(cluster("test")("admin"))
    assert run(["config", "set-context", "test", "--namespace=shop", flag], "kubectl") == 1


def test_kubectl_in_a_pod_has_no_context_to_change(monkeypatch, production):
    monkeypatch.setattr(config, "_of_service_account", lambda: production("pod"))
    assert run(["config", "set-context", "--current", "--namespace=shop"], "kubectl") == 1


def test_kubectl_completes_from_the_kubeconfig(monkeypatch):
    select(cluster("test")("admin"))
    asked = []
    monkeypatch.setattr(
        Session, "read", lambda self, _: asked.append(config.load(self.config, self.cluster).name) or []
    )
    monkeypatch.setenv("STEERSMAN_CONFIG", str(config.default_path()))
    for name, value in {
        "_KUBECTL_COMPLETE": "bash_complete",
        "COMP_WORDS": "kubectl delete pod w",
        "COMP_CWORD": "3",
    }.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(SystemExit):
        run([], "kubectl")
    assert asked == ["test"]
