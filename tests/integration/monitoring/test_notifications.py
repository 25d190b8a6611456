"""What webhooks, Slack and mail servers get from the real Alertmanager, and what `steer monitoring test` reports."""

import base64

import pytest
from aiohttp import ClientSession

from steersman_monitoring.alertmanager import testalert
from steersman_monitoring.alertmanager.configuration import SUMMARIZED, SUMMARY, Notifications
from tests.integration.monitoring.notified import alertmanager, inbox
from tests.support.patience import until

COMMAND = "steer why node/node-1"
ENDED = {"startsAt": "2000-01-01T00:00:00Z", "endsAt": "2000-01-01T00:01:00Z"}


@pytest.fixture(autouse=True)
def _short_retries(monkeypatch):
    monkeypatch.setattr(testalert, "RETRY_S", 0)
    monkeypatch.setattr(testalert, "POLL_S", 0.05)


def alert(name="KubeNodeNotReady", node="node-1", severity="critical", summary=""):
    labels = {"alertname": name, "severity": severity, "object": f"node/{node}", "command": f"steer why node/{node}"}
    return {
        "labels": labels,
        "annotations": {"summary": summary or f"Node {node} is not Ready", "description": "Look."},
    }


def seen(posts):
    return [(post["status"], *(alert["labels"]["object"] for alert in post["alerts"])) for post in posts]


async def test_each_kind_of_receiver_learns_the_fault_its_command_and_its_end(tmp_path):
    async with inbox() as got:
        urls = (f"{got.url}/hook", f"slack+{got.url}/slack", got.mail_url("ann:p%40ss@"))
        async with alertmanager(tmp_path, Notifications(urls)) as server:
            await server.post(alert())
            await until(lambda: got.posts["/hook"] and got.posts["/slack"] and got.mails)
            await server.post(alert() | ENDED)
            await until(lambda: len(got.posts["/hook"]) == len(got.posts["/slack"]) == len(got.mails) == 2)
    assert seen(got.posts["/hook"]) == [("firing", "node/node-1"), ("resolved", "node/node-1")]
    assert got.posts["/hook"][0]["commonLabels"]["command"] == COMMAND
    firing, resolved = (post["attachments"][0] for post in got.posts["/slack"])
    assert (firing["title"], resolved["title"]) == ("Node node-1 is not Ready", "Resolved: Node node-1 is not Ready")
    assert COMMAND in firing["text"]
    assert [mail["Subject"] for mail in got.mails] == [
        f"[Steersman] {firing['title']}",
        f"[Steersman] {resolved['title']}",
    ]
    assert COMMAND in got.mails[0].get_body().get_content()
    assert "RCPT TO:<ops+night@example.com>" in got.commands
    assert "AUTH PLAIN " + base64.b64encode(b"\0ann\0p@ss").decode() in got.commands


async def test_a_label_cannot_mention_a_slack_channel(tmp_path):
    async with inbox() as got, alertmanager(tmp_path, Notifications((f"slack+{got.url}/slack",))) as server:
        await server.post(alert(summary="<!channel> & more"))
        await until(lambda: got.posts["/slack"])
    (message,) = got.posts["/slack"][0]["attachments"]
    assert message["title"] == "&lt;!channel&gt; &amp; more"
    assert "<" not in message["text"]


@pytest.mark.release
async def test_watchdog_goes_only_to_the_heartbeat_and_info_to_nobody(tmp_path):
    async with inbox() as got, alertmanager(tmp_path, Notifications((f"{got.url}/hook",), f"{got.url}/beat")) as server:
        await server.post(alert("Watchdog", "watchdog", "none"), alert(node="info", severity="info"))
        await until(lambda: server.log.read_text().count("flushing") >= 2)
        await server.post(alert())
        await until(lambda: got.posts["/hook"] and got.posts["/beat"])
    assert seen(got.posts["/hook"]) == [("firing", "node/node-1")]
    assert seen(got.posts["/beat"]) == [("firing", "node/watchdog")]


@pytest.mark.release
async def test_a_failing_application_has_one_message_although_its_alerts_fire_in_turn(tmp_path):
    """test_health.py shows that the rules raise the summary once. The last alert is a user's, with a name like ours."""
    labels = {"severity": "warning", "namespace": "shop", "rank": "5", "object": "deployment/web"}
    async with inbox() as got, alertmanager(tmp_path, Notifications((f"{got.url}/hook",))) as server:
        await server.post({"labels": {**labels, "alertname": SUMMARY}})
        await until(lambda: got.posts["/hook"])
        await server.post(*({"labels": {**labels, "alertname": name}} for name in SUMMARIZED))
        await until(lambda: server.log.read_text().count("flushing") > len(SUMMARIZED))
        await server.post(alert("KubePodNotReady"))
        await until(lambda: len(got.posts["/hook"]) >= 2)
    assert seen(got.posts["/hook"]) == [("firing", "deployment/web"), ("firing", "node/node-1")]


@pytest.mark.release
async def test_a_full_disk_has_one_message_with_the_alerts_of_its_node_and_its_member(tmp_path):
    def pressure(condition):
        warning = alert("KubeNodePressure", severity="warning", summary=condition)
        warning["labels"]["condition"] = condition
        return warning

    names = ("SteersmanNodeDiskFillingUp", "SteersmanMemberDiskFillingUp", "SteersmanTrashAtRisk")
    of_disk = [pressure("DiskPressure"), *(alert(name, severity="warning", summary=name) for name in names)]
    async with (
        inbox() as got,
        alertmanager(tmp_path, Notifications((f"{got.url}/hook", f"slack+{got.url}/slack"))) as server,
    ):
        await server.post(*of_disk, pressure("MemoryPressure"), alert("SteersmanDiskFailing"))
        await until(lambda: sum(len(post["alerts"]) for post in got.posts["/hook"]) == 6)
        await until(lambda: len(got.posts["/slack"]) == len(got.posts["/hook"]))
    assert sorted(len(post["alerts"]) for post in got.posts["/hook"]) == [1, 1, 4]
    titles = {post["attachments"][0]["title"] for post in got.posts["/slack"]}
    assert titles & {f"{warning['annotations']['summary']} (4 alerts)" for warning in of_disk}


@pytest.mark.release
@pytest.mark.xfail(strict=True, reason="Alertmanager does not record the end of a silenced alert")
async def test_an_outage_is_sent_although_the_last_one_ended_during_a_silence(tmp_path):
    silence = {
        "matchers": [{"name": "object", "value": "node/node-1", "isRegex": False}],
        "startsAt": ENDED["startsAt"],
        "endsAt": "2200-01-01T00:00:00Z",
        "createdBy": "ann",
        "comment": "known",
    }
    async with inbox() as got, alertmanager(tmp_path, Notifications((f"{got.url}/hook",))) as server:

        async def post_and_flush(state):
            await server.post(alert() | state)
            flushes = server.log.read_text().count("flushing")
            await until(lambda: server.log.read_text().count("flushing") > flushes)

        await server.post(alert())
        await until(lambda: got.posts["/hook"])
        async with ClientSession(f"http://127.0.0.1:{server.port}", raise_for_status=True) as session:
            created = await (await session.post("/api/v2/silences", json=silence)).json()
            await post_and_flush(ENDED)
            await session.delete(f"/api/v2/silence/{created['silenceID']}")
        await post_and_flush({})
        await post_and_flush({})
    assert len(got.posts["/hook"]) >= 2


async def test_a_broken_receiver_fails_the_test_with_its_answer_and_stops_no_other(tmp_path):
    async with inbox() as got:
        urls = (
            f"{got.url}/hook",
            f"{got.url}/refuse/T0KEN-12345",
            f"slack+{got.url}/refuse/T0KEN-67890",
            got.mail_url(),
        )
        async with alertmanager(tmp_path, Notifications(urls, f"{got.url}/beat")) as server:
            hook, refused, slack, mail, heartbeat = await server.test()
            await server.post(alert())
            await until(lambda: len(got.posts["/hook"]) == len(got.mails) == 2)
    assert (hook, mail, heartbeat) == ("", "", "")
    assert "404" in refused
    assert "no_service" in slack
    assert "T0KEN" not in refused + slack


async def test_a_second_test_is_sent_too_and_does_not_count_the_first_ones_success(tmp_path):
    async with inbox() as got, alertmanager(tmp_path, Notifications((got.mail_url(),))) as server:
        assert [await server.test(), await server.test(), len(got.mails)] == [[""], [""], 2]
        got.greeting = b"554 go away\r\n"
        (error,) = await server.test()
    assert "go away" in error


@pytest.mark.release
@pytest.mark.parametrize(
    ("greeting", "change", "explanation"),
    [
        (b"", ("", ""), "EOF"),
        (b"* OK IMAP4rev1 ready\r\n", ("", ""), "IMAP4rev1"),
        (b"220 ready\r\n", ("&starttls=false", ""), "starttls=false"),
    ],
)
async def test_a_mail_server_that_cannot_be_used_fails_the_test(tmp_path, greeting, change, explanation):
    async with inbox() as got, alertmanager(tmp_path, Notifications((got.mail_url().replace(*change),))) as server:
        got.greeting = greeting
        (error,) = await server.test()
    assert explanation in error


async def test_each_receiver_of_an_own_configuration_is_tested_and_none_gets_watchdog(tmp_path):
    async with inbox() as got:
        config = f"""
            global: {{slack_api_url: "{got.url}/refuse/T0KEN-12345"}}
            route: {{receiver: team, group_wait: 0s, routes: [{{matchers: [team=db], receiver: db}}]}}
            receivers:
              - {{name: "null"}}
              - {{name: team, webhook_configs: [{{url: "{got.url}/hook"}}]}}
              - {{name: db, slack_configs: [{{channel: "#db"}}]}}
        """
        async with alertmanager(tmp_path, Notifications(own_config=config)) as server:
            await server.post(alert("Watchdog", "watchdog", "none"), alert(SUMMARY, "summary"))
            team, database = await server.test()
            await server.post(alert())
            await until(lambda: len(got.posts["/hook"]) >= 2)
    assert (team, "no_service" in database, "T0KEN" in database) == ("", True, False)
    assert seen(got.posts["/hook"]) == [("firing", "cluster"), ("firing", "node/node-1")]


@pytest.mark.release
async def test_a_mail_server_that_hangs_does_not_hold_back_other_receivers(tmp_path):
    async with inbox() as got, alertmanager(tmp_path, Notifications((got.mail_url(), f"{got.url}/hook"))) as server:
        got.greeting = b"220"  # the line never ends
        await server.post(alert())
        await until(lambda: got.posts["/hook"])
        await server.post(alert() | ENDED)
        await until(lambda: len(got.posts["/hook"]) == 2)
        got.hang_up()
    assert seen(got.posts["/hook"]) == [("firing", "node/node-1"), ("resolved", "node/node-1")]


async def test_the_test_message_is_green_in_slack_and_advises_nothing(tmp_path):
    async with inbox() as got, alertmanager(tmp_path, Notifications((f"slack+{got.url}/slack",))) as server:
        await server.test()
        await server.post(alert())
        await until(lambda: len(got.posts["/slack"]) == 2)
    test, outage = (post["attachments"][0] for post in got.posts["/slack"])
    assert (test["color"], outage["color"]) == ("good", "danger")
    assert "steer why" not in test["text"]


async def test_a_mail_server_is_greeted_with_the_senders_domain(tmp_path):
    async with inbox() as got, alertmanager(tmp_path, Notifications((got.mail_url(),))) as server:
        await server.test()
    assert got.commands[0] == "EHLO example.com"


async def test_a_password_that_would_be_sent_without_tls_fails_the_test_with_the_remedy(tmp_path):
    """Alertmanager exempts only the names localhost, 127.0.0.1 and ::1."""
    async with inbox("127.0.0.2") as got:
        url = got.mail_url("ann:secret@", "127.0.0.2")
        async with alertmanager(tmp_path, Notifications((url,))) as server:
            (error,) = await server.test()
    assert "Remove &starttls=false" in error


@pytest.mark.release
@pytest.mark.parametrize("password", ["04711234", "18:00", "1_000", "1.10", "0x1F", "no", "2024-01-01", "=", "'null'"])
async def test_a_value_in_an_own_configuration_arrives_as_it_was_written(tmp_path, password):
    async with inbox() as got:
        config = f"""
            route: {{receiver: 007}}
            receivers:
              - name: 007
                email_configs:
                  - <<: {{from: a@example.com, to: b@example.com, require_tls: no}}
                    smarthost: 127.0.0.1:{got.mail_port}
                    auth_username: ann
                    auth_password: {password}
            time_intervals: [{{name: office, time_intervals: [{{times: [{{start_time: 08:30, end_time: 18:00}}]}}]}}]
        """
        async with alertmanager(tmp_path, Notifications(own_config=config)) as server:
            assert await server.test() == [""]
    login = b"\0ann\0" + password.strip("'").encode()
    assert "AUTH PLAIN " + base64.b64encode(login).decode() in got.commands
