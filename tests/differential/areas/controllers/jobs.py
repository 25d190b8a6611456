"""The scenario for Jobs."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.scenario import (
    PODS,
    Scenario,
    change_pods,
    change_spec,
    create,
    pod_template,
)
from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

JOBS = "/apis/batch/v1/namespaces/$NS/jobs"
BACKOFF_PATIENCE_S = 45  # a Job backs off for 10, 20 and 40 seconds
SUCCESS_RULES = ({"succeededIndexes": "0"}, {"succeededCount": 2}, {"succeededIndexes": "1-2", "succeededCount": 1})


def job(rng: Random) -> Scenario:
    path, spec = f"{JOBS}/a", _job_spec(rng)
    restart_policy = "Never" if "podFailurePolicy" in spec or rng.random() < 0.8 else "OnFailure"
    failures = ("exited", "exited", "disrupted") if restart_policy == "Never" else ("crashed",)

    def changes() -> list[Step]:
        count = rng.randint(0, 4)
        updates = ({"parallelism": count}, {"parallelism": count, "completions": count}, {"activeDeadlineSeconds": 1})
        return [
            *3 * [Step("pods", body={"to": "exited", "first": rng.randrange(4)})],
            change_pods(rng, *failures),
            change_pods(rng, failures[0], "deleted", "held", "released", "unready"),
            change_spec(path, suspend=rng.random() < 0.5),
            change_spec(path, **rng.choice(updates)),
        ]

    creation = create(JOBS, "a", template=pod_template(restartPolicy=restart_policy), **spec)
    return Scenario([creation], changes, [JOBS, PODS], BACKOFF_PATIENCE_S)


def _job_spec(rng: Random) -> Json:
    spec = some(rng, 0.7, completions=(1, 2, 3, 4), parallelism=(1, 2, 3), backoffLimit=(0, 1, 2))
    spec |= some(rng, 0.15, suspend=[True], podReplacementPolicy=["Failed"], ttlSecondsAfterFinished=[0])
    if rng.random() < 0.5:
        spec |= {"completionMode": "Indexed", "completions": rng.randint(3, 4)}
        spec |= some(rng, 0.4, backoffLimitPerIndex=(0, 1), successPolicy=[{"rules": [rng.choice(SUCCESS_RULES)]}])
    actions = ["FailJob", "Ignore", "Count"]
    if "backoffLimitPerIndex" in spec:
        spec |= some(rng, maxFailedIndexes=(0, 1))
        actions.append("FailIndex")
    if rng.random() < 0.4:
        exit_codes = {"operator": rng.choice(("In", "NotIn")), "values": [42]}
        rules = [{"action": rng.choice(actions), "onExitCodes": exit_codes}]
        if rng.random() < 0.5:
            rules.insert(0, {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]})
        spec["podFailurePolicy"] = {"rules": rules}
    return spec
