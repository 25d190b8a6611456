"""Charts and Compose projects, whose commands create and delete claims."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from steersman_cli.compose.conversion._claims import PROJECT
from steersman_common.volumes.trash import TRASHED
from tests.e2e.datahistories.cluster import CLAIMS, mounted_claim
from tests.e2e.datahistories.contents import EMPTY, GONE, WAITING
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import claims, volumes
from tests.e2e.raised import BUSYBOX

CHART = Path(__file__).parents[1] / "chart"


def _deploy(user: History, command: str, key: str, contents: str, older: Collection[str] = ()) -> None:
    """Run a command after which the release has the claim `key`. Helm deletes the release's other claim."""
    revisions, is_calm = user.applications.revisions, user.is_calm()
    others = set(revisions) - {key}
    user.cluster.stop(*others)
    result = user.steer(
        f"package {command} -n {user.namespace}",
        {key: contents},
        {other: [GONE] for other in others} | {key: older},
        writes=8,
    )
    user.model.require("labels.revision" not in result.output, "Helm no longer owns the fields of its claim")
    if is_calm and contents in older:
        user.model.require("does not have" not in result.output, "the data is in the trash")
    records = user.client.list("secrets", user.namespace, labels="owner=helm").items
    latest = max((int(record["metadata"]["labels"]["version"]) for record in records), default=0)
    revisions += [key] * (latest - len(revisions))


@action(0.7, "charts")
def upgrade_chart(user: History) -> None:
    """New values may rename the chart's claim."""
    name = "notes-b" if len(user.applications.revisions) % 3 == 1 else "notes-a"
    key = user.focus = f"{user.namespace}/{name}"
    _deploy(user, f"upgrade --install notes {CHART} --set claim={name}", key, user.model.seen.claims.get(key, EMPTY))
    if user.model.contents(key) == EMPTY:
        claims.fill(user, key)


@action(0.7, "charts")
def roll_back_chart(user: History) -> None:
    model, revisions = user.model, user.applications.revisions
    for _ in range(2 - len(revisions)):
        upgrade_chart(user)
    if len(revisions) > 1:
        key = user.focus = revisions[-2]
        if user.chance(0.3):
            volumes.erase(user)
        trashed = [copy.contents for copy in model.seen.with_data if (copy.status, copy.claim) == (TRASHED, key)]
        if key in model.seen.claims:
            _deploy(user, "rollback notes", key, model.contents(key))
        else:  # if the claim was deleted several times, the model does not know which data is the revision's
            _deploy(user, "rollback notes", key, model.previous.get(key, EMPTY), trashed)


def _compose(user: History, project: str, *, external: bool = False) -> str:
    """Write a project's file. Each project has a volume `data`. That of `wiki` has a name, and changes its key."""
    key, volume = "data", {"driver_opts": {"size": "8Mi"}}
    if project == "wiki":
        key, volume = user.random.choice(["data", "pages"]), volume | {"name": "wiki-pages"}
    if external:
        volume = {"external": True, "name": user.applications.projects[project].partition("/")[2]}
    service = {"image": BUSYBOX, "command": "sleep 9999", "stop_grace_period": "1s", "volumes": [f"{key}:/data"]}
    document = {"name": project, "services": {project: service}, "volumes": {key: volume}}
    return f"-n {user.namespace} compose -f {user.file(f'{project}.yaml', document)}"


@action(0.7, "compose")
def compose_up(user: History) -> None:
    for project in user.random.choices(["blog", "wiki"], k=2):
        _start_project(user, project)


def _start_project(user: History, project: str) -> None:
    model, applications = user.model, user.applications
    expected = model.seen.claims.get(applications.projects.get(project, ""), EMPTY)
    candidates = [contents for key, contents in model.seen.claims.items() if key.endswith(("data", "pages"))]
    is_blocked = model.seen.held or any(copy.is_moving for copy in model.seen.copies)
    if WAITING in (expected, *candidates) or is_blocked or not user.is_calm():
        return  # `up` would wait for its timeout
    unlabelled = user.client.list(CLAIMS, user.namespace, labels=f"!{PROJECT}")
    is_unlabelled = any(claim["metadata"]["name"].endswith(("data", "pages")) for claim in unlabelled)
    result = user.execute(f"{_compose(user, project)} up --detach", user.kill_point(8))
    created = user.cluster.look().claims.keys() - model.seen.claims.keys()
    wants = dict.fromkeys(created, EMPTY)
    if not result.status:
        key = user.focus = mounted_claim(user.client.get("deployments", project, user.namespace))
        applications.projects = {name: claim for name, claim in applications.projects.items() if claim != key}
        applications.projects[project] = key
        # A claim that comes back from the trash or is adopted has lost its labels, so `up` can only warn.
        is_explained = is_unlabelled and "Warning" in result.output
        wants[key] = model.seen.claims.get(key, EMPTY) if is_explained else expected
    elif created:
        applications.projects[project] = min(created)
    model.judge(result.status, wants)
    if not result.status and expected == EMPTY:
        claims.fill(user, user.focus)


@action(0.7, "compose")
def compose_down(user: History) -> None:
    if not user.applications.projects:
        compose_up(user)
    projects = user.applications.projects
    if key := user.choose(projects.values()):
        project = next(project for project, claim in projects.items() if claim == key)
        external, with_volumes = user.chance(0.4), user.chance(0.8)
        user.cluster.stop(key)
        command = f"{_compose(user, project, external=external)} down {'--volumes' * with_volumes}"
        user.steer(command, may={key: [GONE]} if with_volumes and not external else {}, writes=4)
