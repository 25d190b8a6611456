import os

from steersman_node.volumes.files.ownership import give_to_group


def test_fs_group_changes_a_volumes_files_and_follows_no_links(tmp_path):
    volume, outside = tmp_path / "volume", tmp_path / "outside"
    for directory in (volume, outside):
        directory.mkdir(mode=0o700)
        (directory / "file").touch(mode=0o600)
    (volume / "to-file").symlink_to(outside / "file")
    (volume / "to-directory").symlink_to(outside)

    def modes(directory):
        return [path.stat().st_mode & 0o7777 for path in (directory, directory / "file")]

    give_to_group(volume, os.getgid(), always=False)
    assert (modes(volume), modes(outside)) == ([0o2770, 0o660], [0o700, 0o600])
    (volume / "file").chmod(0o600)
    give_to_group(volume, os.getgid(), always=False)
    assert modes(volume) == [0o2770, 0o600], "OnRootMismatch leaves a volume alone whose root matches"
