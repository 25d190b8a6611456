"""With other names for its objects, containers and volumes, a mistake has the same state and cause.

The new names are words of the messages that `steer why` reads. Each round gives every word to another object.
"""

import pytest

from tests.sim.why.mistakes import OTHERS, REFUSALS, SETTLE_S, TYPOS, Application

MISTAKES = TYPOS | OTHERS | REFUSALS
ALWAYS = ("quota-without-request",)
KINDS = ("Deployment", "Service", "Ingress")
WORDS = (
    "webhook",
    "denied",
    "immutable",
    "found",
    "secret",
    "configmap",
    "volume",
    "forbidden",
    "quota",
    "timeout",
    "unauthorized",
    "failed",
)
ROUNDS = (0, 4, 8)  # by how many places the words are rotated


def new_names(app, rotation):
    containers = [container["name"] for container in app.pod["containers"]]
    volumes = [volume["name"] for volume in app.pod["volumes"]]
    objects = ["web", "budget", "storefront", "settings", "certificate", "login", "uploads"]
    words = WORDS[rotation:] + WORDS[:rotation]
    return dict(zip(dict.fromkeys((*containers, *objects, *volumes)), words, strict=False))


def renamed(value, names):
    if isinstance(value, dict):
        return {key: renamed(item, names) for key, item in value.items()}
    if isinstance(value, list):
        return [renamed(item, names) for item in value]
    return names.get(value, value)


def verdicts(simulate, mistake, rotation=None):
    results = []

    async def play(cluster, namespace):
        app = Application("deploy", namespace)
        mistake.make(app)
        names = {} if rotation is None else new_names(app, rotation)
        await cluster.apply(*renamed(app.documents(), names))
        await cluster.pause(SETTLE_S)
        for kind in KINDS:
            answer = await cluster.client.why(kind, names.get("web", "web"), namespace)
            results.append((answer.state, answer.reason, answer.code))

    simulate(play)
    return results


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", [*ALWAYS, *(name for name in MISTAKES if name not in ALWAYS)])
def test_renaming_keeps_the_state_and_the_code(simulate, name):
    expected = verdicts(simulate, MISTAKES[name])
    assert {state for state, _, _ in expected} != {"fine"}
    for rotation in ROUNDS:
        assert verdicts(simulate, MISTAKES[name], rotation) == expected, rotation
