"""With any mistake, `steer why` has health's state for every object. Simulated nodes measure nothing."""

import pytest

from tests.sim.why.mistakes import OTHERS, TYPOS, Application, install

MISTAKES = TYPOS | OTHERS
ALWAYS = ("backend-port", "scheduler")
KINDS = ("Deployment", "ReplicaSet", "Pod", "Service", "Ingress", "PersistentVolumeClaim")


@pytest.mark.parametrize(
    "name", [*ALWAYS, *(pytest.param(name, marks=pytest.mark.release) for name in MISTAKES if name not in ALWAYS)]
)
def test_why_has_the_state_of_health(simulate, name, monkeypatch):
    async def play(cluster, namespace):
        monkeypatch.setattr(cluster.nodes, "detailed", True)  # only an event shows a failed mount
        app = Application("deploy", namespace)
        MISTAKES[name].make(app)
        await install(cluster, app)
        report = await cluster.handlers.health(namespace, "", cluster.caller)
        health = {
            (entry["kind"], entry["name"]): (entry["state"], entry["reason"])
            for entry in report["objects"]
            if entry["namespace"] == namespace
        }
        assert "wrong" in {state for state, _ in health.values()}
        for kind in KINDS:
            for obj in (await cluster.client.list(kind, namespace)).items:
                subject = kind, obj["metadata"]["name"]
                answer = await cluster.client.why(*subject, namespace)
                assert (answer.state, answer.reason) == health.get(subject, ("fine", "Healthy")), answer.answer

    simulate(play)
