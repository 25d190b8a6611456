"""Turns the URLs of `--notify` and `--heartbeat-url` into Alertmanager's integrations.

The URL's host selects the service, unless the URL starts with `slack+`, `discord+`, `teams+`, `telegram+`, `ntfy+` or
`webhook+`. Teams and Telegram's topics need Alertmanager 0.28.
"""

from __future__ import annotations

import re
from typing import Any, Final
from urllib.parse import SplitResult, unquote, urlsplit

from steersman_common.network.ipfamilies import host_port
from steersman_monitoring.alertmanager import messages, services
from steersman_monitoring.alertmanager.integration import Integration, NotificationError

SUBMISSION_PORT: Final = 587
IMPLICIT_TLS_PORT: Final = 465
MAIL_FORM: Final = "smtp://USER:PASSWORD@HOST:PORT?from=ADDRESS&to=ADDRESS"


def parse(url: str) -> Integration:
    """Return the integration for a URL of `--notify`. Raises NotificationError."""
    address = _split(url)
    if address.scheme == "smtp":
        return _mail(address)
    service, plus, scheme = address.scheme.rpartition("+")
    if scheme not in ("http", "https") or (plus and service not in services.BY_NAME):
        raise NotificationError(
            f"a receiver's URL is {MAIL_FORM}, or starts with https://, http:// or SERVICE+https://. "
            f"The services are {', '.join(services.BY_NAME)}"
        )
    return services.BY_NAME[service or services.recognize(url)](url[len(service + plus) :])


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
        "headers": {"Subject": f"[Steersman] {messages.MAIL.title}"},
        "text": messages.MAIL.text,
        "html": "",
    }
    if domain := re.search(r"@([A-Za-z0-9.-]+)>?$", config["from"]):
        config["hello"] = domain[1]  # Google's relay refuses the default, localhost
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
