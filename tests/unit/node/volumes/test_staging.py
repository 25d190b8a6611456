import pytest

from steersman_node.volumes.copying import freezing
from steersman_node.volumes.records import staging


@pytest.mark.parametrize("text", ["", "\0\0\0\0", "{parent}"])
def test_a_note_that_a_power_cut_damaged_deletes_nothing_and_stops_nothing(tmp_path, text):
    parent = tmp_path / "volumes"
    for name in ("pvc-1", ".pvc-2.backup"):
        (parent / name).mkdir(parents=True)
    (tmp_path / ".staging-.pvc-1.backup").write_text(text.format(parent=parent))
    (tmp_path / ".staging-.pvc-2.backup").write_text(str(parent / ".pvc-2.backup"))
    (tmp_path / ".frozen-volumes-pvc-1").write_text("\0\0\0\0")

    freezing.thaw(tmp_path)
    staging.sweep(tmp_path)

    assert sorted(tmp_path.rglob("*")) == [parent, parent / "pvc-1"]
