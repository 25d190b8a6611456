"""Process resource limits."""

import sys


def allow_all_open_files() -> None:
    """Raise the limit on open files as far as it goes: the usual 1,024 are too few for all connections and pipes."""
    if sys.platform == "win32":  # it has no such limit
        return
    import resource  # noqa: PLC0415 - Windows lacks it

    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
