import gzip
import hashlib
import io
import json
import tarfile

import pytest
import zstandard

from steersman_common.clusterimages.archives import ArchiveWriter, opened
from steersman_common.images.reference import parse
from steersman_lab import images

LAYER = b"the files"
CONFIG = b"{}"


def archive(files):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            if isinstance(data, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, data
            entry.size = len(data) if isinstance(data, bytes) else 0
            tar.addfile(entry, io.BytesIO(data) if isinstance(data, bytes) else None)
    return out.getvalue()


def docker_save(**more):
    manifest = [{"Config": "abc.json", "RepoTags": ["web:v1", "web:latest"], "Layers": ["one/layer.tar"]}]
    return archive({"abc.json": CONFIG, "one/layer.tar": LAYER, "manifest.json": json.dumps(manifest).encode(), **more})


def images_in(data):
    with opened(io.BytesIO(data)) as found:
        return [(image, b"".join(found.pieces(image.blobs[-1]))) for image in found.images()]


@pytest.mark.parametrize("pack", [bytes, gzip.compress, zstandard.compress])
def test_what_docker_saves_is_read_packed_or_not(pack):
    ((image, layer),) = images_in(pack(docker_save()))
    assert [name.familiar for name in image.names] == ["web:v1", "web:latest"]
    assert layer == LAYER
    media_type, manifest = image.manifests[-1]
    assert media_type == "application/vnd.oci.image.manifest.v1+json"
    assert json.loads(manifest)["layers"][0]["digest"] == f"sha256:{hashlib.sha256(LAYER).hexdigest()}"


def test_layers_that_are_links_are_followed():
    manifest = [{"Config": "abc.json", "RepoTags": None, "Layers": ["two/layer.tar"]}]
    data = docker_save(**{"two/layer.tar": "../one/layer.tar", "manifest.json": json.dumps(manifest).encode()})
    ((image, layer),) = images_in(data)
    assert layer == LAYER
    assert image.names == ()


def written():
    out = io.BytesIO()
    writer = ArchiveWriter(out)
    parts = {data: f"sha256:{hashlib.sha256(data).hexdigest()}" for data in (CONFIG, LAYER)}
    own = {
        "config": {"digest": parts[CONFIG], "size": len(CONFIG)},
        "layers": [{"digest": parts[LAYER], "size": len(LAYER)}],
    }
    manifest = json.dumps(own).encode()
    digest = f"sha256:{hashlib.sha256(manifest).hexdigest()}"
    for data, name in (*parts.items(), (manifest, digest)):
        writer.add(name, len(data), io.BytesIO(data))
    writer.name(parse("team/web:v2"), "application/vnd.oci.image.manifest.v1+json", digest, len(manifest), own)
    writer.finish()
    return out.getvalue(), manifest


def test_what_is_written_is_read_back_with_its_digest():
    data, manifest = written()
    ((image, layer),) = images_in(data)
    assert [str(name) for name in image.names] == ["docker.io/team/web:v2"]
    assert image.manifests[-1][1] == manifest
    assert layer == LAYER


def test_what_is_written_is_a_docker_archive_too():
    with tarfile.open(fileobj=io.BytesIO(written()[0])) as tar:
        (entry,) = json.load(tar.extractfile("manifest.json"))
        assert entry["RepoTags"] == ["team/web:v2"]
        assert tar.extractfile(entry["Layers"][0]).read() == LAYER


def layout(top, *blobs):
    files = {f"blobs/{blob.digest.replace(':', '/')}": blob.data for blob in (top, *blobs)}
    return archive({**files, "index.json": json.dumps({"manifests": [top.descriptor]}).encode()})


def test_of_an_index_every_platform_that_was_saved_completely_is_kept():
    built = {
        name: images.build([[images.File(name)]], architecture=name) for name in ("arm64", "amd64", "ppc64le", "s390x")
    }
    top = images.index(list(built.items()))
    saved = [
        blob for name in ("arm64", "amd64") for blob in (built[name].manifest, built[name].config, *built[name].layers)
    ]
    ((image, _),) = images_in(layout(top, *saved, built["ppc64le"].manifest))
    assert [data for _, data in image.manifests] == [
        built["arm64"].manifest.data,
        built["amd64"].manifest.data,
        top.data,
    ]
    with pytest.raises(ValueError, match="no layers for any platform"):
        images_in(layout(top, built["ppc64le"].manifest))


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"no archive", "docker save"),
        (archive({"etc/passwd": b""}), "docker export"),
        (archive({"a.txt": b""}), "neither a manifest.json"),
        (docker_save()[:1500], "neither|cut off"),
        (gzip.compress(docker_save())[:100], "truncated"),
        (archive({"manifest.json": b"{"}), "manifest.json is corrupt"),
        (archive({"manifest.json": b'[{"Config": "x", "Layers": []}]'}), "x is listed in its manifest but missing"),
    ],
    ids=range(7),
)
def test_what_holds_no_image_says_what_it_is(data, why):
    with pytest.raises(ValueError, match=why):
        images_in(data)
