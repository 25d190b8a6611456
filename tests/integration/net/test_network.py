"""Real packets between real namespaces."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import signal
import socket
import subprocess
import threading
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from dnslib import QTYPE, DNSRecord

from steersman_net.dns.nameserver import SO_RCVBUFFORCE
from steersman_net.kernel import watch
from steersman_net.kernel.links import NetworkError
from steersman_net.plan import pod_link
from tests.integration.net.packets import answering, tcp, udp
from tests.support.patience import PATIENCE_S, until


def ask(name: str, kind: str = "A") -> DNSRecord:
    return DNSRecord.parse(DNSRecord.question(name, kind).send("10.96.0.10", 53, timeout=PATIENCE_S))


def nft(netns: str, *command: str) -> str:
    return subprocess.run(
        ["ip", "netns", "exec", netns, "nft", *command], check=True, capture_output=True, text=True
    ).stdout


async def test_pods_and_hosts_reach_every_pod_with_its_own_address(world):
    pods = [await world.pod(host) for host in world.hosts for _ in range(2)]
    async with contextlib.AsyncExitStack() as stack:
        for pod in pods:
            await stack.enter_async_context(answering(world, pod.netns, 8080, pod.name))
        for source, target in itertools.product(pods, pods):
            assert await world.in_netns(source.netns, tcp, target.address, 8080) == [target.name, source.address]
        for host, target in itertools.product(world.hosts, pods):
            name, client = await world.in_netns(host.netns, tcp, target.address, 8080)
            assert (name, client.rpartition(".")[2]) == (target.name, "1"), "hosts speak to pods from their bridge"


@pytest.mark.release
async def test_large_packets_cross_hosts_unbroken(world):
    first, second = await world.pod(world.hosts[0]), await world.pod(world.hosts[1])
    result = await world.in_netns(
        first.netns,
        lambda: subprocess.run(
            ["ip", "netns", "exec", first.netns, "ping", "-c1", "-W2", "-Mdo", "-s", str(1450 - 28), second.address],
            check=False,
            capture_output=True,
        ),
    )
    assert result.returncode == 0, result.stdout


async def test_service_spreads_clients_over_its_endpoints_from_pods_and_hosts(world):
    client = await world.pod(world.hosts[0])
    servers = [await world.pod(host) for host in world.hosts]
    world.service("web", "10.96.0.20", 80, servers, 8080)
    await world.sync()
    async with contextlib.AsyncExitStack() as stack:
        for pod in servers:
            await stack.enter_async_context(answering(world, pod.netns, 8080, pod.name))
        for netns in (client.netns, servers[0].netns, world.hosts[1].netns):
            seen = Counter([(await world.in_netns(netns, tcp, "10.96.0.20", 80))[0] for _ in range(40)])
            assert set(seen) == {pod.name for pod in servers}, netns
        answers = [await world.in_netns(client.netns, tcp, "10.96.0.20", 80) for _ in range(5)]
        assert {address for _, address in answers} == {client.address}, "endpoints see the client's own address"


@pytest.mark.release
async def test_pod_reaches_itself_through_its_own_service(world):
    pod = await world.pod(world.hosts[0])
    world.service("self", "10.96.0.21", 80, [pod], 8080)
    await world.sync()
    async with answering(world, pod.netns, 8080, pod.name):
        assert (await world.in_netns(pod.netns, tcp, "10.96.0.21", 80))[0] == pod.name


@pytest.mark.release
async def test_service_without_endpoints_refuses_at_once(world):
    client, server = await world.pod(world.hosts[0]), await world.pod(world.hosts[1])
    world.service("empty", "10.96.0.22", 80, [], 8080)
    world.service("dgram", "10.96.0.23", 80, [], 8080, protocol="UDP")
    await world.sync()
    for netns in (client.netns, world.hosts[2].netns):
        for address in ("10.96.0.22", "10.96.77.77"):
            with pytest.raises(ConnectionRefusedError):
                await world.in_netns(netns, tcp, address, 80)
        with pytest.raises((ConnectionRefusedError, PermissionError)):
            # The host's own send fails before the ICMP comes.
            await world.in_netns(netns, udp, "10.96.0.23", 80)
    world.endpoints("empty", [server], 8080)
    await world.sync()
    async with answering(world, server.netns, 8080, server.name):
        assert (await world.in_netns(client.netns, tcp, "10.96.0.22", 80))[0] == server.name


@pytest.mark.release
async def test_udp_client_follows_the_service_when_its_endpoint_leaves(world):
    client, first, second = [await world.pod(host) for host in world.hosts]
    world.service("dgram", "10.96.0.24", 90, [first], 9090, protocol="UDP")
    await world.sync()
    async with (
        answering(world, first.netns, 9090, first.name, socket.SOCK_DGRAM),
        answering(world, second.netns, 9090, second.name, socket.SOCK_DGRAM),
    ):
        assert (await world.in_netns(client.netns, udp, "10.96.0.24", 90, 5555))[0] == first.name
        world.endpoints("dgram", [second], 9090, "UDP")
        await world.sync()
        assert (await world.in_netns(client.netns, udp, "10.96.0.24", 90, 5555))[0] == second.name


@pytest.mark.release
async def test_udp_client_of_a_host_port_is_heard_though_it_spoke_before_its_pod_came(world):
    host = world.hosts[0]
    world.ip("addr", "add", "172.29.77.1/24", "dev", "sw0", netns=world.switch)
    port = {"containerPort": 9090, "hostPort": 514, "protocol": "UDP"}
    world.service("dgram", "10.96.0.31", 90, [], 9090, protocol="UDP", node_port=30090, type="NodePort")
    await world.sync()
    for number in (514, 30090):
        with pytest.raises(ConnectionRefusedError):
            await world.in_netns(world.switch, udp, host.address, number, 5000 + number)
    for name in ("first", "second"):
        pod = await world.pod(host, port)
        world.endpoints("dgram", [pod], 9090, "UDP")
        await world.sync()
        async with answering(world, pod.netns, 9090, name, socket.SOCK_DGRAM):
            for number in (514, 30090):
                assert (await world.in_netns(world.switch, udp, host.address, number, 5000 + number))[0] == name
        await host.network.detach(pod.name)


@pytest.mark.release
async def test_the_local_traffic_policy_is_for_clients_outside(world):
    server, inside = await world.pod(world.hosts[1]), await world.pod(world.hosts[0])
    world.service(
        "edge", "10.96.0.32", 80, [server], 8080, node_port=30081, type="NodePort", externalTrafficPolicy="Local"
    )
    await world.sync()
    world.ip("addr", "add", "172.29.77.1/24", "dev", "sw0", netns=world.switch)
    first, second = world.hosts[:2]
    async with answering(world, server.netns, 8080, "server"):
        assert await world.in_netns(world.switch, tcp, second.address, 30081) == ["server", "172.29.77.1"]
        for netns, address in ((first.netns, first.address), (first.netns, "127.0.0.1"), (inside.netns, first.address)):
            assert (await world.in_netns(netns, tcp, address, 30081))[0] == "server"
        with pytest.raises(TimeoutError):
            await world.in_netns(world.switch, lambda: socket.create_connection((first.address, 30081), 0.5))


async def test_no_pod_comes_to_the_hosts_own_loopback(world):
    host = world.hosts[0]
    pod = await world.pod(host)
    world.ip("addr", "del", "127.0.0.1/8", "dev", "lo", netns=pod.netns)
    world.ip("route", "add", "127.0.0.5/32", "via", "10.244.1.1", "dev", "eth0", "onlink", netns=pod.netns)

    def knock() -> None:
        Path("/proc/sys/net/ipv4/conf/all/route_localnet").write_text("1")
        socket.create_connection(("127.0.0.5", 7000), 0.5)

    async with answering(world, host.netns, 7000, "host"):
        assert (await world.in_netns(host.netns, tcp, "127.0.0.5", 7000))[0] == "host"
        with pytest.raises(TimeoutError):
            await world.in_netns(pod.netns, knock)


@pytest.mark.release
async def test_tcp_client_of_a_dead_endpoint_gets_another_at_its_next_try_and_open_connections_stay(world):
    client, living = await world.pod(world.hosts[0]), await world.pod(world.hosts[1])
    dead = await world.pod(world.hosts[2])
    nft(dead.netns, "add table ip t; add chain ip t i { type filter hook input priority 0; policy drop; }")
    world.service("half", "10.96.0.29", 80, [dead], 8080)
    world.service("whole", "10.96.0.30", 80, [living], 8080)
    await world.sync()
    async with answering(world, living.netns, 8080, living.name):

        def patiently() -> list[str]:
            with socket.create_connection(("10.96.0.29", 80), timeout=PATIENCE_S) as channel:
                return channel.recv(200).decode().split()

        trying = asyncio.create_task(world.in_netns(client.netns, patiently))
        in_flight = ["ip", "netns", "exec", world.hosts[0].netns, "conntrack", "-L", "-p", "tcp", "--state", "SYN_SENT"]
        await until(
            lambda: b"10.96.0.29" in subprocess.run(in_flight, check=True, capture_output=True).stdout,
            "no SYN was sent",
        )
        connection = await world.in_netns(client.netns, socket.create_connection, ("10.96.0.30", 80), PATIENCE_S)
        world.endpoints("half", [living], 8080)
        world.endpoints("whole", [], 8080)
        await world.sync()
        assert (await trying)[0] == living.name
        assert connection.recv(200).decode().split()[0] == living.name
        connection.close()


@pytest.mark.release
async def test_session_affinity_keeps_a_client_with_its_endpoint_while_it_lasts(world):
    client = await world.pod(world.hosts[0])
    servers = [await world.pod(host) for host in world.hosts]
    world.service("sticky", "10.96.0.25", 80, servers, 8080, sessionAffinity="ClientIP")
    await world.sync()
    async with contextlib.AsyncExitStack() as stack:
        for pod in servers:
            await stack.enter_async_context(answering(world, pod.netns, 8080, pod.name))
        seen = {(await world.in_netns(client.netns, tcp, "10.96.0.25", 80))[0] for _ in range(15)}
        assert len(seen) == 1
        kept = [pod for pod in servers if pod.name in seen]
        world.endpoints("sticky", [pod for pod in servers if pod not in kept][:1] + kept, 8080)
        await world.sync()
        again = {(await world.in_netns(client.netns, tcp, "10.96.0.25", 80))[0] for _ in range(15)}
        assert again == seen, "another endpoint's leaving moves nobody"
        world.endpoints("sticky", [pod for pod in servers if pod not in kept], 8080)
        await world.sync()
        moved = {(await world.in_netns(client.netns, tcp, "10.96.0.25", 80))[0] for _ in range(15)}
        assert len(moved) == 1
        assert moved != seen


async def test_node_port_answers_on_every_host_for_clients_outside(world):
    server = await world.pod(world.hosts[0])
    world.service("outside", "10.96.0.26", 80, [server], 8080, node_port=30080, type="NodePort")
    await world.sync()
    outside = world.switch
    world.ip("addr", "add", "172.29.77.1/24", "dev", "sw0", netns=outside)
    async with answering(world, server.netns, 8080, server.name):
        for host in world.hosts:
            assert (await world.in_netns(outside, tcp, host.address, 30080))[0] == server.name


@pytest.mark.release
async def test_host_ports_lead_to_the_pod_that_has_them(world):
    host, other = world.hosts[:2]
    everywhere = {"containerPort": 8080, "hostPort": 8000}
    local = {**everywhere, "hostPort": 8001, "hostIP": "127.0.0.1"}
    outer = {**everywhere, "hostPort": 8001, "hostIP": host.address}
    first = await world.pod(host, everywhere, local, {**local, "protocol": "UDP", "hostIP": host.address})
    second = await world.pod(host, outer)
    client = await world.pod(other)
    async with (
        answering(world, first.netns, 8080, "first"),
        answering(world, first.netns, 8080, "first", socket.SOCK_DGRAM),
        answering(world, second.netns, 8080, "second"),
    ):
        for netns, address in ((host.netns, host.address), (other.netns, other.address), (client.netns, other.address)):
            assert await world.in_netns(netns, tcp, host.address, 8000) == ["first", address]
            assert await world.in_netns(netns, tcp, host.address, 8001) == ["second", address]
            assert (await world.in_netns(netns, udp, host.address, 8001))[0] == "first"
        assert await world.in_netns(first.netns, tcp, host.address, 8000) == ["first", "10.244.1.1"]
        for port in (8000, 8001):
            assert (await world.in_netns(host.netns, tcp, "127.0.0.1", port))[0] == "first"
        assert await host.network.repair() == 0
        await host.network.detach(second.name)
        with pytest.raises(ConnectionRefusedError):
            await world.in_netns(other.netns, tcp, host.address, 8001)


@pytest.mark.release
@pytest.mark.dns(1)
async def test_host_ports_take_nothing_that_is_sent_to_others(world):
    host, other = world.hosts[:2]
    server, client = await world.pod(other), await world.pod(host)
    world.service("api", "10.96.0.77", 80, [server], 8080)
    await world.sync()
    everyone = {"containerPort": 8080, "hostPort": 8080}
    thief = await world.pod(
        host,
        {**everyone, "hostPort": 80, "hostIP": "10.96.0.77"},
        {**everyone, "hostIP": server.address},
        {**everyone, "hostPort": 53, "protocol": "UDP"},
    )
    async with (
        answering(world, server.netns, 8080, "server"),
        answering(world, thief.netns, 8080, "thief"),
        answering(world, thief.netns, 8080, "thief", socket.SOCK_DGRAM),
    ):
        for address, port in (("10.96.0.77", 80), (server.address, 8080)):
            assert (await world.in_netns(client.netns, tcp, address, port))[0] == "server"
        reply = await world.in_netns(client.netns, ask, "api.default.svc.cluster.local")
        assert [str(found.rdata) for found in reply.rr] == ["10.96.0.77"]


@pytest.mark.release
async def test_pod_reaches_a_host_outside_the_cluster_with_its_hosts_address(world):
    pod = await world.pod(world.hosts[0])
    world.ip("addr", "add", "172.29.77.1/24", "dev", "sw0", netns=world.switch)
    async with answering(world, world.switch, 8080, "outside"):
        assert await world.in_netns(pod.netns, tcp, "172.29.77.1", 8080) == ["outside", world.hosts[0].address]


@pytest.mark.dns(1)
async def test_dns_answers_pods_and_hosts_by_udp_and_tcp(world):
    pod = await world.pod(world.hosts[0])
    world.service("web", "10.96.0.27", 80, [pod], 8080)
    world.service("peers", "None", 80, [pod], 8080)
    await world.sync()
    for netns in (pod.netns, world.hosts[0].netns):
        reply = await world.in_netns(netns, ask, "web.default.svc.cluster.local")
        assert [str(found.rdata) for found in reply.rr] == ["10.96.0.27"], reply
    reply = await world.in_netns(pod.netns, ask, "peers.default.svc.cluster.local")
    assert [str(found.rdata) for found in reply.rr] == [pod.address]
    stream = await world.in_netns(
        pod.netns,
        lambda: DNSRecord.parse(
            DNSRecord.question("_p._tcp.web.default.svc.cluster.local", "SRV").send(
                "10.96.0.10", 53, tcp=True, timeout=PATIENCE_S
            )
        ),
    )
    assert [QTYPE[found.rtype] for found in stream.rr] == ["SRV"]
    assert str(stream.rr[0].rdata) == "0 100 80 web.default.svc.cluster.local."


def dns_servers(host: Any) -> set[str]:
    """The process ids of those that a host's agents started."""
    found = set()
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):  # it ended
            line = path.read_bytes()
            if b"steersman_net.dns.process" in line and bytes(host.state) in line:
                found.add(path.parent.name)
    return found


@pytest.mark.release
@pytest.mark.dns(1)
async def test_every_question_is_answered_while_agents_and_dns_servers_come_and_go(world):
    host = world.hosts[0]
    pod = await world.pod(host)
    world.service("web", "10.96.0.27", 80, [pod], 8080)
    await world.sync()
    stopping, answers = threading.Event(), []

    def visit() -> None:
        while not stopping.is_set():  # each question is sent once: one that is lost ends this with a timeout
            answers.append([str(found.rdata) for found in ask("web.default.svc.cluster.local").rr])

    visitor = asyncio.create_task(world.in_netns(pod.netns, visit))
    await until(lambda: answers, "the first answer")
    first = dns_servers(host)

    await host.network.stop()  # the agent ends
    before = len(answers)
    await until(lambda: len(answers) > before + 10, "answers while no agent runs")

    host.network = host.make_network(resolv_conf="/dev/null")  # the next one wants other settings
    await host.network.sync(world.view)
    await host.network.start(host.pod_cidr)
    await until(lambda: len(dns_servers(host)) == 1 and not dns_servers(host) & first, "another server")

    (pid,) = dns_servers(host)
    os.kill(int(pid), signal.SIGKILL)
    await until(lambda: dns_servers(host) - {pid}, "a server after one that was killed")
    before = len(answers)
    await until(lambda: len(answers) > before + 10, "answers of that one")
    stopping.set()
    await visitor
    assert all(answer == ["10.96.0.27"] for answer in answers)


@pytest.mark.release
@pytest.mark.dns(1)
async def test_a_burst_of_a_thousand_questions_waits_for_a_busy_dns_server(world):
    host = world.hosts[0]
    await world.in_netns(host.netns, ask, "kubernetes.default.svc.cluster.local")
    (server,) = map(int, dns_servers(host))

    def burst() -> set[int]:
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 4 << 20)
            client.settimeout(PATIENCE_S)
            question = DNSRecord.question("kubernetes.default.svc.cluster.local").pack()
            os.kill(server, signal.SIGSTOP)
            try:
                for number in range(1000):
                    client.sendto(number.to_bytes(2) + question[2:], ("10.96.0.10", 53))
            finally:
                os.kill(server, signal.SIGCONT)
            return {int.from_bytes(client.recv(512)[:2]) for _ in range(1000)}

    assert await world.in_netns(host.netns, burst) == set(range(1000))


@pytest.mark.release
@pytest.mark.dns(1)
async def test_a_dns_server_makes_room_for_an_agent_that_answers_names_itself(world):
    host = world.hosts[0]
    lock = host.state / "lock"
    lock.write_text("0")
    assert (await world.in_netns(host.netns, ask, "kubernetes.default.svc.cluster.local")).questions
    await host.network.stop()
    assert (await world.in_netns(host.netns, ask, "kubernetes.default.svc.cluster.local")).questions
    lock.write_text("")  # as agents of version 0.1 leave it
    await until(lambda: not dns_servers(host), "it ends")


@pytest.mark.release
async def test_what_is_changed_by_hand_is_put_right_by_itself(unowned_tables, world):
    host = world.hosts[0]
    client, near, far = await world.pod(host), await world.pod(host), await world.pod(world.hosts[1])
    world.service("web", "10.96.0.28", 80, [near, far], 8080)
    await world.sync()

    async def all_well() -> bool:
        try:
            for address, port in ((near.address, 8080), (far.address, 8080), ("10.96.0.28", 80)):
                await world.in_netns(client.netns, tcp, address, port)
        except OSError:
            return False
        return True

    damage = [
        lambda: world.ip("link", "del", pod_link(near.name), netns=host.netns),
        lambda: world.ip("route", "del", world.hosts[1].pod_cidr, netns=host.netns),
        lambda: world.ip("link", "del", "st-vx0", netns=host.netns),
        lambda: world.ip("link", "del", "st-br0", netns=host.netns),
        lambda: world.ip("link", "set", "st-br0", "down", netns=host.netns),
        lambda: world.ip("neigh", "flush", "dev", "st-vx0", "nud", "permanent", netns=host.netns),
        lambda: nft(host.netns, "flush", "map", "ip", "steersman", "services"),
        lambda: nft(host.netns, "delete", "table", "ip", "steersman"),
    ]
    async with answering(world, near.netns, 8080, near.name), answering(world, far.netns, 8080, far.name):
        assert await all_well()
        for number, harm in enumerate(damage):
            await asyncio.to_thread(harm)
            await until(all_well, f"damage {number} was not put right")
    await host.network.repair()
    assert await host.network.repair() == 0


@pytest.mark.parametrize("leaving", [1, 3])
async def test_detaching_pods_is_no_hint_of_drift_but_a_removal_by_hand_is(world, leaving):
    host = world.hosts[0]
    kept, *others = [await world.pod(host) for _ in range(1 + leaving)]
    links = host.network._running.links
    routing, rules = await world.in_netns(host.netns, watch.open_sockets)
    rules.close()

    def is_disturbed() -> bool:
        received = b""
        with contextlib.suppress(BlockingIOError):
            while True:
                received += routing.recv(1 << 16)
        assert received
        return watch.links_disturbed(received, links.own_indexes(), links.watched, links.removed)

    with routing:
        await host.network._running.stop_watching(leave_dns=False)
        await asyncio.gather(*(host.network.detach(pod.name) for pod in others))
        assert not is_disturbed()
        world.ip("neigh", "del", kept.address, "dev", "st-br0", netns=host.netns)
        assert is_disturbed()
        world.ip("link", "del", pod_link(kept.name), netns=host.netns)
        assert is_disturbed()


async def test_a_check_beside_a_pod_that_is_being_detached_finds_no_drift(world):
    host = world.hosts[0]
    pod = await world.pod(host)
    await host.network.retain([pod.name])
    keeper = host.network._links
    with keeper.changing(keeper.attachments.pop(pod_link(pod.name))):
        await host.network.retain([])
        assert await host.network.repair() == 0


async def test_agent_restart_keeps_pods_connected_and_reclaims_those_that_are_gone(world):
    host = world.hosts[0]
    kept, lost, far = await world.pod(host), await world.pod(host), await world.pod(world.hosts[1])
    async with answering(world, far.netns, 8080, far.name):

        def connect() -> socket.socket:
            return socket.create_connection((far.address, 8080), timeout=PATIENCE_S)

        connection = await world.in_netns(kept.netns, connect)
        await host.network.stop()
        host.network = host.make_network()
        await host.network.sync(world.view)
        await host.network.start(host.pod_cidr)
        await host.network.attach(kept.name, f"/run/netns/{kept.netns}", kept.address)
        assert await host.network.retain([kept.name]) == (pod_link(lost.name),)
        assert connection.recv(100).decode().split() == [far.name, kept.address]
        connection.close()
        assert (await world.in_netns(kept.netns, tcp, far.address, 8080))[0] == far.name
        assert await host.network.repair() in (0, 1)  # the neighbour entry of the pod that is gone
        assert await host.network.repair() == 0


async def test_attach_into_a_namespace_that_is_gone_leaves_nothing(world):
    host = world.hosts[0]
    with pytest.raises(NetworkError, match="No such file"):
        await host.network.attach("no-such-pod", "/run/netns/no-such-namespace", "10.244.1.9")
    assert pod_link("no-such-pod") not in world.ip("link", netns=host.netns)
    await host.network.detach("no-such-pod")


@pytest.mark.release
async def test_node_that_leaves_takes_its_route_with_it(world):
    host, gone = world.hosts[0], world.hosts[2]
    assert gone.pod_cidr in world.ip("route", netns=host.netns)
    del world.nodes[gone.name]
    await host.network.sync(world.view)
    assert gone.pod_cidr not in world.ip("route", netns=host.netns)
    assert await host.network.repair() == 0


@pytest.mark.release
async def test_many_pods_come_and_go_together(world):
    host = world.hosts[0]
    pods = await asyncio.gather(*(world.pod(host) for _ in range(30)))
    assert len({pod.address for pod in pods}) == 30
    assert await host.network.repair() == 0
    await asyncio.gather(*(host.network.detach(pod.name) for pod in pods))
    links = world.ip("link", netns=host.netns)
    assert not any(pod_link(pod.name) in links for pod in pods)
    assert await host.network.repair() == 0


@pytest.mark.release
async def test_stop_leaves_nothing(world):
    host = world.hosts[0]
    await world.pod(host)
    await host.network.stop(leave_pods=False)
    links = world.ip("-br", "link", netns=host.netns)
    assert sorted(line.split("@")[0].split()[0] for line in links.splitlines()) == ["eth0", "lo"]
    assert world.ip("route", netns=host.netns).count("\n") == 1
    assert nft(host.netns, "list", "ruleset") == ""
