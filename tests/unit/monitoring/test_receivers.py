"""The options for notifications: what they mean, what is refused, and that no error shows a credential."""

import pytest

from steersman_monitoring.alertmanager import configuration, receivers, secrecy, versions
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.alertmanager.integration import NotificationError
from steersman_monitoring.options import choose_notifications

INSTALLED = Notifications(("https://old.test/hook",), "https://beat.test/1")
OWN = "{route: {receiver: a}, receivers: [{name: a, pagerduty_configs: [{routing_key: hunter2}]}]}"


@pytest.mark.parametrize(
    ("url", "description"),
    [
        ("https://ann:hunter2@hooks.test:8443/hunter2?key=hunter2", "webhook at hooks.test:8443"),
        ("https://hooks.slack.com/services/T/B/hunter2", "Slack at hooks.slack.com"),
        ("https://hooks.slack.com.example.test/hunter2", "webhook at hooks.slack.com.example.test"),
        ("https://discord.com/api/webhooks/1/hunter2?thread_id=2", "Discord at discord.com"),
        ("https://PTB.discordapp.com/api/v10/webhooks/1/hunter2", "Discord at PTB.discordapp.com"),
        ("https://discord.com/api/webhooks/1/hunter2/slack", "Slack at discord.com"),
        (
            "https://prod-1.westus.logic.azure.com:443/workflows/1?sig=hunter2",
            "Teams at prod-1.westus.logic.azure.com:443",
        ),
        ("https://a.environment.api.powerplatform.com/x?sig=hunter2", "Teams at a.environment.api.powerplatform.com"),
        ("webhook+https://a.logic.azure.com/hunter2", "webhook at a.logic.azure.com"),
        ("https://api.telegram.org/bot1:hunter2/sendMessage?chat_id=-5", "Telegram at api.telegram.org"),
        ("https://api.telegram.org/hunter2/bot1", "Telegram at api.telegram.org"),
        ("https://:hunter2@ntfy.example.test/hunter2", "ntfy at ntfy.example.test"),
        ("https://ntfy-bridge.test/hunter2", "webhook at ntfy-bridge.test"),
        ("slack+http://[::1]:8065/hooks/hunter2", "Slack at [::1]:8065"),
        ("smtp://a@b.test:hunter2@mail.test?from=a@b.test&to=c+d@e.test&to=f@e.test", "mail to c+d@e.test, f@e.test"),
    ],
)
def test_a_url_selects_the_kind_of_receiver(url, description):
    assert receivers.parse(url).describe() == description


@pytest.mark.parametrize(("port", "starttls"), [("", True), (":25", True), (":465", False)])
def test_mail_needs_starttls_except_on_the_port_that_has_tls_already(port, starttls):
    assert receivers.parse(f"smtp://mail.test{port}?from=a@b.test&to=c@d.test").config["require_tls"] == starttls


@pytest.mark.parametrize(
    "url",
    [
        "",
        "hooks.test/hunter2",
        "irc+https://hooks.test/hunter2",
        "https://discord.com/channels/1/hunter2",
        "https://a.webhook.office.com/webhookb2/hunter2",
        "https://api.telegram.org/bot1:hunter2/sendMessage",
        "https://api.telegram.org/bot1:hunter2/sendMessage?chat_id=@hunter2",
        "https://api.telegram.org/bot1:hunter2/getUpdates?chat_id=1",
        "https://ann:hunter2@ntfy.sh/",
        "ftp://hooks.test/hunter2",
        "https://hooks.test/{{hunter2}}",
        "smtp://ann:hunter2/x@mail.test?from=a@b.test&to=c@d.test",
        "smtp://ann:hunter2%@mail.test?from=a@b.test&to=c@d.test",
        "smtp://ann:hunter2@mail.test?from=a@b.test",
        "smtp://ann@mail.test?from=a@b.test&to=c@d.test",
        "smtp://mail.test?from=a@b.test&to=c@d.test&password=hunter2",
        "smtp://mail.test?from=a@b.test&to=c@d.test%0ABcc:e@f.test",
    ],
)
def test_a_bad_url_is_refused_without_its_credential(url):
    with pytest.raises(NotificationError) as raised:
        choose_notifications(INSTALLED, [url], None, None)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    ("config", "problem"),
    [
        ("", "empty"),
        ("route:\n  password: 'hunter2\n", "not valid YAML in line"),
        ("global: {receivers: [{name: a}]}\nroute: {receiver: a}", "list of named receivers"),
        (OWN.replace("receiver: a", "group_wait: 1s"), "route.receiver"),
        ("{route: {receiver: a}, receivers: [{name: a}]}", "no receiver"),
    ],
)
def test_a_configuration_that_would_send_nothing_is_refused(config, problem):
    with pytest.raises(NotificationError, match=problem) as raised:
        choose_notifications(INSTALLED, [], config, None)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    ("options", "chosen"),
    [
        (([], None, None), INSTALLED),
        ((["https://new.test"], None, None), Notifications(("https://new.test",), INSTALLED.heartbeat_url)),
        ((["none"], None, None), Notifications((), INSTALLED.heartbeat_url)),
        (([], None, "none"), Notifications(INSTALLED.urls)),
        (([], OWN, None), Notifications((), INSTALLED.heartbeat_url, OWN)),
    ],
)
def test_an_option_replaces_only_its_own_setting(options, chosen):
    assert choose_notifications(INSTALLED, *options) == chosen


@pytest.mark.parametrize("options", [(["none", "https://a.test"], None, None), (["https://a.test"], OWN, None)])
def test_options_that_contradict_each_other_are_refused(options):
    with pytest.raises(NotificationError):
        choose_notifications(INSTALLED, *options)


def test_an_answer_that_quotes_a_key_of_an_own_configuration_is_redacted():
    answer = 'Post "https://ann:pw@events.test/v2?k=1": 400: invalid key hunter2'
    assert (
        secrecy.redact(answer, Notifications(own_config=OWN)) == 'Post "https://events.test": 400: invalid key <hidden>'
    )


def test_receivers_on_one_host_are_numbered_in_the_given_order():
    urls = ("https://a.test/hunter2", "https://b.test/hunter2", "https://a.test/hunter3")
    titles = [entry.title for entry in configuration.destinations(Notifications(urls, "https://a.test/beat"))]
    assert titles == [
        "webhook at a.test #1",
        "webhook at b.test",
        "webhook at a.test #2",
        "heartbeat (webhook at a.test)",
    ]


def test_a_users_own_template_for_ntfy_gets_the_json_of_few_alerts():
    url = "https://ntfy.sh/topic?template=alertmanager"
    assert receivers.parse(url).config == {"url": url, "send_resolved": True, "max_alerts": 3}


@pytest.mark.parametrize(
    "url", ["teams+https://a.test/x", "https://api.telegram.org/bot1:a?chat_id=1&message_thread_id=2"]
)
def test_a_receiver_is_refused_only_if_alertmanager_is_known_to_be_too_old(url):
    for text in ("v0.28.0", "latest", "1", "alertmanager, version 0.33.1 (branch: debian/sid)"):
        versions.require(Notifications((url,)), versions.parse(text), "")
    for text in ("v0.27.0", "0.25", "alertmanager, version 0.25.0 (branch: debian/sid)"):
        with pytest.raises(NotificationError, match=r"needs Alertmanager 0\.28"):
            versions.require(Notifications((url,)), versions.parse(text), "")


@pytest.mark.parametrize("text", ["18:00", "04711234", "1e3", "0o17", "y", "null", "true", "2024-01-01"])
def test_a_password_from_a_url_is_quoted_if_it_looks_like_another_type(text):
    url = f"smtp://ann:{text}@mail.test?from=a@b.test&to=c@d.test"
    assert f"auth_password: '{text}'" in configuration.render(Notifications((url,)))
