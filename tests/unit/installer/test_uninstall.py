"""An uninstall asks about all data on the host."""

from steersman_installer import uninstall
from steersman_installer.host import Host, Layout


def test_a_failover_copy_counts_as_a_volume(tmp_path):
    host = Host(Layout(data=tmp_path))
    host.layout.volumes.mkdir()
    for name in ("pvc-a.img", ".pvc-a.json", ".pvc-b.failover.img", ".pvc-b.failover.json"):
        (host.layout.volumes / name).touch()
    assert uninstall.volumes(host) == ["pvc-a", "pvc-b (failover copy)"]
