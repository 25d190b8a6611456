"""A Compose project's images in a real registry: whose they are, and how long they stay."""

import datetime as dt
from dataclasses import replace
from types import SimpleNamespace

import click
import pytest

from steersman.clock import SystemEntropy
from steersman.config import ClusterConfig
from steersman_cli.commands.workloads.rollout_history import _check_image
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _images, builds
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.reference import parse
from steersman_common.pods.compose import IMAGE_DIGEST
from steersman_common.pods.composereleases import Image, Release, State
from tests.integration.registries import noisy_image


@pytest.fixture
def cluster(control):
    """An administrator's configuration for a new namespace."""
    folder, namespace = control.folder, f"shop-{SystemEntropy().token(6)}"
    credentials = (folder / "ca/ca.crt", folder / "admin.crt", folder / "admin.key")
    cluster = ClusterConfig("t", (), *credentials, server=f"https://{control.members[0].rest}", namespace=namespace)
    with ClusterRegistry.of(cluster) as registry:
        body = f'{{"metadata": {{"name": "{namespace}"}}}}'.encode()
        registry._api_request("POST", "api/v1/namespaces", {"Content-Type": "application/json"}, body).close()
    return cluster


def push(cluster, version, *, cluster_wide=False, built=True):
    """Push a version of the image that is named after the namespace."""
    name, image = parse(cluster.namespace), noisy_image(f"{cluster.namespace} {version}", 100)
    with ClusterRegistry.of(cluster if cluster_wide else _images.in_namespace(cluster)) as registry:
        for blob in (image.config, *image.layers):
            registry.put_blob(name, blob.digest, len(blob.data), [blob.data])
        registry.put_manifest(name, image.manifest.media_type, image.manifest.data)
    return Image(cluster.namespace, image.digest, stored=True, built=built)


def release(image, project="shop"):
    time = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
    return Release(project=project, number=1, state=State.SUCCEEDED, time=time, images={"web": image})


def project_of(cluster):
    return Project("shop", {"services": {"web": {"image": cluster.namespace, "build": {"context": "."}}}}, ())


def tagged(cluster):
    return _images.stored(cluster, project_of(cluster))["web"].digest


def push_more_than_a_tag_keeps(cluster, **options):
    return [push(cluster, f"later {number}", **options) for number in range(5)][-1]


@pytest.mark.parametrize("cluster_wide", [False, True])
def test_the_image_of_a_release_stays_until_the_release_is_deleted(cluster, cluster_wide):
    recorded = release(push(cluster, "recorded", cluster_wide=cluster_wide))
    unrecorded = push(cluster, "unrecorded", cluster_wide=cluster_wide)
    _images.keep(cluster, recorded)
    push_more_than_a_tag_keeps(cluster, cluster_wide=cluster_wide)
    _images.prune(cluster, "shop", [recorded])
    assert _images.missing(cluster, recorded.images | {"worker": unrecorded}) == ["worker"]
    _images.prune(cluster, "shop", [])
    assert _images.missing(cluster, recorded.images) == ["web"]


def test_pruning_spares_other_projects_and_plain_tags(cluster):
    image = push(cluster, 1)
    for project in ("shop", "shop-2"):
        _images.keep(cluster, release(image, project))
    _images.prune(cluster, "shop", [])
    assert [name.partition(":")[2][:14] for name in _images.names(cluster)] == ["latest", "release.shop-2"]


@pytest.mark.parametrize("is_in_history", [True, False])
def test_a_tag_is_pointed_at_the_image_of_a_release(cluster, is_in_history):
    first = release(push(cluster, 1))
    _images.keep(cluster, first)
    if is_in_history:
        push(cluster, 2)
    else:
        push_more_than_a_tag_keeps(cluster)
    assert _images.point_tags(cluster, first.images) == [cluster.namespace]
    assert tagged(cluster) == first.images["web"].digest
    assert _images.point_tags(cluster, first.images) == []


def test_a_shared_image_that_the_project_does_not_build_gets_no_plain_tag(cluster):
    first = push(cluster, 1, cluster_wide=True, built=False)
    second = push(cluster, 2, cluster_wide=True)
    assert _images.point_tags(cluster, {"web": first}) == []
    assert tagged(cluster) == second.digest


def test_a_cluster_wide_image_does_not_count_as_the_projects_build(cluster):
    push(cluster, "of another project", cluster_wide=True)
    assert builds.unbuilt(project_of(cluster), cluster, ["web"]) == ["web"]
    push(cluster, "own")
    assert builds.unbuilt(project_of(cluster), cluster, ["web"]) == []


def test_the_takeover_adopts_the_running_image_and_not_the_cluster_wide_tag(cluster):
    running = push(cluster, "production", cluster_wide=True)
    push(cluster, "staging", cluster_wide=True)
    (tag,) = _images.shared_builds(cluster, project_of(cluster))
    assert _images.adopt(cluster, {tag: running.digest}) == [tag]
    assert tagged(cluster) == running.digest
    assert _images.shared_builds(cluster, project_of(cluster)) == set()


def test_an_undo_is_refused_once_its_image_is_gone(cluster):
    image = push(cluster, 1)
    template = {
        "metadata": {"annotations": {IMAGE_DIGEST: image.digest}},
        "spec": {"containers": [{"image": f"{image.name}@{image.digest}"}]},
    }
    workload = {"metadata": {"name": "web", "namespace": cluster.namespace}, "spec": {"template": template}}
    session = SimpleNamespace(registry_config=lambda: replace(cluster, namespace="default"))
    _check_image(session, workload, 1)
    push_more_than_a_tag_keeps(cluster)
    with pytest.raises(click.ClickException, match="no longer has the image of revision 1"):
        _check_image(session, workload, 1)
