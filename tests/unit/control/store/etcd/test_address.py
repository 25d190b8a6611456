import pytest

from steersman_control.store.etcd.address import EtcdAddress, parse


def test_an_address_names_members_and_options() -> None:
    assert parse("etcd://a:1,b:2?prefix=/x/&compaction=off") == EtcdAddress(("a:1", "b:2"), "/x", compact=False)
    assert parse("etcd://a:1") == EtcdAddress(("a:1",), "/steersman", compact=True)


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("http://a:1", "is not etcd://"),
        ("etcd://", "lists no etcd endpoints"),
        ("etcd://a", "'a' is not HOST:PORT"),
        ("etcd://a:99999", "is not HOST:PORT"),
        ("etcd://a:1/b", "is not etcd://"),
        ("etcd://a:1?prefix=b", "must be '/' followed by a name"),
        ("etcd://a:1?prefix=/", "must be '/' followed by a name"),
        ("etcd://a:1?compaction=no", "use on or off"),
        ("etcd://a:1?user=x", "unknown option user"),
    ],
)
def test_a_wrong_address_is_refused_with_the_reason(url: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse(url)
