"""Generated sequences of outages and restarts of monitoring miss no message.

In each round, monitoring is stopped, loses power, or Prometheus alone crashes. Sites recover and fail meanwhile, and again
once it runs. An outage that lasts while monitoring runs must get a message that was sent after it began. One that also
ends while monitoring runs must get a closing message.
"""

import random

import pytest
from aiohttp import ClientSession

from steersman_monitoring.alertmanager.configuration import Notifications
from tests.integration.monitoring.notified import CURRENT, INSTALLED, inbox
from tests.integration.monitoring.pod import SITES, running
from tests.support import depth
from tests.support.patience import until

pytestmark = [pytest.mark.release, pytest.mark.needs("chat")]

SEEDS = [1 + seed for seed in depth.seeds(2)]
FAULTS = ("stop", "power cut", "crash")


class Sites:
    """Changes the sites, and keeps the messages that are due, each with the number of posts before its cause."""

    def __init__(self, failing, posts):
        self.failing, self.posts = failing, posts
        self.due = {}

    def toggle(self, site, *, is_monitored):
        self.failing ^= {site}
        if site in self.failing:
            self.due[site] = ("firing", len(self.posts))
        elif is_monitored:
            self.due[site] = ("resolved", len(self.posts))
        else:
            self.due.pop(site, None)

    def missing(self):
        return [(site, status) for site, (status, start) in self.due.items() if not self._has(site, status, start)]

    def _has(self, site, status, start):
        alerts = (alert for post in self.posts[start:] for alert in post["alerts"])
        return any((alert["labels"].get("site"), alert["status"]) == (site, status) for alert in alerts)


@pytest.mark.no_retry
@pytest.mark.parametrize("seed", SEEDS)
async def test_every_outage_has_a_message(tmp_path, seed):
    choices = random.Random(seed)
    program = (CURRENT, INSTALLED)[seed % 2]
    async with inbox() as got, running(tmp_path, Notifications((f"{got.url}/hook",)), program) as pod:
        sites = Sites(pod.failing, got.posts["/hook"])
        for fault in choices.sample(FAULTS, len(FAULTS)):
            if not pod.failing:
                sites.toggle(choices.choice(SITES), is_monitored=True)
            await until(lambda: not sites.missing())
            print(f"{fault}, while {sorted(pod.failing)} fail")
            if fault == "stop":
                await pod.stop()
            else:
                await pod.crash(whole=fault == "power cut")
            earlier = set(pod.failing)
            for site in [choices.choice(sorted(earlier)), *choices.choices(SITES, k=choices.randrange(4))]:
                sites.toggle(site, is_monitored=False)
            await pod.start()
            await until(lambda: not sites.missing())
            for site in sorted(earlier ^ pod.failing):
                sites.toggle(site, is_monitored=True)
                await until(lambda: not sites.missing())


async def test_a_silence_outlives_a_restart(tmp_path):
    matchers = [{"name": "site", "value": "a", "isRegex": False}]
    times = {"startsAt": "2000-01-01T00:00:00Z", "endsAt": "2200-01-01T00:00:00Z"}
    async with inbox() as got, running(tmp_path, Notifications((f"{got.url}/hook",))) as pod:
        async with ClientSession(raise_for_status=True) as session:
            silence = {"matchers": matchers, **times, "createdBy": "ann", "comment": "known"}
            await session.post(f"http://127.0.0.1:{pod.ports['alertmanager']}/api/v2/silences", json=silence)
        await pod.stop()
        pod.failing |= {"a", "b"}
        await pod.start()
        await until(lambda: got.posts["/hook"])
    assert [alert["labels"]["site"] for alert in got.posts["/hook"][0]["alerts"]] == ["b"]
