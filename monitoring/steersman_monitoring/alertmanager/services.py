"""The services that `--notify` reaches over HTTP: how each is recognized, and which integration gives it its format."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

from steersman_monitoring.alertmanager import messages
from steersman_monitoring.alertmanager.integration import Integration

TEAMS_CONNECTORS: Final = ("webhook.office.com", "outlook.office.com", "outlook.office365.com")
DOMAINS: Final = {
    "slack": ("hooks.slack.com", "hooks.slack-gov.com"),
    "discord": ("discord.com", "discordapp.com"),
    "teams": ("api.powerplatform.com", "logic.azure.com", "logic.azure.us", *TEAMS_CONNECTORS),
    "telegram": ("api.telegram.org",),
}
TELEGRAM_FORM: Final = "https://api.telegram.org/botTOKEN/sendMessage?chat_id=NUMBER"
NTFY_TEMPLATE_OPTIONS: Final = frozenset(("template", "tpl", "x-template"))
NTFY_FIELDS: Final = {"tpl": "yes", "t": "{{(index .embeds 0).title}}", "m": "{{(index .embeds 0).description}}"}
NTFY_OWN_TEMPLATE_ALERTS: Final = 3  # ntfy refuses the JSON of about five


def recognize(url: str) -> str:
    """Return the name of the service that a URL belongs to, or "webhook"."""
    address = urlsplit(url)
    if (address.hostname or "").startswith("ntfy."):
        return "ntfy"
    name = next((name for name, domains in DOMAINS.items() if _is_in(url, domains)), "webhook")
    return "slack" if name == "discord" and address.path.endswith("/slack") else name


def _is_in(url: str, domains: tuple[str, ...]) -> bool:
    host = f".{urlsplit(url).hostname}".rstrip(".")
    return any(host.endswith(f".{domain}") for domain in domains)


def _webhook(url: str) -> Integration:
    return Integration("webhook", {"url": url, "send_resolved": True})


def _slack(url: str) -> Integration:
    config = {
        "api_url": url,
        "send_resolved": True,
        "username": "Steersman",
        "title": messages.SLACK.title,
        "fallback": messages.SLACK.title,
        "title_link": "",  # the default is Alertmanager's own address, which no browser reaches
        "text": messages.SLACK.text,
    }
    return Integration("slack", config)


def _discord(url: str) -> Integration:
    problem = ""
    if not re.search(r"/webhooks/[^/]+/[^/]+/?$", urlsplit(url).path):
        problem = "Discord's URL must be that of a webhook: https://discord.com/api/webhooks/ID/TOKEN"
    return Integration("discord", _embed(url, messages.DISCORD), problem=problem)


def _embed(url: str, style: messages.Format) -> dict[str, Any]:
    return {"webhook_url": url, "send_resolved": True, "title": style.title, "message": style.text}


def _teams(url: str) -> Integration:
    problem = ""
    if _is_in(url, TEAMS_CONNECTORS):
        problem = (
            "Microsoft has retired the connectors of Teams. In the channel's Workflows, create one that posts when it "
            "receives a webhook request, and give its URL"
        )
    config = {"webhook_url": url, "send_resolved": True, "title": messages.TEAMS.title, "text": messages.TEAMS.text}
    return Integration("msteamsv2", config, problem=problem)


def _telegram(url: str) -> Integration:
    address = urlsplit(url)
    prefix, _, bot = address.path.removesuffix("/").removesuffix("/sendMessage").rpartition("/bot")
    config: dict[str, Any] = {
        "api_url": f"{address.scheme}://{address.netloc}{prefix}",
        "bot_token": bot.replace("%3A", ":"),
        "send_resolved": True,
        "parse_mode": "",  # in any other mode, Telegram refuses a text with a stray < or *
        "message": messages.PLAIN.text,
    }
    options = dict(parse_qsl(address.query, keep_blank_values=True))
    is_valid = (
        re.fullmatch(r"\d+:[\w-]+", config["bot_token"])
        and {"chat_id"} <= options.keys() <= {"chat_id", "message_thread_id"}
        and all(re.fullmatch(r"-?[1-9][0-9]{0,17}", value) for value in options.values())
    )
    if not is_valid:
        problem = f"Telegram's URL must be '{TELEGRAM_FORM}'. The only other parameter is message_thread_id"
        return Integration("telegram", {**config, "api_url": f"{address.scheme}://{address.netloc}"}, problem=problem)
    return Integration("telegram", config | {name: int(value) for name, value in options.items()})


def _ntfy(url: str) -> Integration:
    """Alertmanager has no integration for ntfy, and its webhook has no templates in older versions.

    Its message for Discord has both, and ntfy's own templates pick the title and the text out of that.
    """
    address = urlsplit(url)
    if NTFY_TEMPLATE_OPTIONS & {name.lower() for name, _ in parse_qsl(address.query)}:
        return Integration("webhook", {**_webhook(url).config, "max_alerts": NTFY_OWN_TEMPLATE_ALERTS}, "ntfy")
    path = address.path.rstrip("/")
    problem = "" if path else "ntfy's URL needs a topic: https://ntfy.sh/TOPIC"
    query = "&".join(filter(None, (address.query, urlencode(NTFY_FIELDS, quote_via=quote))))
    config = _embed(address._replace(path=path, query=query).geturl(), messages.PLAIN)
    return Integration("discord", config, "ntfy", problem)


BY_NAME: Final[dict[str, Callable[[str], Integration]]] = {
    "slack": _slack,
    "discord": _discord,
    "teams": _teams,
    "telegram": _telegram,
    "ntfy": _ntfy,
    "webhook": _webhook,
}
