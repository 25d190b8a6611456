"""Which addresses of a name the proxy uses, on hosts with different routes."""

import subprocess
import sys

import pytest

IPV4, IPV6 = "192.0.2.9", "2001:db8::9"


@pytest.mark.parametrize(("routes", "expected"), [([IPV4, IPV6], IPV4), ([IPV6], IPV6), ([], IPV4)])
def test_a_name_resolves_to_the_family_that_the_host_can_reach(tmp_path, routes, expected):
    (tmp_path / "hosts").write_text(f"{IPV4} both.test\n{IPV6} both.test\n")
    steps = ["mount --bind hosts /etc/hosts", "ip link set lo up", *(f"ip address add {ip} dev lo" for ip in routes)]
    script = ";".join([*steps, 'RESOLV_MULTI=on exec "$@"'])
    lookup = "from steersman_node.envoy.resolver import look_up; print(*look_up('both.test'))"
    command = ["unshare", "--net", "--mount", "sh", "-ec", script, "sh", sys.executable, "-c", lookup]
    assert subprocess.check_output(command, cwd=tmp_path, text=True).strip() == expected
