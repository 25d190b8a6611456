"""Warnings about sysctls that nodes reject."""

import pytest

from steersman_control.admission import UPDATE, validate
from tests.unit.control.admission.conftest import HOME, request


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("net/ipv4/ip_forward", "sysctls=net.ipv4.ip_forward"),
        ("vm.swappiness", "on the host"),
        ("net.ipv4.tcp_rmem", ""),
        ("net.ipv4.tcp_slow_start_after_idle", ""),
        ("net.ipv4.tcp_notsent_lowat", ""),
    ],
)
def test_a_new_unsafe_sysctl_gets_a_warning(name, advice):
    spec = {"template": {"metadata": {}, "spec": {"containers": [], "securityContext": {"sysctls": [{"name": name}]}}}}
    new, unchanged = request("Deployment", spec=spec), request("Deployment", UPDATE, spec=spec)
    validate(new, HOME)
    validate(unchanged, HOME)
    assert [advice in warning for warning in new.warnings] == [True] * bool(advice)
    assert not unchanged.warnings
