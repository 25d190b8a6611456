#!/usr/bin/env bash
# Install system packages with apt or dnf, without removing, upgrading or reconfiguring a package that is installed.
# The package manager is asked for its plan first. A plan that does more than add packages is refused.
# Used by scripts/setup, steersman.debian and the Ansible roles. Needs root.
#
#   install-packages.sh [--start-services] PACKAGE… [--optional PACKAGE…]
#
# An optional package that cannot be added is skipped with a warning. The services of new packages are neither started
# nor enabled, unless --start-services is given.
# shellcheck disable=SC2317  # the functions of apt and dnf are called by computed names
set -euo pipefail
export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin

# The packages that a run is adding. The file outlives a killed run, so that the next run may finish these and no others.
JOURNAL=${STEERSMAN_INSTALL_JOURNAL:-/var/cache/steersman-installing}

say() { printf '%s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

# Each *_plan sets `additions` to all the packages that would be added, or fails and sets `problem`.
additions="" problem=""

apt_get() {
  # Ubuntu's needrestart would restart unrelated services after an installation.
  DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -qq -o Acquire::Retries=3 -o DPkg::Lock::Timeout=600 \
    -o APT::Get::AutomaticRemove=false --no-install-recommends "$@"
}

apt_refresh() { apt_get update || say "warning: apt-get update failed; continuing with the package lists that apt has"; }

apt_plan() {
  local plan changes
  plan=$(apt_get --simulate --no-upgrade install "$@" 2>&1) || { problem=$(tail -n 8 <<<"$plan"); return 1; }
  additions=$(awk '$1 == "Inst" { print $2 }' <<<"$plan" | xargs)
  # An upgrade has the installed version in brackets. A "Conf" without an "Inst" finishes an earlier installation.
  changes=$(awk -v unfinished="$unfinished " '
    $1 == "Inst" { added[$2] }
    index(unfinished, " " $2 " ") { next }
    $1 == "Remv" || $1 == "Purg" { print "remove " $2 }
    $1 == "Inst" && $3 ~ /^\[/ { print "upgrade " $2 }
    $1 == "Conf" && !($2 in added) { print "configure the half-installed " $2 }' <<<"$plan" | paste -sd, | sed 's/,/, /g')
  problem="apt would $changes"
  [ -z "$changes" ]
}

apt_install() {
  local package units
  $start_services || export SYSTEMD_OFFLINE=1  # systemctl ignores the packages' requests to start their services
  if [ -n "$unfinished" ]; then
    # shellcheck disable=SC2086
    DEBIAN_FRONTEND=noninteractive dpkg --configure $unfinished >/dev/null 2>&1 || true  # apt reports what remains broken
  fi
  echo "$unfinished $additions" >"$JOURNAL"
  apt_get --yes --no-remove --no-upgrade install "$@" >/dev/null || return 1
  for package in "$@"; do
    ! $start_services && [[ " $unfinished $additions " == *" $package "* ]] || continue
    units=$(dpkg-query --listfiles "$package" | sed -En 's,.*/systemd/system/([^/@]+\.(service|socket|timer))$,\1,p')
    # shellcheck disable=SC2086
    [ -z "$units" ] || systemctl disable --quiet $units 2>/dev/null || true  # there may be no systemd
  done
  rm -f "$JOURNAL"
}

dnf_get() { dnf --setopt=install_weak_deps=False --setopt=best=False "$@"; }

dnf_refresh() { dnf_get --quiet --refresh makecache >/dev/null || say "warning: dnf could not refresh its package lists"; }

dnf_plan() {
  local plan changes
  plan=$(COLUMNS=200 dnf_get --assumeno install "$@" 2>&1) && { additions=""; return 0; }  # nothing to do
  grep -q '^Transaction Summary' <<<"$plan" || { problem=$(tail -n 8 <<<"$plan"); return 1; }
  # The plan is a table with headings such as "Installing dependencies:". Each package's row starts with one space.
  plan=$(awk '/^Transaction Summary/ { exit }
    /^[A-Z].*:$/ { action = tolower($1); sub(/:/, "", action) }
    $1 == "replacing" { if (action == "installing") print "removing", $2; next }
    action && /^ [^ ]/ { print action, $1 }' <<<"$plan")
  additions=$(awk '$1 == "installing" { print $2 }' <<<"$plan" | xargs)
  changes=$(awk '$1 != "installing"' <<<"$plan" | paste -sd, | sed 's/,/, /g')
  problem="dnf would be $changes"
  [ -z "$changes" ]
}

dnf_install() { dnf_get --quiet --assumeyes install "$@" >/dev/null; }  # RPM packages do not start their services

# Set `selected` to the required packages and those optional ones that can be added.
select_packages() {
  local package
  selected=("${required[@]}" "${optional[@]}")
  "${manager}_plan" "${selected[@]}" && return 0
  $refreshed || return 1
  selected=("${required[@]}")
  [ "${#selected[@]}" = 0 ] || "${manager}_plan" "${selected[@]}" || return 1
  for package in "${optional[@]}"; do
    if "${manager}_plan" "${selected[@]}" "$package"; then
      selected+=("$package")
    else
      say "warning: skipping the optional package $package: $problem"
    fi
  done
  additions=""
  [ "${#selected[@]}" = 0 ] || "${manager}_plan" "${selected[@]}"
}

install_selected() {
  [ -n "$additions$unfinished" ] || return 0
  say "Adding these packages with $manager: $additions$unfinished"
  "${manager}_install" "${selected[@]}" || { problem="$manager failed with the error above"; return 1; }
}

start_services=false refreshed=false required=() optional=() are_optional=false
for argument in "$@"; do
  case $argument in
    --start-services) start_services=true ;;
    --optional) are_optional=true ;;
    -*) die "unknown option '$argument'; use --start-services or --optional" ;;
    *) if $are_optional; then optional+=("$argument"); else required+=("$argument"); fi ;;
  esac
done

if command -v apt-get >/dev/null && [ ! -e /etc/redhat-release ]; then
  manager=apt command="apt-get install --no-install-recommends"
elif command -v dnf >/dev/null; then
  manager=dnf command="dnf install"
else
  die "This system has neither apt nor dnf. Install the equivalents of these packages yourself: ${required[*]} ${optional[*]}"
fi

unfinished=""
if [ -e "$JOURNAL" ]; then
  for package in $(<"$JOURNAL"); do
    case $(dpkg-query --show --showformat '${db:Status-Status}' "$package" 2>/dev/null) in
      half-* | unpacked | triggers-*) unfinished+=" $package" required+=("$package") ;;
    esac
  done
  [ -n "$unfinished" ] || rm "$JOURNAL"
fi

# The package lists are refreshed only when they are missing or too old to install from.
select_packages && install_selected && exit 0
"${manager}_refresh"
refreshed=true
select_packages && install_selected && exit 0
say "Cannot install ${required[*]:-${optional[*]}}: $problem"
say "Steersman never removes, upgrades or reconfigures an installed package."
[ "$manager" = apt ] || say "On Rocky Linux and RHEL, busybox comes from EPEL and containerd from Docker's repository (docs/start/requirements.md)."
die "To review the changes and decide yourself, run: sudo $command ${required[*]:-${optional[*]}}"
