"""Turns the URLs of `--notify` into Alertmanager's integrations, and describes integrations without their credentials."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import SplitResult, unquote, urlsplit

from steersman_common.network.ipfamilies import host_port

SLACK_HOSTS: Final = ("hooks.slack.com", "hooks.slack-gov.com")
SUBMISSION_PORT: Final = 587
IMPLICIT_TLS_PORT: Final = 465
MAIL_FORM: Final = "smtp://USER:PASSWORD@HOST:PORT?from=ADDRESS&to=ADDRESS"

# The message's templates. They are part of the configuration, so that it is a single file.
TITLE: Final = (
    '{{ if eq .Status "resolved" }}Resolved: {{ end }}'
    "{{ if .CommonAnnotations.summary }}{{ .CommonAnnotations.summary }}"
    "{{ else }}{{ .CommonLabels.alertname }} ({{ len .Alerts }} alerts){{ end }}"
)
TEXT: Final = """\
{{ range .Alerts.Firing }}{{ or .Annotations.summary .Labels.alertname }} ({{ .Labels.alertname }}, {{ .Labels.severity }})
{{ with .Annotations.description }}{{ . }}
{{ end }}{{ with .Labels.command }}To find the cause, run: `{{ . }}`
{{ end }}
{{ end }}{{ range .Alerts.Resolved }}Resolved: {{ or .Annotations.summary .Labels.alertname }} ({{ .Labels.alertname }})
{{ end }}"""
# Slack reads <...> as a link or a mention.
SLACK_ESCAPES: Final = ' | reReplaceAll "&" "&amp;" | reReplaceAll "<" "&lt;" | reReplaceAll ">" "&gt;"'


class NotificationError(ValueError):
    """A notification setting is invalid. The message contains no credential."""


@dataclass(frozen=True, slots=True)
class Integration:
    """One destination of a receiver. `kind` is Alertmanager's name for it, such as webhook, slack or email."""

    kind: str
    config: dict[str, Any]

    @property
    def key(self) -> str:
        """The field of a receiver that lists integrations of this kind."""
        return f"{self.kind}_configs"

    def describe(self) -> str:
        """Name the destination. A URL is reduced to its host, because its path is often the credential."""
        if self.kind == "email":
            return f"mail to {self.config.get('to', '')}"
        title = "Slack" if self.kind == "slack" else self.kind
        try:
            address = urlsplit(str(self.config.get("url") or self.config.get("api_url") or ""))
        except ValueError:
            return title
        host = address.netloc.rpartition("@")[2]
        return f"{title} at {host}" if host else title


def parse(url: str) -> Integration:
    """Return the integration for a URL of `--notify`. Raises NotificationError."""
    address = _split(url)
    if address.scheme == "smtp":
        return _mail(address)
    if address.scheme in ("slack+http", "slack+https"):
        return _slack(url[len("slack+") :])
    if address.scheme not in ("http", "https"):
        raise NotificationError(f"a receiver's URL starts with https://, http://, slack+https:// or is {MAIL_FORM}")
    if address.hostname in SLACK_HOSTS:
        return _slack(url)
    return Integration("webhook", {"url": url, "send_resolved": True})


def heartbeat(url: str) -> Integration:
    """Return the integration for a heartbeat's URL. Raises NotificationError."""
    if _split(url).scheme not in ("http", "https"):
        raise NotificationError("the heartbeat's URL must start with https:// or http://")
    return Integration("webhook", {"url": url, "send_resolved": False})


def _split(url: str) -> SplitResult:
    if re.search(r"[\s{}\x00-\x1f]|%(?![0-9a-fA-F]{2})", url):
        raise NotificationError("a URL contains a space, a brace or a lone %. Write them as %20, %7B, %7D and %25")
    try:
        address = urlsplit(url)
        is_complete = bool(address.hostname) and address.port != 0
    except ValueError:
        is_complete = False
    if not is_complete:
        raise NotificationError(
            "a URL lacks a scheme, a host or a valid port. Give one such as https://example.com/hook. "
            "In a password, write / ? # as %2F %3F %23"
        )
    return address


def _slack(url: str) -> Integration:
    title = _escaped_for_slack(TITLE)
    config = {
        "api_url": url,
        "send_resolved": True,
        "username": "Steersman",
        "title": title,
        "fallback": title,
        "title_link": "",  # the default is Alertmanager's own address, which no browser reaches
        "text": _escaped_for_slack(TEXT),
    }
    return Integration("slack", config)


def _escaped_for_slack(template: str) -> str:
    for value in ("{{ .CommonAnnotations.summary", "{{ or .Annotations.summary .Labels.alertname", "{{ ."):
        template = template.replace(value + " }}", value + SLACK_ESCAPES + " }}")
    return template


def _mail(address: SplitResult) -> Integration:
    options = _mail_options(address.query)
    port = address.port or SUBMISSION_PORT
    config: dict[str, Any] = {
        "smarthost": host_port(address.hostname or "", port),
        "from": options["from"][0],
        "to": ", ".join(options["to"]),
        # To Alertmanager, this means STARTTLS, which a server does not offer on a connection that has TLS already.
        "require_tls": port != IMPLICIT_TLS_PORT and options["starttls"] != ["false"],
        "send_resolved": True,
        "headers": {"Subject": f"[Steersman] {TITLE}"},
        "text": TEXT,
        "html": "",
    }
    if address.username:
        if not address.password:
            raise NotificationError(f"the mail URL has a user but no password. Write {MAIL_FORM}")
        config["auth_username"] = unquote(address.username)
        config["auth_password"] = unquote(address.password)
    return Integration("email", config)


def _mail_options(query: str) -> dict[str, list[str]]:
    """Parse the query of a mail URL. Unlike in a form, `+` stays, because addresses contain it."""
    options: dict[str, list[str]] = {"from": [], "to": [], "starttls": []}
    for pair in filter(None, query.split("&")):
        name, _, value = pair.partition("=")
        if name not in options:
            raise NotificationError(f"a mail URL takes only the parameters from, to and starttls. Write {MAIL_FORM}")
        options[name] += unquote(value).split(",")
    if len(options["from"]) != 1 or not options["to"]:
        raise NotificationError(f"a mail URL needs one sender and a recipient. Write '{MAIL_FORM}', with the quotes")
    for mailbox in (*options["from"], *options["to"]):
        if "@" not in mailbox or re.search(r"[{}\x00-\x1f]", mailbox):
            raise NotificationError("`from` and `to` in a mail URL must be addresses such as ops@example.com")
    if options["starttls"] not in ([], ["true"], ["false"]):
        raise NotificationError("`starttls` in a mail URL must be true or false")
    return options
