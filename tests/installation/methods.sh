#!/usr/bin/env bash
# Install Steersman outside the checkout with each supported method, start a lab with it, and run the guestbook. A method that
# installs exactly the same files as an earlier one needs no lab. Needs root, PyPI and some minutes.
# tests/unit/test_distribution.py is the quick part. The installation from a git+file:// URL includes only committed changes.
# `./check install` runs it.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ "$(id -u)" = 0 ] ||
  { echo "check-install: starting a lab needs root: run it with sudo" >&2; exit 1; }
scripts/setup
checkout=$PWD
lab=check-install-$$
work=$(mktemp -d)
export STEERSMAN_CONFIG=$work/config.yaml
steer=$work/env/bin/steer
trap '"$steer" lab down --name "$lab" >/dev/null 2>&1 || true; rm -rf "$work"' EXIT

say() { printf '\033[1m==>\033[0m %s\n' "$*" >&2; }
die() { printf 'check-install: %s\n' "$*" >&2; exit 1; }
pip() { "$work/env/bin/python" -m pip --quiet --disable-pip-version-check "$@"; }
packages() { find "$site" -maxdepth 1 -name 'steersman*' ! -name '*.dist-info' -printf '%f ' | xargs -n1 | sort | xargs; }

files() {  # prints the mode and checksum of each installed file, except bytecode and pip's notes about the source
  local selection=("$site"/steersman* "$work"/env/bin/steer* -type f ! -name '*.pyc' ! -name RECORD ! -name direct_url.json)
  find "${selection[@]}" -printf '%m %p\n' | sort
  find "${selection[@]}" -exec sha256sum {} + | sort
}

install() {  # SOURCE [OPTION]: fails if pip searches an index for a Steersman package, even as a build dependency
  rm -f "$work/log"
  pip --log "$work/log" install --progress-bar off "$@"
  ! grep -E 'versions of steer|Collecting steer' "$work/log" || die "pip searched a package index for a Steersman package"
}

use() {  # start a lab, sign the guestbook, and read it through an Ingress
  "$steer" lab up --name "$lab" --control 1 --nodes 1 --offline
  "$steer" apply -f "$("$steer" lab examples)/guestbook"
  "$steer" rollout status deploy/store --timeout 10m
  "$steer" rollout status deploy/frontend --timeout 10m
  local address; address=$("$steer" get service frontend -o jsonpath='{.spec.clusterIP}')
  "$steer" lab exec --name "$lab" node-1 -- curl -sS --max-time 30 "http://$address/?entry=installed" | grep '  \* installed'
  "$steer" create ingress guestbook --rule '/*=frontend:80'
  "$steer" lab exec --name "$lab" node-1 -- curl -fsS --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1/ |
    grep '  \* installed'
  "$steer" lab down --name "$lab"
}

say "Building the wheel and the source archive"
for project in . ./light ./sdk; do
  .venv/bin/python -m pip --quiet wheel --no-deps --no-build-isolation --wheel-dir "$work" "$project"
done
.venv/bin/python -m hatchling build --target sdist --directory "$work" >/dev/null 2>&1
whole=$(echo "$work"/steersman-*[0-9]-py3-none-any.whl) client=$(echo "$work"/steersman-*+client-py3-none-any.whl)
light=$(echo "$work"/steersman-*+light-py3-none-any.whl)
/usr/bin/python3 -m venv "$work/env"
site=$("$work/env/bin/python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
cd /

install "$whole"  # with bytecode, which the later installations can do without
grep -q 'versions of click' "$work/log" || die "pip's log no longer lists the packages that it searches for: fix install()"
working=""
for way in "$whole" "$(echo "$work"/steersman-*.tar.gz)" "git+file://$checkout" "$checkout"; do
  say "Installing ${way/#"$work"\//}"
  install "$way" --no-compile
  # Third-party modules with the same names as our packages. Steersman must neither damage nor import them.
  for name in control installer lab monitoring net node; do echo 'raise ImportError("this is somebody else'\''s")' >"$site/$name.py"; done
  installed=$(files)
  if [ "$installed" = "$working" ]; then
    say "The same files have already worked"
  else
    use
    working=$installed
  fi
  pip uninstall --yes steersman
  [ -z "$(packages)" ] || die "packages left after uninstalling: $(packages)"
done

say "Switching between the client, the light and the full installation"
base="steersman steersman_cli steersman_common steersman_storage"
control_plane="steersman steersman_cli steersman_common steersman_servers steersman_storage"
servers="steersman steersman_cli steersman_common steersman_root.pth steersman_servers steersman_storage"
for way in "$client:$base" "$light:$control_plane" "$whole:$servers" "$checkout/sdk:$base" "$checkout:$servers" "$client:$base"; do
  install "${way%:*}" --no-compile
  [ "$(packages)" = "${way##*:}" ] || die "unexpected packages after installing ${way%:*}: $(packages)"
  "$steer" version --client
done
say "All installation methods work"
