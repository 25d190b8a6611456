"""One destination in Alertmanager's configuration, and its description without credentials."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import urlsplit

TITLES: Final = {
    "slack": "Slack",
    "discord": "Discord",
    "msteams": "Teams",
    "msteamsv2": "Teams",
    "telegram": "Telegram",
}
URL_FIELDS: Final = ("url", "api_url", "webhook_url")


class NotificationError(ValueError):
    """A notification setting is invalid. The message contains no credential."""


@dataclass(frozen=True, slots=True)
class Integration:
    """One destination of a receiver.

    Attributes:
        kind: Alertmanager's name for it, such as webhook, slack or email.
        service: its name for the user, if `kind` would mislead.
        problem: why it cannot work. A cluster may have stored its URL, so it must still have a description.
    """

    kind: str
    config: dict[str, Any]
    service: str = ""
    problem: str = ""

    @property
    def key(self) -> str:
        """The field of a receiver that lists integrations of this kind."""
        return f"{self.kind}_configs"

    def describe(self) -> str:
        """Name the destination. A URL is reduced to its host, because its path is often the credential."""
        if self.kind == "email":
            return f"mail to {self.config.get('to', '')}"
        title = self.service or TITLES.get(self.kind, self.kind)
        try:
            address = urlsplit(next((str(self.config[name]) for name in URL_FIELDS if self.config.get(name)), ""))
        except ValueError:
            return title
        host = address.netloc.rpartition("@")[2]
        return f"{title} at {host}" if host else title
