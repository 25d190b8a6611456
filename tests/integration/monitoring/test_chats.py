"""What people read in Discord, Teams, Telegram and ntfy, from the installed Alertmanager and from a current one."""

import pytest

from steersman_monitoring.alertmanager import testalert
from steersman_monitoring.alertmanager.configuration import Notifications
from tests.integration.monitoring.chats import chat
from tests.integration.monitoring.notified import CURRENT, INSTALLED, alertmanager
from tests.support.patience import until

pytestmark = [pytest.mark.release, pytest.mark.needs("chat")]

SENDERS = [
    *(pytest.param(service, INSTALLED, id=f"{service}-installed") for service in ("discord", "telegram", "ntfy")),
    *(pytest.param(service, CURRENT, id=f"{service}-current") for service in ("discord", "teams", "telegram", "ntfy")),
]
ENDED = {"startsAt": "2000-01-01T00:00:00Z", "endsAt": "2000-01-01T00:01:00Z"}
MARKUP = 'a_b *c* [d](http://e.test) < 10% & \\ "f" {{ g }} %s'


@pytest.fixture(autouse=True)
def _short_retries(monkeypatch):
    monkeypatch.setattr(testalert, "RETRY_S", 0)
    monkeypatch.setattr(testalert, "POLL_S", 0.05)


def alert(name, summary, description, number=0):
    labels = {"alertname": name, "severity": "critical", "number": str(number), "command": "steer why node/node_1"}
    return {"labels": labels, "annotations": {"summary": summary, "description": description}}


@pytest.mark.parametrize(("service", "program"), SENDERS)
async def test_the_test_an_outage_and_its_end_are_readable_and_text_stays_text(tmp_path, service, program):
    outage = alert("KubeNodeNotReady", "Node node_1 is not Ready", MARKUP)
    async with chat(service, tmp_path) as room, alertmanager(tmp_path, Notifications((room.url,)), program) as server:
        assert await server.test() == [""]
        await server.post(outage)
        await until(lambda: len(room.read()) == 2)
        await server.post(outage | ENDED)
        await until(lambda: len(room.read()) == 3)
        test, firing, resolved = room.read()
    assert "Test message from here" in test
    assert [line for line in firing.splitlines() if line][-3:] == [
        "Node node_1 is not Ready (KubeNodeNotReady, critical)",
        MARKUP,
        "To find the cause, run: steer why node/node_1",
    ]
    assert resolved.startswith("Resolved: Node node_1 is not Ready")


@pytest.mark.parametrize(("service", "program"), SENDERS)
async def test_a_message_arrives_whatever_the_number_and_the_size_of_its_alerts(tmp_path, service, program):
    groups = {
        "Many": [alert("Many", f"Pod {number} fails", "Look. " * 60, number) for number in range(300)],
        "Bare": [{"labels": {"alertname": "Bare"}}],
    }
    for name, character in {"Emoji": "🔥", "Tags": "<", "Stars": "*", "Quotes": '"', "Lines": "x\n"}.items():
        groups[name] = [alert(name, name + character * 5000, character * 10_000, number) for number in range(20)]
    async with chat(service, tmp_path) as room, alertmanager(tmp_path, Notifications((room.url,)), program) as server:
        await server.post(*(entry for group in groups.values() for entry in group))
        await until(lambda: all(any(name in text for text in room.read()) for name in groups))
        await until(lambda: any("Not all of the 300 alerts" in text and "steer why" in text for text in room.read()))


@pytest.mark.parametrize("program", [INSTALLED, CURRENT])
async def test_a_wrong_chat_in_telegram_fails_the_test_with_the_answer(tmp_path, program):
    async with chat("telegram", tmp_path) as room:
        urls = (f"{room.url}1", "telegram+http://127.0.0.1:1/bot1:T0KEN-12345?chat_id=1")
        async with alertmanager(tmp_path, Notifications(urls), program) as server:
            wrong_chat, unreachable = await server.test()
    assert "chat not found" in wrong_chat
    assert "refused" in unreachable
    assert "T0KEN" not in unreachable
