"""A stand-in for the user's machine and the internet, cut off from this machine's network. It needs root.

A world is two network namespaces: the *workstation* stands for the user's machine, and the *internet* has web servers,
DNS, an HTTP proxy and image registries. A lab that starts on the workstation uses the world as its internet.
`tests/world/names.py` lists the servers.

    with World.create(tmp_path / "world") as world:
        world.run("curl", f"https://{names.WEB}/")  # or subprocess.Popen(world.command([...]))
        world.images.add("ghcr.io/acme/app:1", image)  # an image made by lab.images.build
        world.run("buildah", "pull", "ghcr.io/acme/app:1")
        assert world.requests("cdn")

For manual trials:

    python -m tests.world up  # add --name NAME for a second world
    python -m tests.world exec -- curl https://www.example.com/
    python -m tests.world down

Closing a world does not stop the programs that were started in it. Take labs down first.
"""

from tests.world import names
from tests.world.images import BUSYBOX_MARK, NGINX_PAGE
from tests.world.world import World

__all__ = ["BUSYBOX_MARK", "NGINX_PAGE", "World", "names"]
