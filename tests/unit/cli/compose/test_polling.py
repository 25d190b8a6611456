"""Tasks that wait for different objects share their requests."""

import asyncio

import pytest

from steersman.errors import ApiError
from steersman_cli.compose.releases._polling import Poller


async def turns_of_the_loop(count):
    for _ in range(count):
        await asyncio.sleep(0)


class Client:
    """Serves the names in `existing`, as they were when a request arrived."""

    def __init__(self, *existing: str) -> None:
        self.existing = set(existing)
        self.requests = 0
        self.failures = 0

    async def list(self, _kind, _namespace, fields):
        self.requests += 1
        names = [name for name in self.existing if fields in ("", f"metadata.name={name}")]
        await turns_of_the_loop(100)
        if self.failures:
            self.failures -= 1
            raise ApiError("InternalError", "broken")
        return [{"metadata": {"name": name}} for name in names]

    async def pause(self, _seconds):
        await turns_of_the_loop(1000)
        self.existing -= set(sorted(self.existing)[:10])
        return True


async def test_requests_do_not_grow_with_the_waiting_tasks():
    client = Client(*map(str, range(50)))
    poller = Poller(client, "p", "p")

    async def await_deletion(name):
        while await poller.exists("pods", name):
            await poller.pause()
        assert name not in client.existing

    await asyncio.gather(*map(await_deletion, list(client.existing)))
    assert client.requests <= 2 * 6  # in each poll, the first task asks alone


async def test_answer_is_newer_than_its_question():
    client = Client("a")
    poller = Poller(client, "p", "p")
    first = asyncio.create_task(poller.exists("pods", "a"))
    await asyncio.sleep(0)
    client.existing.clear()
    assert not await poller.exists("pods", "a")
    assert await first


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_others_get_their_answers_if_the_asking_task_ends(is_cancelled):
    client = Client("a", "b")
    client.failures = 0 if is_cancelled else 1
    poller = Poller(client, "p", "p")
    first, *others = [asyncio.create_task(poller.exists("pods", name)) for name in "abc"]
    await asyncio.sleep(0)
    if is_cancelled:
        first.cancel()
    with pytest.raises(asyncio.CancelledError if is_cancelled else ApiError):
        await first
    assert await asyncio.gather(*others) == [True, False]
