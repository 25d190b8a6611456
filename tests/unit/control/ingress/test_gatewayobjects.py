from steersman_control.ingress.gatewayobjects import Lookup
from tests.unit.control.sessions.plane import running_plane


async def test_only_the_objects_that_the_last_round_looked_up_stay_cached() -> None:
    async with running_plane() as plane:
        lookup = Lookup(plane.feeds)
        for name in ("used", "unused"):
            await plane.create("Secret", name)
        await plane.until(lambda: lookup("Secret", "default/unused") is not None)
        used = lookup("Secret", "default/used")
        for _ in range(2):
            lookup.begin_round()
            assert lookup("Secret", "default/used") is used
        assert lookup.looked_up == set(lookup._cache) == {("Secret", "default/used")}
