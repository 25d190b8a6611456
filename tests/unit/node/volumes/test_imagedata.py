"""Which parts of a disk image are copied."""

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from steersman_node.volumes.copying import imagedata


@st.composite
def ordered_ranges(draw):
    edges = sorted(draw(st.sets(st.integers(0, 30))))
    return [range(start, stop) for start, stop in pairwise(edges) if draw(st.booleans())]


def members(ranges):
    return [number for part in ranges for number in part]


@given(ordered_ranges(), ordered_ranges())
def test_exactly_the_excluded_bytes_are_left_out(ranges, excluded):
    assert members(imagedata.without(ranges, excluded)) == sorted({*members(ranges)} - {*members(excluded)})


def test_a_copy_has_the_same_bytes_and_holes_for_zeros(tmp_path):
    content = b"a" * 70_001 + bytes(2 * imagedata.CHUNK_BYTES) + b"z" * 5
    (original := tmp_path / "original").write_bytes(content)
    (copy := tmp_path / "copy").touch()
    imagedata.copy(original, copy, lambda: None, formatted=False)
    assert copy.read_bytes() == content
    assert copy.stat().st_blocks * 512 < 1 << 20
