"""The platforms of built images, with a real builder and a real member.

The nodes are only objects, and nothing needs an emulator. Each base image has a file that names its platform.
"""

import json
import shutil
import tarfile
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from steersman.config import ClusterConfig
from steersman_cli.compose.releases.builds import build_images, unbuilt
from steersman_cli.images import buildah
from steersman_cli.images.buildah import BuildError
from steersman_cli.images.building import builders, foreign
from steersman_cli.images.building.publishing import Publisher
from steersman_cli.images.dockerfile.request import Request
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.clusterimages.stored import stored_manifests
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import parse
from steersman_lab import images
from tests.e2e import dockerengine
from tests.integration.registries import docker_registry

pytestmark = [
    pytest.mark.release,
    pytest.mark.skipif(Platform.local().architecture != "amd64", reason="arm64 stands for the foreign CPU"),
]
also_with_docker = pytest.mark.parametrize("private_builder", ["buildah", "docker"], indirect=True)

APP = parse("app:v1")
COPY_ONLY = "FROM base:v1\nCOPY page /\n"
WITH_RUN = "FROM base:v1\nRUN echo built >/page\n"
CROSS_COMPILING = """\
FROM --platform=$BUILDPLATFORM base:v1 AS build
ARG TARGETARCH
RUN echo "for $TARGETARCH" >/page
FROM base:v1
COPY --from=build /page /
"""


def base_image(architecture):
    return images.build(
        [[*images.busybox_files(), images.File("/base", architecture.encode())]], architecture=architecture
    )


@pytest.fixture(scope="module")
def private_builder(request, tmp_path_factory):
    """The builder has a store of its own, whose cache the tests share. It is buildah, unless a parameter names another."""
    program = getattr(request, "param", "buildah")
    directory = tmp_path_factory.mktemp("builder")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(foreign, "EMULATORS", directory / "no-emulators")
        patch.setenv("STEERSMAN_BUILDER", program)
        if program == "docker":
            with dockerengine.engine(directory / "engine") as engine:
                for name, value in engine.variables.items():
                    patch.setenv(name, value)
                yield
            return
        settings = f'[storage]\ndriver = "vfs"\ngraphroot = "{directory}/images"\nrunroot = "{directory}/run"\n'
        (directory / "storage.conf").write_text(settings)
        patch.setenv("CONTAINERS_STORAGE_CONF", str(directory / "storage.conf"))
        yield


@pytest.fixture(scope="module")
def cluster(control, private_builder, tmp_path_factory):
    """A cluster that has base:v1 for both CPUs, and amd64-only:v1."""
    folder = control.folder
    credentials = (folder / "ca/ca.crt", folder / "admin.crt", folder / "admin.key")
    cluster = ClusterConfig("t", (), *credentials, server=f"https://{control.members[0].rest}")
    variants = [(architecture, base_image(architecture)) for architecture in ("amd64", "arm64")]
    with ClusterRegistry.of(cluster) as registry:
        for name, chosen in ((parse("base:v1"), variants), (parse("amd64-only:v1"), variants[:1])):
            for _, image in chosen:
                for blob in (image.config, *image.layers):
                    registry.put_blob(name, blob.digest, len(blob.data), [blob.data])
                registry.put_manifest(name, image.manifest.media_type, image.manifest.data, image.digest)
            index = images.index(chosen)
            registry.put_manifest(name, index.media_type, index.data)
    return replace(cluster, image_namespace=cluster.namespace)  # where Compose stores its builds


@pytest.fixture
async def nodes(control):
    """Give the cluster nodes with these CPUs."""
    async with control.client() as client:
        created = []

        async def create(*architectures):
            for name in architectures:
                metadata = {"name": name, "labels": {"kubernetes.io/arch": name}}
                await client.create({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
                created.append(name)

        yield create
        for name in created:
            await client.delete("nodes", name)


@pytest.fixture
def context(tmp_path):
    (tmp_path / "page").write_text(tmp_path.name)
    return tmp_path


@pytest.fixture
def build(cluster, context):
    """Build APP as `steer image build` does, and return the warnings."""

    def run(dockerfile, *platforms):
        (context / "Dockerfile").write_text(dockerfile)
        said = []
        stated = [Platform.local(platform) for platform in platforms]
        with builders.opened(cluster, said.append) as builder, ClusterRegistry.of(cluster) as registry:
            Publisher(builder, registry, said.append).publish(Request(str(context), []), [APP], stated, required=True)
        return warnings_in(said)

    return run


@pytest.fixture
def compose(cluster, context):
    """Build APP as `steer compose up` does, and return the warnings."""

    def run(dockerfile, *, rebuild=True, platform=None, platforms=None):
        (context / "Dockerfile").write_text(dockerfile)
        service = {
            "image": APP.familiar,
            "platform": platform,
            "build": {"context": str(context), "platforms": platforms},
        }
        project = SimpleNamespace(name="shop", services={"app": service}, document={})
        said = []
        build_images(project, cluster, ["app"] if rebuild else unbuilt(project, cluster, ["app"]), said.append)
        return warnings_in(said)

    return run


def warnings_in(lines):
    return "\n".join(line for line in lines if line.startswith("Warning"))


def stored(cluster, file="base"):
    """For each architecture that APP is labelled with in the cluster, the content of one of its files."""
    contents = {}
    with ClusterRegistry.of(cluster) as registry:
        for manifest in stored_manifests(registry, APP):
            if manifest.is_index:
                continue
            with registry.blob(APP, manifest.document["config"]["digest"]) as blob:
                architecture = json.load(blob)["architecture"]
            for layer in manifest.document["layers"]:
                with registry.blob(APP, layer["digest"]) as blob, tarfile.open(fileobj=blob, mode="r|*") as archive:
                    for entry in archive:
                        if Path(entry.name).name == file:
                            contents[architecture] = archive.extractfile(entry).read().decode().strip()
    return contents


async def test_a_cross_compiled_image_has_the_base_of_each_nodes_cpu(cluster, nodes, build):
    await nodes("amd64", "arm64")
    assert build(CROSS_COMPILING) == ""
    assert stored(cluster) == {"amd64": "amd64", "arm64": "arm64"}
    assert stored(cluster, "page") == {"amd64": "for amd64", "arm64": "for arm64"}


async def test_another_build_of_the_same_name_is_not_stored_instead(cluster, nodes, build, context, monkeypatch):
    real_build = builders.Builder.build

    def build_twice(builder, directory, names, *arguments):
        real_build(builder, directory, names, *arguments)
        (context / "page").write_text("of another project")
        real_build(builder, directory, [APP], *arguments)

    monkeypatch.setattr(builders.Builder, "build", build_twice)
    await nodes("amd64")
    build(COPY_ONLY)
    assert stored(cluster, "page") == {"amd64": context.name}


@also_with_docker
async def test_an_image_is_built_for_the_nodes_instead_of_this_machine(cluster, nodes, build):
    await nodes("arm64")
    assert build(COPY_ONLY) == ""
    assert stored(cluster) == {"arm64": "arm64"}


@pytest.mark.parametrize("architectures", [["arm64"], ["amd64", "arm64"]])
@pytest.mark.parametrize(
    ("dockerfile", "reason"),
    [
        (WITH_RUN, "the RUN in line 2 needs an emulator for linux/arm64"),
        ("FROM amd64-only:v1\nCOPY page /\n", "amd64-only:v1 only for linux/amd64"),
        ("FROM base:v1\nCOPY . /app\n", "copies program, which is compiled for amd64"),
        ("FROM --platform=linux/amd64 base:v1\nCOPY page /\n", "last stage is for linux/amd64"),
    ],
    ids=["emulator", "base", "program", "from"],
)
async def test_a_build_that_is_impossible_for_a_node_succeeds_with_a_warning(
    cluster, nodes, build, context, architectures, dockerfile, reason
):
    await nodes(*architectures)
    shutil.copy("/bin/true", context / "program")
    warning = build(dockerfile)
    assert "linux/arm64 nodes cannot run it" in warning
    assert reason in warning
    assert stored(cluster) == {"amd64": "amd64"}


async def test_a_stated_platform_that_no_node_has_gets_a_warning(cluster, nodes, build):
    await nodes("amd64")
    assert "the cluster's nodes are linux/amd64" in build(COPY_ONLY, "arm64")
    assert stored(cluster) == {"arm64": "arm64"}


def test_a_stated_platform_fails_without_its_emulator(build):
    with pytest.raises(BuildError, match="RUN in line 2 needs an emulator"):
        build("FROM base:v1\nRUN /missing\n", "arm64")


def test_the_cache_does_not_return_the_image_of_another_platform(cluster, build):
    for platforms, expected in (((), "amd64"), (("arm64",), "arm64"), ((), "amd64"), (("s390x",), "s390x")):
        build("FROM scratch\nCOPY page /\n", *platforms)
        assert list(stored(cluster, "page")) == [expected]


@also_with_docker
def test_a_stage_keeps_its_platform_after_a_stage_for_this_machine(cluster, build):
    dockerfile = """\
FROM base:v1 AS runtime
FROM --platform=$BUILDPLATFORM base:v1 AS build
FROM runtime
COPY --from=build /base /builder
COPY --from=base:v1 /base /copied
"""
    build(dockerfile, "arm64")
    assert [stored(cluster, file)["arm64"] for file in ("base", "builder", "copied")] == ["arm64", "amd64", "arm64"]


async def test_a_public_base_for_another_cpu_is_not_relabelled(cluster, nodes, build, tmp_path, monkeypatch):
    await nodes("arm64")
    with docker_registry(tmp_path) as url:
        images.push(base_image("amd64"), url, "public", "v1")
        address = url.removeprefix("http://")
        insecure = f'[[registry]]\nlocation = "{address}"\ninsecure = true\n'
        monkeypatch.setattr(buildah, "REGISTRIES", buildah.REGISTRIES + insecure)
        dockerfile = f"FROM {address}/public:v1\nCOPY page /\n"
        assert "public:v1 is only for linux/amd64" in build(dockerfile)
        with pytest.raises(BuildError, match="public:v1 is only for linux/amd64"):
            build(dockerfile, "arm64")
    assert stored(cluster) == {"amd64": "amd64"}


@pytest.mark.parametrize(
    ("dockerfile", "message"),
    [
        ("FROM --platform=linux/amd64 base:v1\nCOPY page /uncached\n", "did not start from the layers"),
        ("FROM scratch\nCOPY page /\n", "linux/amd64 instead of linux/arm64"),
    ],
    ids=["base", "label"],
)
def test_a_builders_wrong_result_is_not_stored(cluster, build, context, monkeypatch, dockerfile, message):
    """The builder is made to build another Dockerfile than the user's."""
    prepare = builders.Builder._prepare

    def prepare_wrongly(self, request, evaluator, directory):
        root, options = prepare(self, request, evaluator, directory)
        (directory / "wrong").write_text(dockerfile)
        options = Request(root, options).with_file(directory / "wrong")
        return root, [word.replace("arm64", "amd64") if "scratch" in dockerfile else word for word in options]

    build(COPY_ONLY)
    monkeypatch.setattr(builders.Builder, "_prepare", prepare_wrongly)
    with pytest.raises(BuildError, match=message):
        build(COPY_ONLY, "arm64")
    assert stored(cluster) == {"amd64": "amd64"}


@pytest.mark.parametrize("platform", ["linux/arm64", "linux/arm64/v8", "linux/aarch64", "arm64"])
async def test_compose_replaces_an_image_that_lacks_the_services_platform(cluster, nodes, compose, platform):
    compose(COPY_ONLY)
    await nodes("amd64", "arm64")
    assert compose(COPY_ONLY, rebuild=False, platform=platform) == ""
    assert stored(cluster) == {"arm64": "arm64"}


async def test_compose_adds_build_platforms_to_those_of_the_nodes(cluster, nodes, compose):
    await nodes("amd64")
    assert compose(COPY_ONLY, platforms=["linux/arm64"]) == ""
    assert stored(cluster) == {"amd64": "amd64", "arm64": "arm64"}


@pytest.mark.parametrize("keys", [{"platform": "linux/arm64"}, {"platforms": ["linux/amd64", "linux/arm64"]}])
async def test_compose_warns_instead_of_needing_an_emulator(cluster, nodes, compose, keys):
    await nodes("amd64", "arm64")
    assert "needs an emulator for linux/arm64" in compose(WITH_RUN, **keys)
    assert stored(cluster) == {"amd64": "amd64"}
