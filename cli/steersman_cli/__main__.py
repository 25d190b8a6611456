"""The program: `steer`, or `python -m steersman_cli`.

Nothing slow is imported at the top, so Ctrl-C exits without a traceback even while the rest is still loading.
"""

from __future__ import annotations

import gc
import os
import signal


def main() -> None:
    """Run the command line of this process."""
    interrupt = signal.getsignal(signal.SIGINT)
    if interrupt is not signal.SIG_IGN:  # a script's background jobs ignore SIGINT
        signal.signal(signal.SIGINT, lambda *_: os._exit(130))
    gc.disable()  # imported objects live until exit, so scanning them would only cost time
    from steersman_cli.main import main as run  # noqa: PLC0415 - see above

    gc.freeze()
    gc.enable()
    signal.signal(signal.SIGINT, interrupt)
    run()


if __name__ == "__main__":
    main()
