"""Process resource limits."""

import sys


def allow_all_open_files() -> None:
    """Raise the open file limit to its hard limit. The default of 1,024 is too low for all connections and pipes."""
    if sys.platform == "win32":  # it has no such limit
        return
    import resource  # noqa: PLC0415 - Windows lacks it

    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
