# Sourced by quickstart and scripts/setup, which a user may start with or without sudo.

# Fails where even root lacks CAP_SYS_ADMIN (21) or CAP_NET_ADMIN (12), as in a container without --privileged.
root_is_privileged() {
  local bounding_set
  bounding_set=$(sed -n 's/^CapBnd:[[:space:]]*/0x/p' /proc/self/status 2>/dev/null)
  [ -z "$bounding_set" ] || ((bounding_set >> 21 & bounding_set >> 12 & 1))
}

# Run a command as root. sudo would drop the PATH and the variables that downloads and labs depend on.
as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; return; fi
  if ! command -v sudo >/dev/null; then
    printf 'This step needs root, and sudo is not installed. Run the script again as root (su -). The step: %s\n' "$*" >&2
    return 1
  fi
  local names
  names=$(compgen -e | grep -E -e '^(https?|all|no)_proxy$' -e '^(HTTPS?|ALL|NO)_PROXY$' -e '^STEERSMAN_' \
    -e '^(DOCKER_CONFIG|KUBECONFIG|SSL_CERT_FILE|SSL_CERT_DIR|XDG_CONFIG_HOME)$' | paste -sd, || true)
  sudo ${names:+"--preserve-env=$names"} env "PATH=$PATH" "$@"
}

# as_user UID COMMAND…: root runs the command as that user, with the user's home directory. Other users just run it.
as_user() {
  local uid=$1 name gid home; shift
  if [ "$(id -u)" != 0 ] || [ "$uid" = 0 ] || ! IFS=: read -r name _ _ gid _ home _ < <(getent passwd "$uid"); then
    "$@"; return
  fi
  setpriv --reuid "$uid" --regid "$gid" --init-groups \
    env -u SUDO_USER -u SUDO_UID -u SUDO_GID "HOME=$home" "USER=$name" "LOGNAME=$name" "$@"
}
