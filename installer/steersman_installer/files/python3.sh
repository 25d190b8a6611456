#!/bin/sh
# A release's bin/python3. It runs the host's Python, or the saved copy if a part of that is missing (installer/steersman_installer/interpreter.py).
release=$(CDPATH='' cd -P "${0%/*}/.." && pwd) || exit

# An installer without the host's Python links a new release to this script. So does version 0.4.0 for a Python outside /usr/bin.
if [ -L "$0" ] && [ -e "$release/VERSION" ]; then
  other=$(dirname "$(readlink -f "$0")")/..
  cp -a "$other/host-python" "$other/saved-python" "$other/pyvenv.cfg" "$release" &&
    cp -a "$other"/lib/*/site-packages/_saved_python.* "$release"/lib/*/site-packages &&
    cp -a "$other/bin/python3" "$0.new" && sync --file-system "$release" && mv "$0.new" "$0" || exit
fi

for link in "$release"/host-python/*; do
  if [ ! -e "$link" ]; then
    # The libraries that the host still has come first, because they get security updates.
    export LD_LIBRARY_PATH="$release/host-python:$release/saved-python/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
    exec "$release/saved-python/python3" "$@"
  fi
done
exec "$release/host-python/python3" "$@"
