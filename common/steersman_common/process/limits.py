"""Process resource limits."""

import sys
from typing import Final

_MACOS_OPEN_FILES: Final = 10_240  # OPEN_MAX. macOS reports no hard limit, but may refuse a higher soft limit.


def allow_all_open_files() -> None:
    """Raise the open file limit to its hard limit. The default of 1,024 is too low for all connections and pipes."""
    if sys.platform == "win32":  # it has no such limit
        return
    import resource  # noqa: PLC0415 - Windows lacks it

    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    highest = max(soft_limit, min(hard_limit, _MACOS_OPEN_FILES)) if sys.platform == "darwin" else hard_limit
    resource.setrlimit(resource.RLIMIT_NOFILE, (highest, hard_limit))
