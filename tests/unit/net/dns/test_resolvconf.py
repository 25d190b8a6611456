from __future__ import annotations

from steersman_net.dns.resolvconf import ResolvConf, ResolverConfig, parse_resolv_conf


def test_the_root_domain_is_left_out_of_the_search_list():
    stub = "nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch .\n"
    assert parse_resolv_conf(stub) == ResolverConfig(("127.0.0.53",), (), ("edns0", "trust-ad"))
    assert parse_resolv_conf("search example.org. .").searches == ("example.org",)


def test_options_add_up_and_the_last_search_or_domain_line_counts():
    config = parse_resolv_conf("options ndots:2\nsearch a.test\noptions rotate\ndomain b.test\n")
    assert (config.options, config.searches) == (("ndots:2", "rotate"), ("b.test",))


def test_comments_and_nameservers_that_are_no_addresses_are_ignored():
    text = "; nameserver 192.0.2.9\nnameserver 192.0.2.1# eth0\r\nnameserver dns.test\nnameserver\nsearch a.test # vpn"
    assert parse_resolv_conf(text) == ResolverConfig(("192.0.2.1",), ("a.test",))


def test_the_file_is_followed_and_its_absence_is_logged_once(tmp_path, caplog):
    path = tmp_path / "resolv.conf"
    file = ResolvConf(str(path))
    for address in ("192.0.2.1", "192.0.2.2"):
        path.write_text(f"nameserver {address}\n")
        assert file.read().nameservers == (address,)
    path.unlink()
    assert file.read().nameservers == file.read().nameservers == ("192.0.2.2",)
    assert caplog.text.count("--resolv-conf") == 1
