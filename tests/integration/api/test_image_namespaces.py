"""A namespace's images and blobs are out of other namespaces' reach, on the leader and on followers."""

import http.client
import json
import ssl
from contextlib import closing
from dataclasses import replace
from functools import partial

import pytest

from steersman.clock import SystemEntropy
from steersman.errors import ApiError
from steersman_cli.images import reach
from steersman_common.clusterimages import retries
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.namespaces import qualified
from steersman_common.images.reference import parse
from tests.integration.registries import index_of, noisy_image
from tests.support.patience import wait_until

APP = parse("app:1")
RBAC = "/apis/rbac.authorization.k8s.io/v1"


def tls_of(plane, user):
    tls = ssl.create_default_context(cafile=plane.folder / "ca" / "ca.crt")
    tls.load_cert_chain(plane.folder / f"{user}.crt", plane.folder / f"{user}.key")
    return tls


def send(plane, user, method, path, body=None, member=None):
    """The status and body of a request whose path is sent as it is."""
    connection = http.client.HTTPSConnection((member or plane.members[0]).rest, context=tls_of(plane, user))
    try:
        connection.request(method, path, json.dumps(body) if body else b"", {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def create(plane, path, name, **fields):
    status, body = send(plane, "admin", "POST", path, {"metadata": {"name": name}, **fields})
    assert status == 201, body


def bind_alice(plane, path, role):
    create(
        plane, path, role, roleRef={"kind": "ClusterRole", "name": role}, subjects=[{"kind": "User", "name": "alice"}]
    )


def registry(plane, user, member=None, **scope):
    return ClusterRegistry(f"https://{(member or plane.members[0]).rest}", tls_of(plane, user), **scope)


def upload(images, name, *blobs):
    for blob in blobs:
        images.put_blob(name, blob.digest, len(blob.data), [blob.data])
        with images.blob(name, blob.digest) as content:
            assert content.read() == blob.data


def push(images, name, image):
    def attempt():
        upload(images, name, image.config, *image.layers)
        images.put_manifest(name, image.manifest.media_type, image.manifest.data)

    retries.retry_push(attempt, print)  # on a busy machine, the leader can change


def reason_of(call, *arguments):
    with pytest.raises(ApiError) as caught:
        call(*arguments)
    return caught.value.reason


@pytest.fixture
def teams(three):
    """The namespace where alice has `edit`, and another one with its image `app:1`."""
    ours, theirs = (f"team-{SystemEntropy().token(6)}" for _ in range(2))
    for namespace in (ours, theirs):
        create(three, "/api/v1/namespaces", namespace)
    bind_alice(three, f"{RBAC}/namespaces/{ours}/rolebindings", "edit")
    for member in three.members:
        wait_until(lambda member=member: member.ask(f"/v2/_images?namespace={ours}", "alice")[0] == 200)
    secret = noisy_image(theirs, 100)
    with registry(three, "admin", namespace=theirs) as images:
        push(images, APP, secret)
    return ours, theirs, secret


def test_a_team_pushes_to_its_namespace_and_reads_cluster_wide_images(three, teams):
    ours, theirs, secret = teams
    base, shared, own = parse(f"base:{ours}"), noisy_image(f"base {ours}", 100), noisy_image(ours, 100)
    with registry(three, "admin", fallback_namespace=ours) as admin:
        push(admin, base, shared)
        for member in three.members:
            with registry(three, "alice", member, fallback_namespace=ours) as alice:
                assert alice.manifest(base)[1] == shared.digest
                assert alice.has_blob(APP, shared.layers[0].digest)
                assert reason_of(alice.remove, base) == "NotFound"
                for name in (APP, base):
                    push(alice, name, own)
                    assert alice.manifest(name)[1] == own.digest
                assert {image.namespace for image in alice.list()} == {"", ours}
                assert admin.manifest(base)[1] == shared.digest
                assert admin.manifest(qualified(APP, theirs))[1] == secret.digest
                assert reason_of(admin.manifest, APP) == "NotFound"
                alice.remove(base)
        assert {"", ours, theirs} <= {image.namespace for image in admin.list()}


def test_a_digest_does_not_open_another_namespaces_image(three, teams):
    ours, theirs, secret = teams
    layer, manifest = secret.layers[0], secret.manifest
    for member in three.members:
        with registry(three, "alice", member, namespace=ours) as alice, registry(three, "admin", member) as admin:
            assert reason_of(alice.manifest, qualified(APP, theirs)) == "Forbidden"
            assert reason_of(alice.remove, qualified(APP, theirs)) == "Forbidden"
            assert reason_of(upload, alice, qualified(APP, theirs), layer) == "Forbidden"
            with pytest.raises(ApiError, match=f'cannot get resource "images" .* namespace "{theirs}"'):
                alice.has_blob(qualified(APP, theirs), layer.digest)
            assert admin.has_blob(qualified(APP, theirs), layer.digest)
            for images in (alice, admin):  # a node asks for a pod's digest in both of these scopes
                assert reason_of(images.manifest, APP, secret.digest) == "NotFound"
                assert not images.has_blob(APP, layer.digest)
            assert reason_of(alice.put_manifest, APP, manifest.media_type, manifest.data) == "NotFound"
        ask = partial(send, three, "alice", member=member)
        repository = qualified(APP, ours).repository
        assert ask("POST", f"/v2/{repository}/blobs/uploads/?mount={layer.digest}")[0] == 202  # not mounted
        assert ask("GET", f"/v2/{repository}/blobs/{layer.digest}")[0] == 404
        assert ask("GET", f"/v2/_images?namespace={theirs}")[0] == 403
        nested = f"{qualified(APP, ours).domain}/{qualified(APP, theirs).repository}"
        assert ask("GET", f"/v2/{nested}/manifests/1")[0] == 400


@pytest.mark.release
def test_an_index_cannot_adopt_another_namespaces_manifest_or_layers(three, teams):
    ours, _, secret = teams
    own = noisy_image(ours, 100)
    index = index_of((own.manifest, "linux/arm64"), (secret.manifest, "linux/amd64"))
    with registry(three, "alice", namespace=ours) as alice:
        push(alice, APP, own)
        alice.put_manifest(APP, index.media_type, index.data)
        assert reason_of(alice.manifest, APP, secret.digest) == "NotFound"
        upload(alice, APP, secret.manifest)
        assert reason_of(alice.put_manifest, replace(APP, tag="2"), index.media_type, index.data) == "NotFound"
        assert not alice.has_blob(APP, secret.layers[0].digest)


@pytest.mark.release
def test_a_namespace_that_is_created_again_has_no_images(three, teams):
    _, theirs, secret = teams
    send(three, "admin", "DELETE", f"/api/v1/namespaces/{theirs}")
    wait_until(lambda: send(three, "admin", "GET", f"/api/v1/namespaces/{theirs}")[0] == 404)
    with registry(three, "admin", namespace=theirs) as images:
        with pytest.raises(ApiError, match=f'namespaces "{theirs}" not found'):
            push(images, APP, secret)
        create(three, "/api/v1/namespaces", theirs)
        assert [image for image in images.list() if image.namespace] == []
        assert reason_of(images.manifest, APP) == reason_of(images.manifest, APP, secret.digest) == "NotFound"


@pytest.mark.release
def test_a_role_for_paths_reaches_only_the_cluster_wide_images_that_it_names(three, teams):
    ours, theirs, _ = teams
    rules = [
        {"nonResourceURLs": ["/v2/*"], "verbs": ["get"]},
        {"nonResourceURLs": ["/v2/docker.io/acme/*"], "verbs": ["post", "put", "delete"]},
    ]
    create(three, f"{RBAC}/clusterroles", ours, rules=rules)
    bind_alice(three, f"{RBAC}/clusterrolebindings", ours)
    try:
        for member in three.members:
            wait_until(lambda member=member: member.ask("/v2/_images", "alice")[0] == 200)
            outside = "/v2/docker.io/acme/../library/app/blobs/uploads/"
            assert send(three, "alice", "POST", outside, member=member)[0] == 400
        with registry(three, "alice", fallback_namespace=ours) as alice:
            push(alice, parse(f"acme/{ours}"), noisy_image(ours, 100))
            assert [image.namespace for image in alice.list() if ours in image.name] == [""]
            assert reason_of(alice.manifest, qualified(APP, theirs)) == "Forbidden"
        for path in ("/v2/_images", "/v2/_catalog"):
            assert theirs not in three.members[0].ask(path, "alice")[1]
    finally:
        send(three, "admin", "DELETE", f"{RBAC}/clusterrolebindings/{ours}")


@pytest.mark.release
def test_a_team_cannot_exceed_its_quota_with_images_or_with_uploads_of_undeclared_size(three, teams):
    ours, theirs, _ = teams
    for quota, status in (("5GB", 403), ("250k", 200)):
        limited = {"metadata": {"name": ours, "annotations": {"steersman.io/image-quota": quota}}}
        assert send(three, "admin", "PUT", f"/api/v1/namespaces/{ours}", limited)[0] == status
    base, first, second = (noisy_image(f"{ours} {number}", 150_000) for number in range(3))
    with registry(three, "admin") as admin, registry(three, "alice", namespace=ours) as alice:
        push(admin, parse(f"base:{ours}"), base)
        alice.put_manifest(parse("app:base"), base.manifest.media_type, base.manifest.data)  # costs nothing
        push(alice, APP, first)
        with pytest.raises(ApiError, match=f'image quota of namespace "{ours}"'):
            push(alice, parse("app:2"), second)
        push(admin, qualified(parse("app:2"), theirs), second)
        alice.remove(APP)
        push(alice, parse("app:2"), second)

    def upload_without_end():
        with closing(http.client.HTTPSConnection(three.members[0].rest, context=tls_of(three, "alice"))) as connection:
            connection.request("POST", f"/v2/{qualified(APP, ours).repository}/blobs/uploads/")
            location = connection.getresponse().headers["Location"]
        return send(three, "alice", "PATCH", location, "x" * 35_000)[0]

    assert [upload_without_end() for _ in range(3)] == [202, 202, 413]


@pytest.mark.release
def test_not_even_an_administrator_may_use_the_members_endpoints(control):
    for method, path in (("GET", f"/v2/_contents/sha256:{'0' * 64}"), ("POST", "/v2/_copies")):
        assert send(control, "admin", method, path)[0] == 403


@pytest.mark.release
def test_a_team_points_its_tag_back_through_any_member_but_no_other_tag(three, teams):
    ours, theirs, secret = teams
    base = parse(f"base:{ours}")
    good, bad = (noisy_image(f"{ours} {version}", 100) for version in ("good", "bad"))
    with registry(three, "admin") as admin:
        for name in (base, qualified(APP, ours)):
            push(admin, name, good)
            push(admin, name, bad)
        push(admin, qualified(APP, theirs), bad)
    for member, image in zip(three.members, (good, bad, good), strict=True):
        with registry(three, "alice", member, namespace=ours) as alice, registry(three, "alice", member) as unscoped:
            assert alice.history(APP).kept == (image.digest,)
            alice.roll_back(APP, image.digest)
            assert alice.manifest(APP)[1] == image.digest
            assert reason_of(alice.roll_back, APP, secret.digest) == "BadRequest"
            assert reason_of(alice.manifest, APP, secret.digest) == "NotFound"
            assert reason_of(alice.history, qualified(APP, theirs)) == "Forbidden"
            assert reason_of(alice.roll_back, qualified(APP, theirs), secret.digest) == "Forbidden"
            assert reason_of(alice.roll_back, base, good.digest) == "NotFound"
            assert reason_of(unscoped.roll_back, base, good.digest) == "Forbidden"


@pytest.mark.release
def test_a_replaced_index_keeps_its_platforms(three, teams):
    ours, _, _ = teams
    arm, amd, other = (noisy_image(f"{ours} {number}", 100) for number in range(3))
    index = index_of((arm.manifest, "linux/arm64"), (amd.manifest, "linux/amd64"))
    with registry(three, "alice", namespace=ours) as alice:
        for image in (arm, amd):
            push(alice, replace(APP, tag="part"), image)
        alice.put_manifest(APP, index.media_type, index.data)
        push(alice, APP, other)
        alice.remove(replace(APP, tag="part"))
        alice.roll_back(APP, index.digest)
        assert [image.platforms for image in alice.list() if image.namespace] == [("linux/arm64", "linux/amd64")]
        assert all(alice.has_blob(APP, image.layers[0].digest) for image in (arm, amd))


@pytest.mark.release
def test_a_push_takes_the_quota_of_replaced_images_and_every_member_deletes_them(three, teams):
    ours, _, _ = teams
    limited = {"metadata": {"name": ours, "annotations": {"steersman.io/image-quota": "250k"}}}
    assert send(three, "admin", "PUT", f"/api/v1/namespaces/{ours}", limited)[0] == 200
    versions = [noisy_image(f"{ours} {number}", 100_000) for number in range(3)]
    with registry(three, "alice", namespace=ours) as alice:
        for image in versions:
            push(alice, APP, image)
        assert alice.history(APP).kept == (versions[1].digest,)
        copies = [len(list(three.folder.rglob(image.layers[0].digest.partition(":")[2]))) for image in versions]
        assert copies == [0, 3, 3]
        alice.remove(replace(APP, tag="", digest=versions[1].digest))
        assert (alice.history(APP).digest, alice.history(APP).kept) == (versions[2].digest, ())


@pytest.mark.release
def test_a_cluster_wide_image_names_the_workloads_that_a_namespaces_image_keeps_it_from(three, teams):
    ours, theirs, _ = teams
    name = parse(f"app:{ours}")
    for job, image in (("hidden", name.familiar), ("other", "app:other")):
        pod = {"restartPolicy": "Never", "containers": [{"name": "main", "image": image}]}
        create(three, f"/apis/batch/v1/namespaces/{theirs}/jobs", job, spec={"template": {"spec": pod}})
    with registry(three, "admin") as admin, registry(three, "alice", namespace=ours) as alice:
        push(admin, name, noisy_image(f"{ours} owner", 100))
        assert reach.warnings(admin, [name]) == []
        push(admin, qualified(name, theirs), noisy_image(f"{ours} colleague", 100))
        (warning,) = reach.warnings(admin, [name])
        assert f"will not reach job/hidden in namespace {theirs}," in warning
        assert reach.warnings(alice, [name]) == []
