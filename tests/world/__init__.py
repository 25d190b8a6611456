"""A stand-in for the user's machine and the internet, cut off from this machine's network. See docs/internals/testing.md.

with World.create(tmp_path / "world") as world:
    page = world.run("curl", "-sS", f"https://{names.WEB}/").stdout
"""

from tests.world import names
from tests.world.images import BUSYBOX_MARK, NGINX_PAGE
from tests.world.world import World

__all__ = ["BUSYBOX_MARK", "NGINX_PAGE", "World", "names"]
