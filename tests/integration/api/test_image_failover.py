"""The registry client uses another member while the first one is down or cut off."""

import pytest

from steersman.errors import ApiError
from steersman_common.clusterimages import failover
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.reference import parse
from tests.integration.api.images import digest_of, layer_of, push
from tests.support.patience import wait_until
from tests.support.ports import free_ports

pytestmark = pytest.mark.release

WEB = parse("web:v1")


def new_process(plane) -> ClusterRegistry:
    """A client that has not yet learnt which member fails."""
    failover._preferred.clear()
    first, *others = (f"https://{member.rest}" for member in plane.members)
    return ClusterRegistry(first, plane.members[0].tls("admin"), other_servers=others)


def serves(member) -> bool:
    try:
        return member.ask("/livez/ping", "admin")[0] == 200
    except OSError:
        return False


@pytest.fixture(params=["down", "cut off"])
def first_fails(request, three):
    first, *others = three.members
    first.end()
    if request.param == "cut off":
        first.start("--raft-listen", f"127.0.0.1:{free_ports(1)[0]}")  # where the others do not look for it
        wait_until(lambda: serves(first), three.logs)
    wait_until(lambda: all(member.ready() for member in others), three.logs)
    assert not first.ready()
    yield three
    first.end()


def test_each_kind_of_request_reaches_another_member(first_fails):
    with new_process(first_fails) as images:
        images.put_blob(WEB, digest_of(b"once"), 4, iter([b"once"]))
        assert f"{images.host}:{images.port}" == first_fails.members[1].rest
        push(images, WEB, b"layer")
    with new_process(first_fails) as images:
        assert layer_of(images, WEB) == b"layer"
    with new_process(first_fails) as images:
        assert [image.tag for image in images.list()] == ["v1"]
    with new_process(first_fails) as images:
        assert "default" in [namespace["metadata"]["name"] for namespace in images.objects("api/v1/namespaces")]


def test_without_a_quorum_the_error_is_that_of_the_member_that_answers(three):
    for member in three.members[:2]:
        member.end()
    with new_process(three) as images, pytest.raises(ApiError, match="leader"):
        images.list()
