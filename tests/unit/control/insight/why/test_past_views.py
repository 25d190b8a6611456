"""A view of an earlier revision shares the labels of unchanged objects with the view from which it looks back."""

import random

from steersman.selectors import from_labels
from steersman.types import Pod
from steersman_control.insight.why.answer import overview
from steersman_control.insight.why.cluster.source import StateSource
from tests.unit.control.insight.why.namespaces import deploy, put_service
from tests.unit.control.insight.why.world import Scene, node, pod


def test_a_selector_finds_the_pods_that_had_its_labels_then():
    world = Scene()
    entropy = random.Random(0)
    apps = {}
    by_revision = {}
    for _ in range(60):
        name = entropy.choice("abcdef")
        if name in apps and entropy.random() < 0.3:
            revision = world.delete("Pod", name)
            del apps[name]
        else:
            apps[name] = entropy.choice(("web", "db"))
            revision = world.put(pod(name, labels={"app": apps[name]}))
        by_revision[revision] = sorted(name for name, app in apps.items() if app == "web")
    view = world.view()

    for revision, expected in by_revision.items():
        listed = view.at(revision).list(Pod, "default", from_labels({"app": "web"}))
        assert [each.name for each in listed] == expected


def test_edited_selectors_do_not_each_list_the_pods_again(monkeypatch):
    world = Scene()
    world.put(node())
    names = [f"shop-{letter * 7}" for letter in "abcde"]
    for name in names:
        deploy(world, name, ready=True)
    for name in names:
        put_service(world, name, {"app": f"old-{name}"})
    revisions = set()
    page = StateSource.page

    def recorded(source, resource, *arguments):
        if resource.kind == "Pod":
            revisions.add(source.revision)
        return page(source, resource, *arguments)

    monkeypatch.setattr(StateSource, "page", recorded)
    view = world.view()

    answer = overview.answer(view, "default", lambda: False)

    assert all(f"old-{name}" in str(answer) for name in names)
    assert revisions == {view.revision}
