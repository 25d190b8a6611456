"""A cause is a value: a code, an object and facts. It becomes a sentence only when an answer is built.

A rule declares its cause where it finds it. Other code reads `code`, `object` and `facts`, and never the sentence.
Codes are part of the API: `docs/reference/causes.md` is generated from the calls of `Cause` and `quoted`.
"""

from __future__ import annotations

import builtins
import re
from collections.abc import Iterator, Mapping
from copy import copy
from typing import Final

from steersman_control.insight.ref import Ref
from steersman_control.insight.why.wording import MAX_CAUSE_LENGTH, abridged, summarize

MIN_QUOTE_LENGTH: Final = 40  # characters
MIN_QUOTE_WORDS: Final = 6  # a shorter first line of an error may be only its heading
_API_NAME: Final = re.compile(r"\b[a-z]{0,30}[A-Z]\w{0,60}")  # a kind or a field, such as Secret or subPath


class Cause:
    """Why an object is in its state. Two causes are equal if they state the same facts in the same way.

    >>> full = Cause("volume-full", "{object} is {percent}% full", object=Ref("Claim", "shop", "db"), percent=98)
    >>> outage = full.wrapped("pod {pod} is down: {cause}", pod="db-0")
    >>> outage.code, outage.includes(full), str(outage)
    ('volume-full', True, 'pod db-0 is down: Claim db is 98% full')

    Attributes:
        code: a stable name for programs. The variants of one fault share it.
        wording: a clause with a `{placeholder}` for each fact. It must also make sense for dependent objects. It is
            empty if the object's state says everything.
        facts: numbers, texts, references and other causes. Any other value is stored as its text.
        object: what the cause is about. That is the fact `object`, or else the object whose examiner found the cause.
    """

    __slots__ = ("code", "facts", "object", "wording")

    def __init__(self, code: str, wording: str = "", /, **facts: builtins.object) -> None:
        self.code: Final = code
        self.wording: Final = wording
        self.facts: Final[Mapping[str, Fact]] = {name: _fact(value) for name, value in facts.items()}
        named = facts.get("object")
        self.object: Ref | None = named if isinstance(named, Ref) else None

    def wrapped(self, wording: str, /, **facts: builtins.object) -> Cause:
        """Nest this cause, as `{cause}`, in a longer one. The code and the object stay those of the root cause."""
        outer = Cause(self.code, wording, cause=self, **facts)
        outer.object = self.object
        return outer

    def about(self, obj: Ref) -> Cause:
        """Give the cause an object, unless it has one."""
        placed = copy(self)
        placed.object = self.object or obj
        return placed

    def includes(self, other: Cause) -> bool:
        """Whether `other` is this cause, or is nested in it."""
        return self == other or any(isinstance(fact, Cause) and fact.includes(other) for fact in self.facts.values())

    def names(self, obj: Ref) -> bool:
        """Whether the sentence names an object as its own, so that a dependent object need not introduce it."""
        return self._opening().facts.get("object") == obj

    def has_subject(self, obj: Ref) -> bool:
        """Whether an object is the grammatical subject of the sentence."""
        return self.names(obj) and self._opening().wording.startswith("{object} ")

    def terms(self) -> Iterator[str]:
        """Yield what the cause mentions: its facts, and the kinds and fields that it is declared with."""
        yield from _API_NAME.findall(self.wording)
        for fact in self.facts.values():
            if isinstance(fact, Cause):
                yield from fact.terms()
            else:
                yield str(fact)

    def sentence(self, topic: Ref | None = None) -> str:
        """Put the facts into the wording. If the subject is `topic`, which the reader knows already, it becomes "it"."""
        facts = dict(self.facts)
        if topic is not None and self.has_subject(topic):
            if inner := self._leading_cause():
                facts["cause"] = inner.sentence(topic)
            else:
                facts["object"] = "it"
        return self.wording.format_map(facts)

    def summary(self, prefix: str = "", topic: Ref | None = None) -> tuple[str, str]:
        """Return a short sentence, and the text that did not fit. The outer causes give way to the root cause."""
        whole = self.sentence(topic)
        chain = [whole, *map(str, self._trailing_causes())]
        root, _ = summarize(chain[-1])
        kept = next((text for text in chain if root in summarize(text, prefix)[0]), chain[-1])
        sentence, rest = summarize(kept, prefix)
        outer = whole.removesuffix(kept).rstrip()
        if outer:
            outer = outer.removesuffix(":") if outer.endswith(":") else f"{outer} …"
        return sentence, ": ".join(filter(None, (outer, rest)))

    def _trailing_causes(self) -> Iterator[Cause]:
        """Yield the nested causes that end the sentence and can stand alone, the outermost first."""
        inner = self.facts.get("cause")
        if isinstance(inner, Cause) and inner and self.wording.endswith("{cause}"):
            if not str(inner).startswith(("it ", "its ")):
                yield inner
            yield from inner._trailing_causes()  # noqa: SLF001 - of the same class

    def _leading_cause(self) -> Cause | None:
        inner = self.facts.get("cause")
        return inner if isinstance(inner, Cause) and self.wording.startswith("{cause}") else None

    def _opening(self) -> Cause:
        """The cause whose wording starts the sentence."""
        inner = self._leading_cause()
        return self if inner is None else inner._opening()  # noqa: SLF001 - of the same class

    def __str__(self) -> str:
        return self.sentence()

    def __repr__(self) -> str:
        return f"Cause({self.code!r}, {self.wording!r}, **{self.facts!r})"

    def __bool__(self) -> bool:
        """Whether there is anything to say."""
        return bool(self.sentence())

    def __eq__(self, other: builtins.object) -> bool:
        if not isinstance(other, Cause):
            return NotImplemented
        return (self.code, self.wording, self.facts) == (other.code, other.wording, other.facts)

    def __hash__(self) -> int:
        return hash((self.code, self.wording))


Fact = str | int | float | Ref | Cause
NO_CAUSE: Final = Cause("")


def _fact(value: object) -> Fact:
    return value if isinstance(value, int | float | Ref | Cause) else format(value)


def quoted(code: str, message: str) -> Cause:
    """A cause in the words of a controller, a node or the API."""
    return Cause(code, "{message}", message=message)


def with_quote(cause: Cause, text: str, prefix: str = "") -> Cause:
    """End a cause with a quotation that fits into the sentence, which will start with `prefix`."""
    room = max(MAX_CAUSE_LENGTH - len(f'{prefix}{cause} ""'), MIN_QUOTE_LENGTH)
    whole = " ".join(text.split())
    first, _, rest = text.strip().partition("\n")
    is_heading = sum(map(str.isalpha, first.split())) < MIN_QUOTE_WORDS and "=" not in rest.partition(" ")[0]
    is_enough = len(whole) > room and not is_heading  # the other lines are fields, details or advice
    return cause.wrapped('{cause} "{line}"', line=abridged(first if is_enough else whole, room))
