"""The smaller checks: limits, runtime, clock, SELinux, resolver, addresses, ports and the servers' flags."""

import datetime as dt
from ipaddress import IPv4Address, IPv4Network

import pytest

from steersman_net.dns.resolvconf import ResolverConfig
from steersman_node.checks import addresses, clock, limits, ports, resolver, runtime, selinux, servers
from steersman_node.checks.system import System
from steersman_node.host.listeners import Listener

DEBIAN = System(distributions=("debian",))
NOW = dt.datetime(2026, 6, 1, tzinfo=dt.UTC)


def statuses(findings):
    return [finding.status for finding in findings]


@pytest.mark.parametrize(("library", "status"), [("libc.so.6", "ok"), ("libmissing.so", "warning")])
def test_a_member_without_the_http2_library_gets_a_warning(monkeypatch, library, status):
    monkeypatch.setattr(servers.http2library, "NAMES", (library,))
    assert servers.check_http2_library().status == status


@pytest.mark.parametrize(
    ("inotify", "status"),
    [
        (limits.Inotify(128, 60_000, 20), "ok"),  # every distribution's default
        (limits.Inotify(128, 60_000, 120), "warning"),  # https://github.com/k3s-io/k3s/issues/10325
        (limits.Inotify(128, 8192, 20), "warning"),
        (limits.Inotify(128, 60_000), "skipped"),
        (limits.Inotify(8192, 60_000), "ok"),
    ],
)
def test_inotify_is_reported_when_it_runs_out(inotify, status):
    assert statuses(limits.judge_inotify(inotify)) == [status]


def test_too_little_memory_in_wsl_names_its_setting():
    wsl = System(kernel="6.6.87.2-microsoft-standard-WSL2")
    assert statuses(limits.judge_memory(limits.Memory(2 << 30, 1 << 30), wsl, 1 << 30)) == ["ok"]
    (finding,) = limits.judge_memory(limits.Memory(2 << 30, 1 << 29), wsl, 1 << 30)
    assert finding.status == "warning"
    assert ".wslconfig" in finding.fix


@pytest.mark.parametrize(
    ("name", "output", "status", "fix"),
    [
        ("containerd", "containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+deb12u3", "ok", ""),
        ("containerd", "containerd github.com/containerd/containerd/v2 v2.1.4 75cb2b7", "ok", ""),
        ("containerd", "containerd github.com/containerd/containerd 1.5.9-0ubuntu3", "error", "upgrade containerd"),
        ("containerd", "containerd containerd.io 1.4.13 9cc6152", "error", "upgrade containerd.io"),
        ("containerd", "containerd github.com/containerd/containerd  ", "skipped", ""),
        ("runc", "runc version 1.3.0\nspec: 1.2.1", "ok", ""),
        ("runc", "runc version 1.0.0~rc93+ds1\nspec: 1.0.2-dev", "warning", "upgrade runc"),
        ("runc", "crun version 0.17", "skipped", ""),
    ],
)
def test_runtime_versions(name, output, status, fix):
    (finding,) = runtime.judge([runtime.Program(name, f"/usr/bin/{name}", output)], DEBIAN)
    assert finding.status == status
    assert finding.fix.endswith(fix)


def test_a_runtime_that_is_not_from_a_package_is_not_upgraded_with_apt():
    broken = runtime.Program("runc", "/usr/local/sbin/runc", "Exec format error", failed=True)
    (finding,) = runtime.judge([broken], DEBIAN)
    assert finding.status == "error"
    assert finding.fix.startswith("replace /usr/local/sbin/runc")


def test_only_hosts_with_peers_need_a_synchronized_clock():
    drifting = clock.HostTime(NOW, NOW, synchronized=False)
    assert statuses(clock.judge(drifting, DEBIAN, has_peers=False)) == ["ok"]
    assert statuses(clock.judge(drifting, DEBIAN, has_peers=True)) == ["warning"]


def test_a_clock_that_was_never_set_is_reported_everywhere():
    unset = clock.HostTime(dt.datetime(1970, 1, 1, tzinfo=dt.UTC), NOW, synchronized=False)
    assert statuses(clock.judge(unset, DEBIAN, has_peers=False)) == ["warning"]


@pytest.mark.parametrize(
    ("program", "age_s", "permissive", "status"),
    [("runc:[2:INIT]", 60, 0, "warning"), ("httpd", 60, 0, "ok"), ("runc", 7200, 0, "ok"), ("runc", 60, 1, "ok")],
)
def test_selinux_is_reported_when_it_denied_the_runtime_something(program, age_s, permissive, status):
    line = (
        f"type=AVC msg=audit({int(NOW.timestamp()) - age_s}.123:45): avc:  denied  {{ mounton }} for  pid=7 "
        f'comm="{program}" path="/x" scontext=a:b:c:s0 tcontext=d:e:f:s0 tclass=dir permissive={permissive}\n'
    )
    assert statuses(selinux.judge(selinux.Selinux(enforcing=True, audit_log=line), NOW)) == [status]


@pytest.mark.parametrize(
    ("config", "status"),
    [
        (ResolverConfig(), "warning"),
        (ResolverConfig(("127.0.0.53",)), "warning"),
        (ResolverConfig(("127.0.0.53", "192.0.2.1")), "ok"),
        (ResolverConfig(("127.0.0.11",)), "ok"),
        (ResolverConfig(("192.0.2.1",), tuple(f"d{n}.test" for n in range(30))), "warning"),
    ],
)
def test_resolver_without_a_local_server(config, status):
    assert statuses(resolver.judge(resolver.Resolver("/etc/resolv.conf", config), DEBIAN)) == [status]


@pytest.mark.parametrize(
    ("route", "interface", "shadowed"),
    [
        ("10.0.0.0/8", "tun0", "10.244.0.0/16"),
        ("10.244.7.0/24", "eth0", "10.244.7.0/24"),
        ("10.245.0.0/16", "eth0", ""),
        ("0.0.0.0/1", "tun0", ""),
        ("10.244.1.0/24", "st-vx0", ""),
    ],
)
def test_routes_that_overlap_the_pod_range(route, interface, shadowed):
    pods = addresses.Range("the pod range", IPv4Network("10.244.0.0/16"), "move it")
    (finding,) = addresses.judge([addresses.Route(IPv4Network(route), interface)], [pods])
    assert finding.status == ("warning" if shadowed else "ok")
    assert finding.message.endswith(shadowed)


@pytest.mark.parametrize(
    ("address", "holder", "agent", "status"),
    [
        ("0.0.0.0", 7, 0, "error"),  # Prometheus' node exporter
        ("192.0.2.1", 7, 0, "ok"),
        ("127.0.0.1", 7, 7, "ok"),
        ("127.0.0.1", 0, 7, "skipped"),
    ],
)
def test_a_port_is_a_problem_when_another_program_holds_it(address, holder, agent, status):
    listener = Listener("tcp", IPv4Address(address), 9100, 1, holder, "program")
    port = ports.Port("127.0.0.1", 9100, "--metrics-listen")
    assert statuses(ports.judge([listener], [port], "steer-node", agent)) == [status]


def test_a_servers_flags_are_read_from_its_unit():
    unit = "[Service]\nExecStart=/opt/bin/steer-node run \\\n  --data-dir /srv/node \\\n  --metrics-listen=[::1]:9200\n"
    server = servers.from_unit(unit)
    assert str(server.data_directory) == "/srv/node"
    assert server.ports == [
        ports.Port("::1", 9200, "--metrics-listen"),
        ports.Port("0.0.0.0", 10250, "--kubelet-listen"),
    ]


@pytest.mark.parametrize(
    ("command", "is_server"),
    [
        ("/opt/bin/python3 /opt/bin/steer-node run --name a", True),
        ("/opt/bin/python -P -m steersman_control.main run", True),
        ("/opt/bin/python /opt/steersman_servers.py steer-control run", True),  # a lab of 0.9.0
        ("/opt/bin/python /opt/bin/steer-control pki init", False),
        ("sudo steer-node run", False),
        ("grep steer-node run", False),
    ],
)
def test_servers_are_recognised_by_their_command_line(command, is_server):
    assert (servers.from_arguments(command.split()) is not None) == is_server


def test_a_relative_data_directory_does_not_start_at_a_working_directory_that_the_user_cannot_see(monkeypatch):
    monkeypatch.setattr(servers.system, "exists", lambda _: False)
    assert str(servers.Server("steer-control", ("--data-dir", "data"), pid=1).data_directory) == "/data"
