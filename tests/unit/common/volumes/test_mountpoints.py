from steersman_common.volumes.mountpoints import unescaped


def test_a_mount_point_can_have_escapes_and_any_character():
    assert unescaped(r"/mnt/диск\0401/é\134040") == r"/mnt/диск 1/é\040"
