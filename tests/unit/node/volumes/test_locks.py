import weakref

from steersman_node.volumes.csi.records import Records


def test_a_volumes_lock_exists_only_while_it_is_in_use(tmp_path):
    records = Records(tmp_path, "boot")
    with records.turn("driver", "a"):
        lock = weakref.ref(records.turn("driver", "a"))
        assert lock() is records.turn("driver", "a")
        assert lock() is not records.turn("driver", "b")
    assert lock() is None
