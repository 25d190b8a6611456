"""Following the advice of `steer why` repairs an application, and a guess is never offered as a patch."""

import pytest

from steersman_cli.commands.insight.fix import apply_fix
from tests.sim.why.mistakes import OTHERS, SETTLE_S, TYPOS, Application, install

OF_TEMPLATE = ("config-map", "claim", "account", "image", "node-label")


async def follow(cluster, namespace, kind):
    answer = await cluster.client.why(kind, "web", namespace)
    assert answer.patch, answer.answer
    assert answer.command
    await apply_fix(cluster.client, answer.patch)
    await cluster.pause(SETTLE_S)


async def assert_works(cluster, namespace):
    pods = (await cluster.client.list("pods", namespace)).items
    assert [pod["metadata"]["labels"]["app"] for pod in pods] == ["neighbour", "web"]
    (endpoints,) = (await cluster.client.get("endpoints", "web", namespace))["subsets"]
    assert [address["ip"] for address in endpoints["addresses"]] == [pods[1]["status"]["podIP"]]
    assert [port["port"] for port in endpoints["ports"]] == [8080]
    ingress = await cluster.client.get("ingresses", "web", namespace)
    assert ingress["spec"]["defaultBackend"]["service"] == {"name": "web", "port": {"number": 80}}


def kind_of(app, mistake):
    return app.workload["kind"] if mistake.shown_by == "workload" else mistake.shown_by


FURTHER = [
    *(("deploy", name) for name in TYPOS if name not in OF_TEMPLATE),
    *(("sts", name) for name in OF_TEMPLATE),
    ("ds", "image"),
    ("pod", "claim"),
]


@pytest.mark.parametrize(
    ("short", "name"),
    [
        *(("deploy", name) for name in OF_TEMPLATE),
        FURTHER[0],
        *(pytest.param(*case, marks=pytest.mark.release) for case in FURTHER[1:]),
    ],
)
def test_the_patch_repairs_a_new_application(simulate, short, name):
    async def play(cluster, namespace):
        app = Application(short, namespace)
        TYPOS[name].make(app)
        await install(cluster, app)
        await follow(cluster, namespace, kind_of(app, TYPOS[name]))
        await assert_works(cluster, namespace)

    simulate(play)


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", OF_TEMPLATE)
def test_the_patch_repairs_a_rollout_while_the_old_pod_serves(simulate, name):
    async def play(cluster, namespace):
        app = Application("deploy", namespace)
        await install(cluster, app)
        TYPOS[name].make(app)
        app.main["args"] = ["--intended"]
        await install(cluster, app)
        await follow(cluster, namespace, "Deployment")
        await assert_works(cluster, namespace)
        pods = (await cluster.client.list("pods", namespace)).items
        assert pods[1]["spec"]["containers"][0]["args"] == ["--intended"]

    simulate(play)


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", OTHERS)
def test_a_mistake_that_needs_a_decision_gets_no_patch(simulate, name):
    async def play(cluster, namespace):
        app = Application("deploy", namespace)
        OTHERS[name].make(app)
        await install(cluster, app)
        answer = await cluster.client.why(kind_of(app, OTHERS[name]), "web", namespace)
        assert (answer.state, answer.patch) == ("wrong", None)

    simulate(play)
