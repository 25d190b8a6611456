import pytest

from steersman_control.store.etcd.layout import Header, LayoutError, decode_record, decode_value, encode_value


def test_values_keep_their_header_and_foreign_ones_are_refused() -> None:
    header = Header(3, 1_700_000_000_000, 7, "user:ann")
    assert decode_value(encode_value(b'{"":1}', header)) == (header, b'{"":1}')
    for data in (b"", b'{"a":1}', b"\x02\x00\x00", b"\x01\x00\x05\xff"):
        with pytest.raises(LayoutError):
            decode_value(data)
    with pytest.raises(LayoutError):
        decode_record(b"\xff")
