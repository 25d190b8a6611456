"""A receiver that stops working is noticed by `status` and `doctor`, by the other receivers, and by the heartbeat."""

import json
from urllib.request import ProxyHandler, build_opener

import pytest

from steersman_cli.doctor import receivers
from steersman_monitoring.alertmanager.configuration import RECEIVER_ALERT, Notifications
from tests.integration.monitoring.notified import CURRENT, INSTALLED, inbox
from tests.integration.monitoring.pod import running
from tests.support.patience import until

pytestmark = [pytest.mark.release, pytest.mark.needs("chat")]


def failing(pod):
    return sorted(receiver for receiver, count in receivers.failures(pod.ports["prometheus"]) if count > 0)


def has_watchdog(pod):
    with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{pod.ports['alertmanager']}/api/v2/alerts") as answer:
        return any(alert["labels"]["alertname"] == "Watchdog" for alert in json.load(answer))


def reports(posts):
    """Return the status and the summary of each alert about a receiver."""
    alerts = (alert for post in posts for alert in post["alerts"] if alert["labels"]["alertname"] == RECEIVER_ALERT)
    return [(alert["status"], alert["annotations"]["summary"]) for alert in alerts]


async def heartbeat_continues(got):
    beats = len(got.posts["/beat"])
    await until(lambda: len(got.posts["/beat"]) > beats + 1)


def two_kinds(got):
    return {"urls": (f"slack+{got.url}/first", f"{got.url}/second")}


def two_webhooks(got):
    return {"urls": (f"{got.url}/first", f"{got.url}/second")}


def own_routes(got):
    receivers = [
        {"name": "team (a+b)", "slack_configs": [{"api_url": f"{got.url}/first"}]},
        {"name": "db", "webhook_configs": [{"url": f"{got.url}/second"}]},
        {"name": "unused", "discord_configs": [{"webhook_url": f"{got.url}/unused"}]},
    ]
    route = {
        "receiver": "team (a+b)",
        "group_wait": "1s",
        "group_interval": "1s",
        "routes": [{"matchers": ["site=b"], "receiver": "db"}],
    }
    return {"own_config": json.dumps({"route": route, "receivers": receivers})}


@pytest.mark.parametrize(
    ("settings", "program", "first"),
    [
        (two_kinds, INSTALLED, "Slack at HOST"),
        (two_webhooks, CURRENT, "webhook at HOST #1"),
        (own_routes, CURRENT, "team (a+b) (Slack at HOST)"),
    ],
)
async def test_receivers_fail_one_after_the_other_and_return(tmp_path, settings, program, first):
    async with inbox() as got:
        first = first.replace("HOST", got.url.removeprefix("http://"))
        summary = f"Messages are not delivered to {first}"
        async with running(tmp_path, Notifications(heartbeat_url=f"{got.url}/beat", **settings(got)), program) as pod:
            await heartbeat_continues(got)
            got.refused = ("/first",)
            pod.failing.add("a")
            await until(lambda: reports(got.posts["/second"]))
            assert (reports(got.posts["/second"]), failing(pod)) == ([("firing", summary)], [first])
            pod.failing.clear()
            await heartbeat_continues(got)

            got.refused = ("/first", "/second")
            pod.failing.add("b")
            await until(lambda: len(failing(pod)) == 2 and not has_watchdog(pod))

            got.refused = ()
            await until(lambda: not failing(pod) and has_watchdog(pod))
            await heartbeat_continues(got)
            await until(lambda: ("resolved", summary) in reports(got.posts["/second"]))
            assert got.posts["/unused"] == []


async def test_the_heartbeats_own_deliveries_do_not_hide_that_no_receiver_works(tmp_path):
    async with inbox() as got, running(tmp_path, Notifications((f"slack+{got.url}/refuse",), f"{got.url}/beat")) as pod:
        await heartbeat_continues(got)
        pod.failing.add("a")
        await until(lambda: not has_watchdog(pod))
