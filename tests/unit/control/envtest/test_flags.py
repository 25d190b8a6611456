"""Which of kube-apiserver's flags are reported, and which are refused."""

import re
from pathlib import Path

import pytest

from steersman_control import main
from steersman_control.envtest import gates
from steersman_control.envtest.arguments import Arguments, UsageError
from steersman_control.envtest.flags import translate
from tests.check.machine import ROOT


def configure(*flags: str, has_controllers: bool = False):
    config = translate(Arguments(flags), Path("/data"), Path("/certs"), has_controllers=has_controllers).member
    config.check()
    return config


@pytest.mark.parametrize(
    "flag",
    [
        "--authorization-mode=Webhook",
        "--disable-admission-plugins=StorageObjectInUseProtection",
        "--disable-admission-plugins=Steersman",
        "--enable-admission-plugins=AlwaysPullImages",
        "--feature-gates=DynamicResourceAllocation=true",
        "--feature-gates=WatchList=false",
        "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
        "--runtime-config=api/all=true",
        "--runtime-config=api/all=false",
        "--runtime-config=apps/v1/deployments=false",
        "--runtime-config=rbac.authorization.k8s.io/v1=false",
    ],
)
def test_item_without_effect_is_named(flag):
    assert configure(flag).apiserver.notices == (f"these flags of kube-apiserver have no effect: {flag}",)


def test_unknown_flags_and_other_values_are_named():
    (notice,) = configure("--audit-log-path=-", "-v", "4", "", "--allow-privileged=false", "--new").apiserver.notices
    assert notice.endswith(": --audit-log-path, --v, --allow-privileged, --new")


@pytest.mark.parametrize(
    "flag",
    [
        "--allow-privileged",
        "--enable-admission-plugins=MutatingAdmissionWebhook,NamespaceExists",
        "--feature-gates=MutatingAdmissionPolicy=true",
        "--insecure-port=0",
        "--runtime-config=apps/v1,batch/v1beta1=false,api/alpha=false",
        "--service-cluster-ip-range=10.0.0.1/8",
    ],
)
def test_satisfied_flag_is_not_named(flag):
    assert configure(flag).apiserver.notices == ()


def test_front_proxy_authentication_is_named():
    (notice,) = configure("--requestheader-client-ca-file=/dev/null").apiserver.notices
    assert "--requestheader-client-ca-file" in notice


@pytest.mark.parametrize("flags", [(), ("--bind-address=",), ("--advertise-address=198.51.100.7",)])
def test_listens_only_on_loopback_unless_asked(flags):
    config = configure(*flags)
    addresses = (config.rest_listen, config.grpc_listen, config.bootstrap_listen, config.raft_listen)
    assert {address.rpartition(":")[0] for address in addresses} == {"127.0.0.1"}


def test_only_envtest_changes_the_api_servers_settings():
    """They can turn off authorization, admission and fsync, so no flag or file of a real member may reach them."""
    setting = re.compile(r"""\bapiserver=|ApiServerConfig\([^)]""")
    sources = [path for path in (ROOT / "control").rglob("*.py") if setting.search(path.read_text())]
    assert sources == [ROOT / "control/steersman_control/envtest/flags.py"]
    assert "apiserver" not in [option.name for option in main.run.params]  # options are passed to MemberConfig by name


def test_controllers_keep_their_apis():
    config = configure("--runtime-config=batch/v1=false", has_controllers=True).apiserver
    assert not config.disabled_apis
    assert config.notices


def test_older_admission_flag_lists_all_plugins():
    disabled = configure("--admission-control=MutatingAdmissionWebhook").apiserver.disabled_admission
    assert "NamespaceLifecycle" in disabled
    assert "MutatingAdmissionWebhook" not in disabled


@pytest.mark.parametrize(
    "flags",
    [
        "--bind-address=somewhere",
        "--client-ca-file=/missing",
        "--enable-admission-plugins=Priority --disable-admission-plugins=Priority",
        "--oidc-required-claim=team --oidc-issuer-url=https://127.0.0.1 --oidc-client-id=tests",
        "--secure-port=many",
        "--service-cluster-ip-range=10.0.0.0/24,10.1.0.0/24",
        "--service-cluster-ip-range=10.0.0.0/30",
        "--service-node-port-range=9-1",
        "--tls-cert-file=/dev/null",
    ],
)
def test_invalid_flag_is_named(flags):
    with pytest.raises(UsageError, match=flags.partition("=")[0]):
        configure(*flags.split())


def test_implemented_gates_are_those_of_the_reference():
    section = (ROOT / "docs/reference/feature-gates.md").read_text().split("## Implemented gates")[1].split("##")[0]
    assert sorted(gates.IMPLEMENTED) == sorted(re.findall(r"`(\w+)`", section))
