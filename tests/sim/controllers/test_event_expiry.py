"""Events expire although the leader caches only the warnings."""

from typing import Any

from steersman_control.controllers.cleanup import eventexpiry


async def test_all_pages_expire_except_an_event_that_recurs_after_the_list(world: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(eventexpiry, "PAGE", 3)
    for number in range(10):
        about = {"involvedObject": {"namespace": "default"}, "type": "Normal" if number else "Warning"}
        await world.client.create({"apiVersion": "v1", "kind": "Event", "metadata": {"name": f"e{number}"}, **about})
    await world.advance(3_500, step=500)
    assert len(await world.client.list("v1/Event")) == 10
    assert len(world.controllers.caches["Event"]) == 1
    observe, lists = eventexpiry.EventExpiryController.observe, []

    async def observe_and_recur(*arguments: Any) -> Any:
        lists.append(await observe(*arguments))
        if lists[-1].expired:
            now = world.clock.now().strftime("%Y-%m-%dT%H:%M:%SZ")
            await world.client.patch("v1/Event", "e4", {"lastTimestamp": now}, "default")
        return lists[-1]

    monkeypatch.setattr(eventexpiry.EventExpiryController, "observe", observe_and_recur)
    await world.advance(300, step=50)
    assert [event.name for event in (await world.client.list(eventexpiry.EventAge)).items] == ["e4"]
    assert len(lists) <= 3
