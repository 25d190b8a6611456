"""The registry client against the habits and faults of real registries."""

import gzip
import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from steersman.clock import ManualClock
from steersman_common.images.client import Client
from steersman_common.images.errors import Cause, RegistryError
from steersman_common.images.hosts import Hosts
from steersman_common.images.logins import Credentials
from steersman_common.images.reference import parse
from steersman_common.images.remote import RemoteImage
from steersman_common.images.transport import Endpoint
from tests.integration.registries import IDENTITY_TOKEN, Request, noisy_image
from tests.support.patience import PATIENCE_S, wait_until

IMAGE = noisy_image("client")
LAYER = IMAGE.layers[0]
JO = Credentials("jo", "secret")


def layer_of(name, *credentials, hosts=Hosts()):  # noqa: B008
    """Resolve a name, and download its image's layer."""
    reference = parse(name)
    with RemoteImage.of(reference, hosts, credentials) as remote:
        (layer,) = remote.manifest(remote.resolve(reference.target)).document["layers"]
        return b"".join(remote.blob(layer["digest"], layer["size"]))


def test_a_tag_is_resolved_without_a_get(mock):
    with RemoteImage.of(parse(mock.add("1", IMAGE)), Hosts()) as remote:
        assert remote.resolve("1") == IMAGE.digest
    assert [request.method for request in mock.requests] == ["HEAD"]


@pytest.mark.parametrize("status", [200, 404, 405], ids=["no digest header", "404", "405"])
def test_a_registry_whose_head_tells_nothing_is_asked_with_one_get(mock, status):
    mock.habit = lambda exchange: exchange.command == "HEAD" and exchange.reply(status)
    assert layer_of(mock.add("1", IMAGE)) == LAYER.data
    assert len(mock.asked("GET", "manifests")) == 1


def test_a_registry_that_serves_manifests_only_by_tag(mock):
    mock.habit = lambda exchange: exchange.target == IMAGE.digest and exchange.refuse(404, "MANIFEST_UNKNOWN")
    assert layer_of(mock.add("1", IMAGE)) == LAYER.data


def test_a_manifest_with_another_digest_is_refused(mock):
    mock.content[IMAGE.digest] = noisy_image("forged", 1).manifest
    with pytest.raises(RegistryError, match=f"asked for manifest {IMAGE.digest}, but received"):
        layer_of(f"{mock.address}/app@{IMAGE.digest}")


# --- authentication ---


@pytest.mark.parametrize("scheme", ["basic", "bearer"])
def test_each_login_is_tried_and_the_first_refusal_is_reported(mock, scheme):
    mock.scheme, mock.private = scheme, True
    name, wrong = mock.add("1", IMAGE), Credentials("jo", "guess")
    assert layer_of(name, wrong, JO) == LAYER.data
    with pytest.raises(RegistryError, match=r"(UNAUTHORIZED: unauthorized|WRONG_LOGIN: wrong login) \(HTTP 401\)"):
        layer_of(name, wrong)


def test_an_expired_login_does_not_keep_a_public_image_away(mock):
    mock.scheme = "bearer"
    mock.habit = lambda exchange: (
        exchange.target == "token" and "Authorization" in exchange.headers and exchange.reply(401)
    )
    assert layer_of(mock.add("1", IMAGE), JO) == LAYER.data


def test_an_identity_token_is_exchanged_at_the_token_service(mock):
    mock.scheme, mock.private = "bearer", True
    assert layer_of(mock.add("1", IMAGE), Credentials.of("<token>", IDENTITY_TOKEN)) == LAYER.data


def test_a_challenge_without_a_scope_gets_the_repositorys(mock):
    mock.scheme = "bearer"
    layer_of(mock.add("1", IMAGE))
    assert [request.path for request in mock.asked("GET", "")] == [
        "/token?service=s&scope=repository%3Ateam%2Fapp%3Apull"
    ]


def test_a_token_that_expires_during_the_pull_is_renewed(mock):
    def expire(exchange):
        if exchange.kind == "blobs":
            mock.token = "renewed"

    mock.scheme, mock.habit = "bearer", expire
    assert layer_of(mock.add("1", IMAGE)) == LAYER.data


def test_an_expired_token_is_renewed_after_a_basic_challenge_as_from_harbor(mock):
    def expire(exchange):
        if exchange.kind == "blobs" and mock.token != "renewed":
            mock.token = "renewed"
            exchange.refuse(401, "UNAUTHORIZED", {"WWW-Authenticate": 'Basic realm="harbor"'})
            return True
        return False

    mock.scheme, mock.private, mock.habit = "bearer", True, expire
    assert layer_of(mock.add("1", IMAGE), JO) == LAYER.data


def test_a_token_that_is_compressed_unasked_is_read(mock):
    body = gzip.compress(json.dumps({"token": mock.token}).encode())
    mock.scheme = "bearer"
    mock.habit = lambda exchange: exchange.target == "token" and exchange.reply(200, body, {"Content-Encoding": "gzip"})
    assert layer_of(mock.add("1", IMAGE)) == LAYER.data


# --- redirects ---


def test_a_signed_address_is_requested_as_it_is_spelled_and_without_the_token(mock, other):
    signed = f"/a%2Fb//%7e/../blobs/{LAYER.digest}?type=application%2Foctet-stream&sig=a%2bb~c_%3D&empty"
    other.add("1", IMAGE)
    mock.scheme = "bearer"
    mock.habit = lambda exchange: (
        exchange.kind == "blobs" and exchange.reply(307, headers={"Location": other.url + signed})
    )
    assert layer_of(mock.add("1", IMAGE)) == LAYER.data
    assert [(request.path, request.headers["Authorization"]) for request in other.requests] == [(signed, None)]


def test_a_redirect_to_another_registry_gets_a_token_there_but_not_the_login(mock, other):
    other.add("1", IMAGE)
    other.scheme = "bearer"
    mock.habit = lambda exchange: exchange.reply(307, headers={"Location": other.url + exchange.path})
    assert layer_of(f"{mock.address}/team/app:1", JO) == LAYER.data
    assert {request.headers["Authorization"] for request in other.requests} == {None, "Bearer t0ken"}
    assert {request.headers["Authorization"] for request in mock.requests} == {None}
    assert len(other.asked("GET", "")) == 1


def test_a_redirect_loop_ends(mock):
    mock.habit = lambda exchange: exchange.reply(302, headers={"Location": exchange.path})
    with pytest.raises(RegistryError, match="more than 10 redirects"):
        layer_of(f"{mock.address}/app")


# --- faults ---


@pytest.mark.parametrize("status", [429, 500, 503])
def test_every_request_survives_one_transient_failure(mock, status):
    failed = set()

    def fail_once(exchange):
        request = (exchange.command, exchange.path)
        return request not in failed and not failed.add(request) and exchange.reply(status)

    mock.scheme, mock.habit = "bearer", fail_once
    assert layer_of(mock.add("1", IMAGE)) == LAYER.data
    assert len(failed) == 4, "the tag, the token, the manifest and the layer"


def test_a_download_continues_for_as_long_as_it_makes_progress(mock):
    mock.cut_after = 20_000
    assert layer_of(mock.add("1", IMAGE)) == LAYER.data
    assert [request.offset for request in mock.asked("GET", "blobs")] == list(range(0, len(LAYER.data), 20_000))


def test_a_download_without_progress_is_given_up(mock):
    mock.cut_after = 0
    with pytest.raises(RegistryError, match="was interrupted"):
        layer_of(mock.add("1", IMAGE))


@pytest.mark.parametrize("refuses_ranges", [False, True])
def test_a_download_continues_where_ranges_are_not_supported(mock, refuses_ranges):
    cuts = iter((100_000, 50_000, None))

    def serve(exchange):
        if refuses_ranges and Request(exchange).offset:
            return exchange.reply(416)
        return exchange.kind == "blobs" and exchange.reply(200, LAYER.data, cut=next(cuts))

    mock.habit = serve
    assert layer_of(mock.add("1", IMAGE)) == LAYER.data


def test_a_blob_that_is_longer_than_declared_is_refused(mock):
    mock.habit = lambda exchange: exchange.kind == "blobs" and exchange.reply(200, LAYER.data * 2)
    with pytest.raises(RegistryError, match="is larger than"):
        layer_of(mock.add("1", IMAGE))


def test_a_short_retry_after_is_waited_for(mock, monkeypatch):
    mock.add("1", IMAGE)
    calls, waits = itertools.count(), []
    mock.habit = lambda exchange: next(calls) == 0 and exchange.refuse(429, "TOOMANYREQUESTS", {"Retry-After": 20})
    with Client(Endpoint(f"{mock.url}/v2"), clock=ManualClock()) as client:
        monkeypatch.setattr(client.closed, "wait", waits.append)
        assert client.resolve("app", "1") == IMAGE.digest
    assert (max(waits), len(mock.requests)) == (20, 2)


def test_a_long_retry_after_fails_this_pull_and_keeps_later_ones_from_asking(mock):
    mock.add("1", IMAGE)
    mock.habit = lambda exchange: exchange.refuse(429, "TOOMANYREQUESTS", {"Retry-After": 600})
    clock, pauses = ManualClock(), {}

    def resolve(credentials=None):
        with Client(Endpoint(f"{mock.url}/v2"), credentials, clock=clock, pauses=pauses) as client:
            return client.resolve("app", "1")

    for left_s in (600, 300):
        with pytest.raises(RegistryError, match=f"HTTP 429.*retry in {left_s}s") as caught:
            resolve()
        assert caught.value.cause is Cause.RATE_LIMIT
        assert len(mock.requests) == 1
        mock.habit = lambda _exchange: False
        assert left_s == 600 or resolve(JO) == IMAGE.digest, "a login has a limit of its own"
        clock.advance(300)
    assert resolve() == IMAGE.digest


def test_a_limit_on_downloads_does_not_stop_the_check_of_an_image_that_is_present(mock):
    mock.add("1", IMAGE)
    mock.habit = lambda exchange: exchange.command == "GET" and exchange.reply(429, headers={"Retry-After": 600})
    with Client(Endpoint(f"{mock.url}/v2")) as client:
        with pytest.raises(RegistryError, match="retry in 600s"):
            client.manifest("app", "1")
        assert client.resolve("app", "1") == IMAGE.digest


def test_closing_ends_a_request_in_another_thread(mock):
    answer = threading.Event()
    mock.habit = lambda _exchange: answer.wait()
    with ThreadPoolExecutor(1) as pool, Client(Endpoint(f"{mock.url}/v2")) as client:
        waiting = pool.submit(client.resolve, "app", "1")
        wait_until(lambda: mock.requests)
        client.close()
        assert isinstance(waiting.exception(PATIENCE_S), RegistryError)
    answer.set()


# --- mirrors ---

BROKEN_MIRRORS = {
    "404": lambda exchange: exchange.refuse(404, "MANIFEST_UNKNOWN"),
    "503": lambda exchange: exchange.reply(503),
    "a web page": lambda exchange: exchange.reply(200, b"<html>", {"Content-Type": "text/html"}),
    "no blobs": lambda exchange: exchange.kind == "blobs" and exchange.refuse(404, "BLOB_UNKNOWN"),
    "empty blobs": lambda exchange: exchange.kind == "blobs" and exchange.reply(200, LAYER.data, cut=0),
}


def hosts_toml(directory, registry, text):
    (directory / registry).mkdir()
    (directory / registry / "hosts.toml").write_text(text)
    return Hosts([directory])


@pytest.mark.parametrize("fault", BROKEN_MIRRORS)
def test_the_registry_is_the_fallback_for_its_mirrors(mock, other, tmp_path, fault, caplog):
    other.add("1", IMAGE)
    other.habit = BROKEN_MIRRORS[fault]
    hosts = hosts_toml(tmp_path, mock.address, f'[host."http://127.0.0.1:1"]\n[host."{other.url}"]')
    assert layer_of(mock.add("1", IMAGE), hosts=hosts) == LAYER.data
    assert f"because {other.address} failed" in caplog.text


def test_a_mirror_that_may_only_pull_is_not_asked_for_tags(mock, other, tmp_path):
    other.add("1", noisy_image("stale", 1), IMAGE)
    text = f'[host."{other.url}/cache"]\ncapabilities = ["pull"]\noverride_path = true\nheader = {{X-Team = "a"}}'
    assert layer_of(mock.add("1", IMAGE), hosts=hosts_toml(tmp_path, mock.address, text)) == LAYER.data
    assert [request.method for request in mock.requests] == ["HEAD"]
    assert other.requests[-1].path == f"/cache/team/app/blobs/{LAYER.digest}?ns={mock.address}"
    assert other.requests[-1].headers["X-Team"] == "a"


def test_mirrors_from_the_command_line_have_no_other_fallback(mock, other):
    name = mock.add("1", IMAGE)
    hosts = Hosts(mirrors={mock.address: ["http://127.0.0.1:1", other.url]})
    with pytest.raises(RegistryError, match="MANIFEST_UNKNOWN"):
        layer_of(name, hosts=hosts)
    other.add("1", IMAGE)
    assert layer_of(name, hosts=hosts) == LAYER.data
    assert mock.requests == []


def test_an_invalid_hosts_file_is_named(tmp_path):
    with pytest.raises(RegistryError, match=r"_default/hosts\.toml is invalid"):
        layer_of("registry.test/app", hosts=hosts_toml(tmp_path, "_default", "[host"))
