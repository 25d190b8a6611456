"""TLS and proxies, and the advice of `steer why` for each way in which a connection fails."""

import shutil
import socket
import threading

import click
import pytest

from steersman_cli.framework.manifests import read_manifests
from steersman_cli.images.dockerfile.files import download
from steersman_common.images import dialing
from steersman_common.images.client import Client
from steersman_common.images.errors import Cause, RegistryError
from steersman_common.images.hosts import Hosts
from steersman_common.images.reference import parse
from steersman_common.images.remote import RemoteImage
from steersman_common.images.transport import Endpoint, Timeouts
from steersman_control.insight.why.observe.pods.pulls import pull_advice
from tests.integration.registries import MockProxy, MockRegistry, noisy_image

IMAGE = noisy_image("connections")


@pytest.fixture
def secure(certificates):
    with MockRegistry(certificates.server()) as registry:
        registry.add("1", IMAGE)
        yield registry


def pull(domain, *directories):
    with RemoteImage.of(parse(f"{domain}/app:1"), Hosts(directories)) as remote:
        layer = IMAGE.layers[0]
        return (
            remote.resolve("1") == IMAGE.digest and b"".join(remote.blob(layer.digest, len(layer.data))) == layer.data
        )


def advice(domain, *directories):
    """What `steer why` makes of a pull's failure."""
    with pytest.raises(RegistryError) as caught:
        pull(domain, *directories)
    return "; ".join(map(str, pull_advice(caught.value.cause, f"{domain}/app:1", "node-1")))


def named(server):
    return f"registry.test:{server.server_port}"


def test_an_unknown_ca_is_refused_until_it_is_in_the_registrys_directory(secure, certificates, tmp_path):
    assert f"/etc/containerd/certs.d/{named(secure)}/ca.crt" in advice(named(secure), tmp_path)
    (tmp_path / "another.test").mkdir()
    shutil.copy(certificates.ca, tmp_path / "another.test")
    assert "does not trust the CA" in advice(named(secure), tmp_path)
    (tmp_path / "another.test").rename(tmp_path / named(secure))
    assert pull(named(secure), tmp_path)


def test_ssl_cert_file_is_trusted(secure, certificates, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates.ca))
    assert pull(named(secure))


def test_the_systems_bundle_is_trusted_whatever_python_was_built_with(secure, certificates, monkeypatch, tmp_path):
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    monkeypatch.setattr("steersman_common.transport.tls.SYSTEM_BUNDLES", ("/absent", str(certificates.ca)))
    assert pull(named(secure))
    with pytest.raises(click.ClickException, match="server reported 404"):
        read_manifests([f"{secure.url}/v2/app/manifests/absent"])
    layer = IMAGE.layers[0]
    download(f"{secure.url}/v2/app/blobs/{layer.digest}", layer.digest, tmp_path / "added")
    assert (tmp_path / "added").read_bytes() == layer.data


def test_a_certificate_for_another_name_is_refused(secure, certificates):
    endpoint = Endpoint(f"{secure.url}/v2", tls=certificates.client, server_name="another.test")
    with Client(endpoint) as client, pytest.raises(RegistryError, match="not valid for 'another.test'") as caught:  # noqa: RUF043
        client.resolve("app", "1")
    assert caught.value.cause is Cause.TLS


def test_hosts_toml_can_skip_verification_and_present_a_client_certificate(certificates, tmp_path):
    with MockRegistry(certificates.server(client_certificate=True)) as registry:
        registry.add("1", IMAGE)
        file = tmp_path / named(registry) / "hosts.toml"
        file.parent.mkdir()
        file.write_text("skip_verify = true")
        with pytest.raises(RegistryError):
            pull(named(registry), tmp_path)
        file.write_text(f'skip_verify = true\nclient = "{certificates.pair}"')
        assert pull(named(registry), tmp_path)


def test_a_plain_http_registry_works_after_following_the_advice(mock, tmp_path):
    mock.add("1", IMAGE)
    line = f'server = "http://{named(mock)}"'
    assert line in advice(named(mock))
    (tmp_path / named(mock)).mkdir()
    (tmp_path / named(mock) / "hosts.toml").write_text(line)
    assert pull(named(mock), tmp_path)


def test_an_unknown_host_and_a_closed_port_are_told_apart():
    assert "can't resolve" in advice("unknown.test")
    assert "can't reach the registry" in advice("registry.test:1")


def test_a_resolver_that_does_not_answer_is_not_waited_for(monkeypatch):
    answer = threading.Event()
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_arguments, **_options: answer.wait() and [])
    with (
        Client(Endpoint("https://registry.test/v2"), first_contact=Timeouts(0.01, 0.01)) as client,
        pytest.raises(RegistryError, match="the DNS server did not respond"),
    ):
        client.resolve("app", "1")
    answer.set()


def test_an_address_that_drops_packets_does_not_hide_the_next(mock, monkeypatch):
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
        addresses = [
            (socket.AF_INET, socket.SOCK_STREAM, 0, "", at) for at in (full.getsockname(), mock.server_address)
        ]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_arguments, **_options: addresses)
        with dialing.dial("registry.test", 443, 3600) as connection:
            assert connection.getpeername() == mock.server_address


@pytest.mark.parametrize(("variable", "proxy_tls"), [("HTTPS_PROXY", False), ("https_proxy", True)])
def test_the_proxy_resolves_and_reaches_the_registry(secure, certificates, monkeypatch, variable, proxy_tls):
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates.ca))
    with MockProxy(secure, certificates.server() if proxy_tls else None) as proxy:
        monkeypatch.setenv(variable, proxy.url.replace("//", "//jo:s%65cret@"))
        assert pull("kubernetes.default")  # a name in the certificate that does not resolve
        assert [request.path for request in proxy.requests] == ["kubernetes.default:443"]


def test_plain_http_goes_through_http_proxy(mock, monkeypatch):
    mock.add("1", IMAGE)
    with MockProxy(mock) as proxy, Client(Endpoint("http://unknown.test/v2")) as client:
        monkeypatch.setenv("http_proxy", f"jo:secret@{proxy.address}")
        assert client.resolve("app", "1") == IMAGE.digest
        assert proxy.requests[0].path == "http://unknown.test/v2/app/manifests/1"


def test_no_proxy_and_the_clusters_registry_go_directly(secure, certificates, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates.ca))
    monkeypatch.setenv("HTTPS_PROXY", "http://127.0.0.1:1")
    assert "through its HTTP proxy" in advice(named(secure))
    with Client(Endpoint(f"https://{named(secure)}/v2", direct=True)) as client:
        assert client.resolve("app", "1") == IMAGE.digest
    monkeypatch.setenv("no_proxy", "other.test,.test")
    assert pull(named(secure))


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("http://jo:hunter2", "407 Proxy Authentication"),
        ("socks5://jo:hunter2", "not supported"),
        ("http://jo:hunter2/#", "percent-encoded"),
    ],
)
def test_a_proxys_failure_is_reported_without_its_password(secure, monkeypatch, url, problem):
    with MockProxy(secure) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", f"{url}@{proxy.address}")
        with pytest.raises(RegistryError, match=problem) as caught:
            pull("unknown.test")
    assert caught.value.cause is Cause.PROXY
    assert "hunter2" not in str(caught.value)
