"""The type of an API object, or of a part of one, as decoded JSON."""

from typing import Any

Document = dict[str, Any]
