"""The program: `steer`, or `python -m steersman_cli`.

Most of a short command's time goes to imports, so they happen in stages. Help and completion need only the `outline`.
Nothing slow is imported at the top, so Ctrl-C exits without a traceback even while the rest is still loading.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from steersman_cli.framework import importing_for_good


def main() -> None:
    """Run the command line of this process."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:  # it is closed, and the next socket would get its descriptor
            setattr(sys, name, stream := open(os.devnull, mode))  # noqa: PTH123, SIM115
            os.set_inheritable(stream.fileno(), True)
    with _loading():
        from steersman_cli.framework.process import run_process  # noqa: PLC0415 - see above

    sys.exit(run_process(_run))


def _run(words: list[str], name: str) -> int:
    from steersman_cli import outline  # noqa: PLC0415 - see above

    if outline.answer(words, name):
        return 0
    with _loading():
        from steersman_cli.main import run  # noqa: PLC0415

    return run(words, name, may_use_sudo=True)


@contextmanager
def _loading() -> Iterator[None]:
    """Exit at once on Ctrl-C during a stage of imports."""
    interrupt = signal.getsignal(signal.SIGINT)
    if interrupt is not signal.SIG_IGN:  # a script's background jobs ignore SIGINT
        signal.signal(signal.SIGINT, lambda *_: os._exit(130))
    with importing_for_good():
        yield
    signal.signal(signal.SIGINT, interrupt)


if __name__ == "__main__":
    main()
