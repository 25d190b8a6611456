"""Real clients: install, upgrade without and with a change, and roll back, while another manager edits the objects."""

from __future__ import annotations

from random import Random

from tests.differential.engine.documents import edited
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.subject import Subject

DEPLOYMENT = "/apis/apps/v1/namespaces/$NS/deployments/$ID"
SERVICE = "/api/v1/namespaces/$NS/services/$ID"
CONFIG_MAP = "/api/v1/namespaces/$NS/configmaps/$ID"
ROLE_BINDING = "/apis/rbac.authorization.k8s.io/v1/namespaces/$NS/rolebindings/$ID"
CHART_OBJECTS = (
    DEPLOYMENT,
    SERVICE,
    CONFIG_MAP,
    ROLE_BINDING,
    "/api/v1/namespaces/$NS/secrets/$ID",
    "/apis/batch/v1/namespaces/$NS/jobs/$ID",
    "/apis/policy/v1/namespaces/$NS/poddisruptionbudgets/$ID",
)
VALUE_CHANGES = (
    "image=web:2",
    "replicas=2",
    "strategy=Recreate",
    "serviceType=NodePort",
    "port=81",
    "metrics=false",
    "settings.level=null",
    "settings.added=a",
    "credentials.user=null",
    "users=null",
    "tier=back",
)
FOREIGN_CONTAINER = {"name": "web", "env": [{"name": "INJECTED", "value": "a"}]}
FOREIGN_EDITS = (
    (f"{DEPLOYMENT}/scale", {"spec": {"replicas": 3}}),
    (DEPLOYMENT, {"spec": {"template": {"spec": {"containers": [FOREIGN_CONTAINER]}}}}),
    (DEPLOYMENT, {"spec": {"template": {"spec": {"containers": [{"name": "web", "image": "hotfix:1"}]}}}}),
    (DEPLOYMENT, {"spec": {"template": {"metadata": {"annotations": {"restartedAt": "now"}}}}}),
    (SERVICE, {"spec": {"ports": [{"name": "debug", "port": 6060}]}}),
    (CONFIG_MAP, {"data": {"level": "debug", "foreign": "a"}}),
    (ROLE_BINDING, {"subjects": [{"kind": "User", "name": "intruder"}]}),
)
OTHER_MANAGER = {"fieldManager": "manager-b"}
HELM_FLAGS = ([], ["--force-conflicts"], ["--server-side=false"])
KUBECTL_FLAGS = ([], [], ["--server-side"], ["--server-side", "--force-conflicts"])


def _run(*pipeline: list[str], stdin: object = None) -> Step:
    return Step("run", body={"pipeline": list(pipeline), "stdin": stdin})


def chart_sequence(rng: Random, _odd: bool) -> Sequence:
    """Deploy our chart with Helm, or with `helm template | kubectl apply`."""
    changed = f"--set={','.join(rng.sample(VALUE_CHANGES, 3))}"
    if rng.random() < 0.6:
        flags = rng.choice(HELM_FLAGS)
        deploy = ["helm", "upgrade", "--install", "$ID", ".", *flags]
        stages = [_run(deploy), _run(deploy), _run([*deploy, changed]), _run(["helm", "rollback", "$ID", "1", *flags])]
    else:
        render, apply = ["helm", "template", "$ID", "."], ["kubectl", "apply", "-f-", *rng.choice(KUBECTL_FLAGS)]
        original = _run(render, apply)
        undo = _run(["kubectl", "rollout", "undo", "deployment/$ID"])
        stages = [original, original, _run([*render, changed], apply), rng.choice((original, undo))]
    for stage in stages:
        yield stage
        yield Step("served", DEPLOYMENT)
        for path in CHART_OBJECTS:
            yield Step("get", path)
        if rng.random() < 0.7:
            yield Step("strategic", *rng.choice(FOREIGN_EDITS), OTHER_MANAGER)


def manifest_sequence(subject: Subject) -> Sequence:
    """Deploy one manifest with `kubectl apply`, which computes its patches from the server's OpenAPI document."""
    editor, original = subject.editor, subject.manifest
    apply = ["kubectl", "apply", "-f-", *editor.rng.choice(KUBECTL_FLAGS)]
    changed = edited(original, *(editor.edit(original) for _ in range(2)))
    for manifest in (original, original, changed, original):
        yield _run(apply, stdin=manifest)
        response = yield Step("get", subject.path)
        if not response.ok:
            return
        if editor.rng.random() < 0.5:
            yield Step("edit", subject.path, [editor.edit(manifest)], OTHER_MANAGER)
