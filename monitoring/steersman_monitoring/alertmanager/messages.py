"""The Go templates of a message's title and text, for Alertmanager 0.25 and later.

They are part of the configuration, so that it is a single file. A service refuses or drops a message that is too large,
and old Alertmanagers cut none. The text therefore has the details of the first alerts, the summaries of further ones,
and says when it leaves some out. Its size is measured after `js`, which escapes at least as much as JSON does.

A chat message has at most 3,700 bytes.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Final

TITLE_CHARACTERS: Final = 120  # Discord takes 256, and an escaped character or an emoji counts twice
LINE_CHARACTERS: Final = 300
DESCRIPTION_CHARACTERS: Final = 800
CHAT_BYTES: Final = 3600  # Discord, Telegram and ntfy take 4096
MAIL_BYTES: Final = 200_000
DETAILED_SHARE: Final = 0.7  # the rest of the text is for summaries

Replacements = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class Format:
    """How a service shows text. Labels and annotations can come from any application, so they must not become markup.

    Attributes:
        escapes: regular expressions with their replacements, for ordinary text.
        command_escapes: the same for the command, which stands between two `code_mark`.
    """

    escapes: Replacements = ()
    command_escapes: Replacements = ()
    code_mark: str = ""
    newline: str = "\n"
    size: int = CHAT_BYTES

    @property
    def title(self) -> str:
        subject = "(or .CommonLabels.alertname (index .Alerts 0).Annotations.summary)"
        counted = f'(printf "%s (%d alerts)" {subject} (len .Alerts))'
        title = _cut(f"or .CommonAnnotations.summary {counted}", TITLE_CHARACTERS, self.escapes)
        return '{{ if eq .Status "resolved" }}Resolved: {{ end }}' + _actions(title)

    @property
    def text(self) -> str:
        newline, mark = json.dumps(self.newline), json.dumps(self.code_mark)
        summary = "(or .Annotations.summary .Labels.alertname) .Labels.alertname"
        firing = _cut(f'printf "%s (%s, %s)" {summary} .Labels.severity', LINE_CHARACTERS, self.escapes)
        resolved = _cut(f'printf "Resolved: %s (%s)" {summary}', LINE_CHARACTERS, self.escapes)
        description = _cut(".", DESCRIPTION_CHARACTERS, self.escapes)
        command = _cut(".", LINE_CHARACTERS, self.command_escapes)
        add_line = (
            f"if le (len (js $text $line)) {self.size}",
            "$text = print $text $line",
            "else",
            "$incomplete = true",
            "end",
        )
        return _actions(
            '$text := ""',
            "$incomplete := false",
            "range .Alerts.Firing",
            f"$line := print {firing} {newline}",
            '$details := ""',
            "with .Annotations.description",
            f"$details = print {description} {newline}",
            "end",
            "with .Labels.command",
            f'$details = print $details "To find the cause, run: " {mark} {command} {mark} {newline}',
            "end",
            f"if le (len (js $text $line $details)) {int(self.size * DETAILED_SHARE)}",
            r'$line = print $line $details "\n"',
            "end",
            *add_line,
            "end",
            "range .Alerts.Resolved",
            f"$line := print {resolved} {newline}",
            *add_line,
            "end",
            "$text",
            "if $incomplete",
            'printf "Not all of the %d alerts fit into this message." (len .Alerts)',
            "end",
        )


def _cut(pipeline: str, characters: int, escapes: Replacements) -> str:
    replacements = ((f"(?s)^(.{{{characters}}}).+", "${1}..."), *escapes)
    steps = (f"reReplaceAll {json.dumps(pattern)} {json.dumps(text)}" for pattern, text in replacements)
    return f"({' | '.join((pipeline, *steps))})"


def _actions(*actions: str) -> str:
    return "".join(f"{{{{ {action} }}}}" for action in actions)


_SLACK_LINKS: Final = (("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"))  # Slack reads <...> as a link or a mention
_TEAMS_MARKUP: Final = ((r"[\\*_\[<]", r"\${0}"),)

PLAIN: Final = Format()
MAIL: Final = Format(code_mark="`", size=MAIL_BYTES)
SLACK: Final = Format(_SLACK_LINKS, _SLACK_LINKS, code_mark="`")
DISCORD: Final = Format(((r"[\\*_~|`\[<]", r"\${0}"),), (("`", "'"),), code_mark="`")
TEAMS: Final = Format(_TEAMS_MARKUP, _TEAMS_MARKUP, newline="\n\n")  # a card ignores a single line break
