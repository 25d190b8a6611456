"""Service accounts' tokens in pods: fetched, shown to the right user, renewed in time, kept while nobody answers."""

from __future__ import annotations

import base64
import stat
from pathlib import Path
from typing import Any

import msgspec
import pytest

from steersman._wallclock import CHECK_S
from steersman.types import Pod
from steersman.v1 import node_pb2
from steersman_common.kubelet.payload import payload
from steersman_node.host import mounts
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.state.tokens import ServiceAccountTokens, TokenError, times
from tests.support.hostclock import HostClock

SOURCE = {"serviceAccountToken": {"path": "token", "expirationSeconds": 3607}}
VOLUMES = [{"name": "access", "projected": {"sources": [SOURCE]}}]
USER = {"name": "main", "image": "busybox", "volumeMounts": [{"name": "access", "mountPath": "/token"}]}
KEY = ("", 3607)


class Leader:
    """Makes tokens that say when they were made."""

    def __init__(self, clock: Any) -> None:
        self.clock = clock
        self.away = ""
        self.requests: list[node_pb2.AccountTokenRequest] = []

    async def __call__(self, request: node_pb2.AccountTokenRequest) -> node_pb2.AccountTokenResponse:
        self.requests.append(request)
        if self.away:
            raise TokenError(self.away)
        made = self.clock.now().timestamp()
        body = msgspec.json.encode({"iat": made, "exp": made + request.expiration_seconds, "n": len(self.requests)})
        token = f"e30.{base64.urlsafe_b64encode(body).rstrip(b'=').decode()}.x"
        return node_pb2.AccountTokenResponse(token=token, life_seconds=request.expiration_seconds)


@pytest.fixture
def leader(node: Any, monkeypatch: pytest.MonkeyPatch) -> Leader:
    monkeypatch.setattr(mounts, "mount", lambda *_, **__: None)
    made = Leader(node.time.clock)
    node.host.tokens = ServiceAccountTokens(made, node.root / "pods", node.time.clock, node.host.in_thread)
    return made


def shown(node: Any) -> Path:
    return node.root / "pods" / "uid-web" / "volumes" / "access" / "token"


async def test_a_pods_token_is_there_before_its_containers_and_renewed_at_four_fifths_of_its_life(node, pod, leader):
    await node.start(pod(volumes=VOLUMES, containers=[USER]))
    await node.running()
    request = leader.requests[0]
    assert (request.namespace, request.pod, request.pod_uid, request.audience) == ("default", "web", "uid-web", "")
    first = shown(node).read_text()
    await node.time.advance(3607 * 0.8 - 1)
    assert shown(node).read_text() == first
    await node.time.advance(1)
    assert shown(node).read_text() != first
    assert len(leader.requests) == 2


async def test_a_leader_that_is_away_delays_a_new_pod_and_says_why(node, pod, leader):
    leader.away = "there is no session"
    await node.start(pod(volumes=VOLUMES, containers=[USER]))
    assert node.messages("FailedMount")[0] == (
        'MountVolume.SetUp failed for volume "access" : failed to fetch token: there is no session'
    )
    leader.away = ""
    await node.time.advance(10)
    await node.running()


async def test_while_nobody_answers_a_token_stays_and_is_tried_again(node, pod, leader):
    await node.start(pod(volumes=VOLUMES, containers=[USER]))
    first = shown(node).read_text()
    leader.away = "no leader"
    await node.time.advance(3000)
    assert shown(node).read_text() == first
    leader.away = ""
    await node.time.advance(10)
    assert shown(node).read_text() != first


async def test_a_restarted_agent_takes_up_the_token_that_is_there_without_asking(node, pod, leader):
    await node.start(pod(volumes=VOLUMES, containers=[USER]))
    first = shown(node).read_text()
    leader.away = "cut off"
    await node.kill()
    count = len(leader.requests)
    node.workers = {}
    await node.boot()
    node.host.tokens = ServiceAccountTokens(leader, node.root / "pods", node.time.clock, node.host.in_thread)
    for record in node.checkpoint.load().values():
        await node.begin(bytes(record.document), record.local)
    await node.running()
    assert (shown(node).read_text(), len(leader.requests)) == (first, count)


@pytest.mark.parametrize(
    ("context", "container", "owner", "mode"),
    [
        ({}, {}, None, 0o644),
        ({"runAsUser": 7}, {}, 7, 0o600),
        ({"runAsUser": 7}, {"runAsUser": 8}, 8, 0o600),
        ({"fsGroup": 5}, {}, None, 0o600),
        ({"runAsUser": 7, "fsGroup": 5}, {}, 7, 0o600),
    ],
)
def test_only_the_pod_may_read_its_token_where_it_says_who_it_is(pod, context, container, owner, mode):
    containers = [{"name": "c", "image": "i", "securityContext": container}]
    found = Pod.from_dict(pod(volumes=VOLUMES, securityContext=context, containers=containers))
    (file,) = (payload(found, found.spec.volumes[0], Surroundings(tokens={KEY: "t"})) or {}).values()
    assert (file.user, file.mode) == (owner, mode)


async def test_an_fs_group_may_read_the_token_too(node, pod, leader, monkeypatch):
    owners = []
    monkeypatch.setattr(
        "steersman_node.volumes.pods.atomicwriter.os.chown",
        lambda path, user, group: owners.append((Path(path).name, user, group)),
    )
    await node.start(pod(volumes=VOLUMES, containers=[USER], securityContext={"runAsUser": 7, "fsGroup": 5}))
    assert ("token", 7, 5) in owners
    assert stat.S_IMODE(shown(node).stat().st_mode) == 0o640


def test_a_token_that_says_no_times_has_none():
    assert times("nonsense") == times("a.b.c") == times("a.W10.c") == (0.0, 0.0)


@pytest.mark.parametrize("ahead_s", [8 * 3600, 3000, -60, -1000 * 86400])
async def test_a_token_is_replaced_once_after_a_suspend_or_a_jump(node, pod, leader, ahead_s):
    clock = leader.clock = HostClock(node.time.clock)
    node.host.tokens = ServiceAccountTokens(leader, node.root / "pods", clock, node.host.in_thread)
    await node.start(pod(volumes=VOLUMES, containers=[USER]))
    await node.running()
    clock.ahead_s = ahead_s
    await node.time.advance(CHECK_S)
    assert times(shown(node).read_text())[0] == pytest.approx(clock.now().timestamp(), abs=CHECK_S)
    await node.time.advance(60)
    assert len(leader.requests) == 2


@pytest.mark.parametrize("ahead_s", [3 * 86400, -3 * 86400])
async def test_a_token_from_a_leader_that_has_not_accepted_a_jump_yet_is_replaced(node, pod, leader, ahead_s):
    clock = HostClock(node.time.clock)
    node.host.tokens = ServiceAccountTokens(leader, node.root / "pods", clock, node.host.in_thread)
    await node.start(pod(volumes=VOLUMES, containers=[USER]))
    await node.running()
    clock.ahead_s = ahead_s
    await node.time.advance(CHECK_S)
    leader.clock = clock
    await node.time.advance(15)
    assert times(shown(node).read_text())[0] == pytest.approx(clock.now().timestamp(), abs=15)
