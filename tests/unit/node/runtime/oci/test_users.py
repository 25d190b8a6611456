import pytest

from steersman_common.kubelet.security import with_image_user
from steersman_node.runtime.interface import RuntimeFailure, Security
from steersman_node.runtime.oci.users import User, look_up

PASSWD = "root:x:0:0:root:/root:/bin/sh\n# comment\nwww:x:33:34:www:/var/www:/bin/false\nbroken:line\n"
PASSWD += "77:x:0:0::/:/bin/sh\nhuge:x:4294967295:0::/:/bin/sh\n"
GROUP = "root:x:0:\nwheel:x:10:root,www\ngit:x:900:www\nwww:x:34:\n"


@pytest.mark.parametrize(
    ("image_user", "security", "user"),
    [
        ("", Security(), User(0, 0, (0, 10), "/root")),
        ("www", Security(), User(33, 34, (10, 34, 900), "/var/www")),
        ("33", Security(), User(33, 34, (10, 34, 900), "/var/www")),
        ("www:git", Security(), User(33, 900, (10, 900), "/var/www")),
        ("5000", Security(), User(5000, 0, (0,), "/")),
        ("5000:6000", Security(), User(5000, 6000, (6000,), "/")),
        ("www:git", Security(user="1000"), User(1000, 0, (0,), "/")),
        ("www", Security(group="7", supplemental_groups=(8,)), User(33, 7, (7, 8, 10, 900), "/var/www")),
    ],
)
def test_users_are_found_in_the_images_own_files(image_user, security, user):
    assert look_up(with_image_user(security, image_user), PASSWD, GROUP) == user


@pytest.mark.parametrize(
    ("image_user", "security", "why"),
    [
        ("ghost", Security(), "unable to find user 'ghost'"),
        ("www:ghosts", Security(), "unable to find group 'ghosts'"),
        ("huge", Security(), "4294967295, which is out of range"),
    ],
)
def test_what_cannot_be_is_refused_with_the_reason(image_user, security, why):
    with pytest.raises(RuntimeFailure, match=why):
        look_up(with_image_user(security, image_user), PASSWD, GROUP)


def test_a_number_is_never_looked_up_as_a_name():
    assert look_up(Security(user="77"), PASSWD, GROUP).uid == 77


def test_an_image_without_such_files_runs_as_root():
    assert look_up(Security(), "", "") == User(0, 0, (0,), "/")
