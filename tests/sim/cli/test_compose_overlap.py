"""What keeps working while one release of a Compose project replaces another, on simulated pods."""

import asyncio

import pytest

from steersman_cli.compose.conversion._claims import SERVICE
from steersman_cli.compose.releases._contents import selects
from steersman_cli.compose.releases.running import UpOptions
from tests.sim.cli.releases import AFTER_MIGRATION, HOST, Releases, migration, plain, service
from tests.sim.controllers.autoscaling import autoscaler
from tests.sim.undo.world import simulated

WITHOUT_ORPHANS = UpOptions(remove_orphans=True)


def published(target):
    return {"ports": [{"target": target, "published": "8080"}]}


async def routing(releases):
    kinds = ("services", "networkpolicies", "ingresses")
    documents = [document for kind in kinds for document in await releases.client.list(kind, "p")]
    return {(each["kind"], each["metadata"]["name"]): each["spec"] for each in documents}


async def ready_ports(releases, name):
    """Return the container ports to which a Service sends requests."""
    slices = await releases.client.list("endpointslices", "p", labels=f"kubernetes.io/service-name={name}")
    ready = [
        each for each in slices if any(endpoint["conditions"]["ready"] for endpoint in each.get("endpoints") or ())
    ]
    return {port["port"] for each in ready for port in each.get("ports") or ()}


def admits(policies, client, server):
    """Whether the policies let one pod connect to another. Only peers in the namespace count."""
    rules = [rule for policy in policies if selects(policy, server) for rule in policy["spec"].get("ingress", ())]
    peers = [peer for rule in rules for peer in rule["from"] if "namespaceSelector" not in peer]
    return any(selects({"spec": peer}, client) for peer in peers)


@pytest.mark.parametrize("make", [plain, service])
@simulated
async def test_a_refused_release_leaves_networks_ports_hosts_and_orphans(world, make):
    releases = Releases(world)
    await releases.up(migrate=migration(), redis=plain(1), web=make(1, **HOST, **published(80), **AFTER_MIGRATION))
    before = await routing(releases)
    moved = {"networks": {"other": None}, **AFTER_MIGRATION}
    said = await releases.refused(
        WITHOUT_ORPHANS,
        migrate=migration("crash"),
        cache=plain(2, **moved),
        web=make(2, **{"x-ports": ["new.example.com:9000"]}, **published(90), **moved),
    )
    assert "Release 1 still runs" in said
    assert await routing(releases) == before
    assert await releases.running() == {"redis": "1", "web": "1"}


@simulated
async def test_a_failed_release_publishes_no_new_service(world):
    releases = Releases(world)
    await releases.up(web=plain(1))
    await releases.refused(web=plain(1), admin=plain("crash", **HOST, **published(80)))
    assert (
        not {("Ingress", "x-ports.shop.example.com"), ("Service", "admin-published")} & (await routing(releases)).keys()
    )


@pytest.mark.parametrize("version", ["2", "unhealthy"])
@pytest.mark.parametrize("name", ["web-x-ports", "web-published"])
@simulated
async def test_requests_have_a_container_throughout_a_release_on_another_port(world, version, name):
    releases = Releases(world)
    await releases.up(web=service(1, "start-first", **HOST, **published(8000)))
    web = service(version, "start-first", **{"x-ports": ["shop.example.com:9000"]}, **published(9000))
    releasing = asyncio.create_task((releases.up if version == "2" else releases.refused)(web=web))
    seen = set()
    while not releasing.done():
        seen.add(frozenset(await ready_ports(releases, name)))
        await asyncio.sleep(0.3)
    await releasing
    assert seen
    assert frozenset() not in seen
    assert await ready_ports(releases, name) == ({9000} if version == "2" else {8000})


@simulated
async def test_start_first_keeps_the_old_container_until_the_new_one_has_passed(world):
    releases = Releases(world)
    await releases.up(web=service(1, "start-first"))
    (before,) = await releases.pods()
    await releases.refused(web=service("late-crash", "start-first"))
    assert [pod["metadata"]["uid"] for pod in await releases.pods()] == [before["metadata"]["uid"]]


@simulated
async def test_old_and_new_containers_reach_each_other_while_they_change_networks(world):
    def project(version, front):
        networks = {"proxy": [front], "web": [front, "back"], "db": ["back"]}
        return {name: service(version, networks=dict.fromkeys(names)) for name, names in networks.items()}

    async def pods():
        return {pod["metadata"]["name"].partition("-")[0]: pod for pod in await releases.client.list("pods", "p")}

    releases = Releases(world)
    await releases.up(**project(1, "a"))
    old = await pods()
    await releases.interrupted(**project(2, "b"))
    new, policies = await pods(), await releases.client.list("networkpolicies", "p")
    assert admits(policies, old["proxy"], new["web"])
    assert admits(policies, new["proxy"], old["web"])
    assert not any(admits(policies, proxy["proxy"], db["db"]) for proxy in (old, new) for db in (old, new))
    await releases.up(**project(2, "b"))
    assert not admits(await releases.client.list("networkpolicies", "p"), old["proxy"], new["web"])


@pytest.mark.parametrize(("version", "outcome"), [("2", {"postgres": "2"}), ("crash", {"db": "1"})])
@simulated
async def test_a_renamed_service_never_writes_to_its_volume_beside_the_orphan(world, version, outcome):
    data = {"volumes": [{"type": "bind", "source": "/tmp", "target": "/state"}]}
    releases = Releases(world, local=True)
    await releases.up(db=service(1, **data))
    release = releases.up if version == "2" else releases.refused
    releasing = asyncio.create_task(release(WITHOUT_ORPHANS, postgres=service(version, **data)))
    while not releasing.done():
        assert len((await releases.client.list("pods", "p", labels=SERVICE)).items) <= 1
        await asyncio.sleep(0.1)
    await releasing
    assert await releases.running() == outcome


@simulated
async def test_a_rollback_by_hand_starts_the_orphan_that_had_to_give_up_its_volume(world):
    data = {"volumes": [{"type": "bind", "source": "/tmp", "target": "/state"}]}
    releases = Releases(world, local=True)
    await releases.up(db=plain(1, **data))
    await releases.refused(WITHOUT_ORPHANS, postgres=plain("crash", **data))
    await releases.roll_back()
    assert await releases.running() == {"db": "1"}


@simulated
async def test_a_published_port_moves_to_a_renamed_service_only_when_that_has_passed(world):
    releases = Releases(world)
    await releases.up(web=service(1, **published(80)))
    await releases.interrupted(app=service(2, **published(80)))
    assert [name for kind, name in await routing(releases) if kind == "Service" and "published" in name] == [
        "web-published"
    ]
    await releases.up(WITHOUT_ORPHANS, app=service(2, **published(80)))
    assert [name for kind, name in await routing(releases) if kind == "Service" and "published" in name] == [
        "app-published"
    ]


@simulated
async def test_up_replaces_a_template_that_was_patched_and_keeps_the_login_of_a_host(world):
    releases, login = Releases(world), "nginx.ingress.kubernetes.io/auth-secret"
    await releases.up(web=plain(1, **HOST))
    debugging = [{"op": "add", "path": "/spec/template/spec/containers/0/command", "value": ["sleep"]}]
    await releases.client.patch("deployments", "web", debugging, "p", format="json")
    await releases.client.patch(
        "ingresses", "x-ports.shop.example.com", {"metadata": {"annotations": {login: "a"}}}, "p"
    )
    await asyncio.sleep(5)
    await releases.up(web=plain(1, **HOST))
    (pod,) = await releases.client.list("pods", "p")
    assert "command" not in pod["spec"]["containers"][0]
    await releases.up(web=plain(1, **{"x-ports": ["shop.example.com:9000"]}))
    (ingress,) = await releases.client.list("ingresses", "p")
    assert login in ingress["metadata"]["annotations"]


@simulated
async def test_a_release_keeps_the_replicas_of_an_autoscaler(world):
    releases, document = Releases(world), autoscaler("web")
    document["spec"] |= {"minReplicas": 2, "maxReplicas": 2}
    await releases.up(web=plain(1))
    await releases.client.create(document | {"metadata": document["metadata"] | {"namespace": "p"}})
    await releases.client.patch("deployments", "web", {"spec": {"replicas": 2}}, "p")
    await releases.up(web=plain(2))
    assert await releases.versions() == ["2", "2"]


@pytest.mark.parametrize("name", ["migrate", "renamed"])
@simulated
async def test_the_next_up_waits_for_the_migration_of_an_interrupted_one(world, name):
    releases = Releases(world)
    await releases.interrupted("migrate started", migrate=migration("migrates-slowly"), web=plain(1, **AFTER_MIGRATION))
    await asyncio.sleep(1)
    web = plain(2, depends_on={name: {"condition": "service_completed_successfully"}})
    releasing = asyncio.create_task(releases.up(WITHOUT_ORPHANS, **{name: migration(), "web": web}))
    await asyncio.sleep(10)
    (pod,) = await releases.client.list("pods", "p")
    assert (pod["metadata"]["annotations"]["version"], pod["status"]["phase"]) == ("migrates-slowly", "Running")
    await releasing
    assert await releases.states() == {1: "interrupted", 2: "succeeded"}


@simulated
async def test_a_server_that_is_never_restarted_is_no_migration(world):
    releases = Releases(world)
    await releases.up(web=plain(1, restart="no"))
    await releases.up(web=plain(2, restart="no"))
    assert await releases.versions() == ["2"]


@simulated
async def test_the_release_of_one_service_records_the_others_as_they_were(world):
    releases = Releases(world)
    await releases.up(web=plain(1), worker=plain(1))
    await releases.up(named=["web"], web=plain(2), worker=plain(2))
    await releases.up(web=plain(3), worker=plain(3))
    await releases.roll_back()
    assert await releases.running() == {"web": "2", "worker": "1"}
