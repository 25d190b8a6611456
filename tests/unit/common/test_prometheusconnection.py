"""The Secret that connects the autoscaler to a Prometheus."""

import pytest

from steersman_common.prometheusconnection import InvalidConnectionError, ServiceName, from_secret, parse, secret


def test_secret_keeps_the_login_out_of_the_printable_url():
    connection = from_secret(secret("https://ann:s%2Fcret@example.org/prometheus/\n"))
    assert connection.login == ("ann", "s/cret")
    assert (connection.url, connection.port, connection.path) == ("https://example.org/prometheus", 443, "/prometheus")
    assert "cret" not in repr(connection)


@pytest.mark.parametrize(
    ("url", "service"),
    [
        ("http://prometheus.monitoring.svc:9090", ServiceName("monitoring", "prometheus")),
        ("http://prometheus.monitoring.svc.cluster.local./prefix", ServiceName("monitoring", "prometheus")),
        ("http://prometheus.example.org:9090", None),
        ("http://[::1]:9090", None),
    ],
)
def test_host_with_svc_names_a_service(url, service):
    assert parse(url).service == service


@pytest.mark.parametrize(
    "url",
    [
        "ann:hunter2@example.org",
        "ftp://ann:hunter2@example.org",
        "http://ann:hunter2/x@example.org",
        "http://ann:12/hunter2@example.org",
        "http://ann:12#hunter2@example.org",
        "http://ann:hunter2@example.org:99999",
        "http://ann:hunter2@exa mple.org",
        "http://example.org/?token=hunter2",
    ],
)
def test_invalid_url_is_refused_without_quoting_it(url):
    with pytest.raises(InvalidConnectionError) as error:
        parse(url)
    assert "hunter2" not in str(error.value)


def test_secret_with_another_key_is_refused():
    with pytest.raises(InvalidConnectionError, match='"url" is missing'):
        from_secret({"data": {"URL": "eA=="}})
