"""The program: `steer`, or `python -m steersman_cli`.

Nothing slow is imported at the top, so Ctrl-C exits without a traceback even while the rest is still loading.
"""

from __future__ import annotations

import gc
import os
import signal
import sys


def main() -> None:
    """Run the command line of this process."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:  # it is closed, and the next socket would get its descriptor
            setattr(sys, name, stream := open(os.devnull, mode))  # noqa: PTH123, SIM115
            os.set_inheritable(stream.fileno(), True)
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
