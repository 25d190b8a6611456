"""The program: `steer`, or `python -m steersman_cli`.

Nothing slow is imported here, so that an interrupt ends it without a traceback from the start, even while the rest is
loading.
"""

from __future__ import annotations

import gc
import os
import signal


def main() -> None:
    """Run the command line of this process."""
    interrupt = signal.getsignal(signal.SIGINT)
    if interrupt is not signal.SIG_IGN:  # as in what a script runs in the background
        signal.signal(signal.SIGINT, lambda *_: os._exit(130))
    gc.disable()  # what is loaded stays: the collector need not look at it, neither now nor when the process ends
    from steersman_cli.main import main as run  # noqa: PLC0415 - see above

    gc.freeze()
    gc.enable()
    signal.signal(signal.SIGINT, interrupt)
    run()


if __name__ == "__main__":
    main()
