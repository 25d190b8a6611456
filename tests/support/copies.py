"""`steer`, forked from a process that has imported everything: for most commands, importing is most of the work.

`quick_steer()` is a program like `steer`. It hands its arguments, environment, folder and streams to a server, which
forks and is `steer` from there on, and ends with its exit status.
"""

from __future__ import annotations

import atexit
import fcntl
import gc
import marshal
import os
import shutil
import signal
import socket
import subprocess
import sys
import traceback
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from importlib import import_module
from pathlib import Path
from tempfile import mkdtemp

SOCKET = "socket"
# Python without `site` and with no modules but those that are built in, so that it starts at once.
CLIENT = """\
#!/usr/bin/python3 -IS
import _socket, marshal, posix, sys
server = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
server.connect({socket!r})
task = marshal.dumps((sys.argv, posix.environ, posix.getcwd()))
streams = (_socket.SOL_SOCKET, _socket.SCM_RIGHTS, b"".join(n.to_bytes(4, sys.byteorder) for n in range(3)))
server.sendmsg([len(task).to_bytes(4, "big")], [streams])
server.sendall(task)
status = server.recv(1)
posix._exit(status[0] if status else 137)
"""


@cache
def quick_steer() -> Path:
    """The program; its server ends with this process."""
    folder = Path(mkdtemp(prefix="steer-"))
    atexit.register(shutil.rmtree, folder)
    program, server = start(folder)
    atexit.register(end, server)
    return program


def start(folder: Path, prefix: Sequence[str] = ()) -> tuple[Path, subprocess.Popen[bytes]]:
    """The program, in `folder`, and its server. `prefix` runs the server as another user or in other namespaces."""
    address, program = folder / SOCKET, folder / "steer"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(address))
        listener.listen(64)
        server = subprocess.Popen(
            [*prefix, "setpriv", "--pdeathsig", "KILL", sys.executable, "-m", __name__, str(listener.fileno())],
            pass_fds=[listener.fileno()],
            cwd=Path(__file__).resolve().parents[2],
            stdin=subprocess.DEVNULL,
            process_group=0,  # after Ctrl-C, the teardowns need it
        )
    program.write_text(CLIENT.format(socket=str(address)))
    program.chmod(0o755)
    return program, server


def end(server: subprocess.Popen[bytes]) -> None:
    server.kill()
    server.wait()


def import_commands() -> None:
    from steersman_cli.main import COMMANDS

    for module in set(COMMANDS.values()):
        import_module(f"steersman_cli.commands.{module}")
    for module in ("steersman_lab.commands", "steersman_lab.faults"):
        import_module(module)


def serve(listener: socket.socket) -> None:
    """Fork for each client."""
    from steersman_cli.main import run

    import_commands()
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # nobody waits for them here
    while True:
        client, _ = listener.accept()
        if os.fork() == 0:
            listener.close()
            try:
                _become_steer(client)
                status = run(sys.argv[1:], Path(sys.argv[0]).name)
            except SystemExit as ended:
                status = int(ended.code or 0)
            except BaseException:
                traceback.print_exc()
                status = 1
            with suppress(OSError):  # nobody reads any more
                sys.stdout.flush()
            signal.signal(signal.SIGTERM, signal.SIG_DFL)  # the client's exit must not run the command's handler
            with suppress(OSError):  # the client was killed
                client.send(bytes([status]))
            os._exit(status)
        client.close()


def _become_steer(client: socket.socket) -> None:
    size, streams, _, _ = socket.recv_fds(client, 4, 3)
    arguments, environment, folder = marshal.loads(client.recv(int.from_bytes(size, "big"), socket.MSG_WAITALL))
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    fcntl.fcntl(client, fcntl.F_SETOWN, os.getpid())  # when the client is killed, so is this
    fcntl.fcntl(client, fcntl.F_SETSIG, signal.SIGTERM)
    fcntl.fcntl(client, fcntl.F_SETFL, fcntl.fcntl(client, fcntl.F_GETFL) | os.O_ASYNC)
    os.environb.clear()
    os.environb.update(environment)
    os.chdir(folder)
    sys.argv = arguments


if __name__ == "__main__":
    serve(socket.socket(fileno=int(sys.argv[1])))
