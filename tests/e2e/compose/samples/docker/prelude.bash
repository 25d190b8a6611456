# Functions for the cases. Only standard output is compared. $PORT1 and $PORT2 are free ports.
compose() { eval "timeout $PATIENCE $COMPOSE" '"$@"'; }
# Write standard input to compose.yaml. A service with `<<: *app` runs `serve` until it is stopped.
file() { { echo 'x-app: &app {image: cases.test/app, stop_grace_period: 1s}'; cat; } >compose.yaml; }
# Run a Compose command, and print only its exit code.
status() { compose "$@" >&2; echo "$*: exit $?"; }
up() { status up --detach "$@"; }
# Run a shell command in a service.
inside() { compose exec -T "$1" sh -c "$2"; }
# Repeat a command until it succeeds, and print its last output.
eventually() {
  local end=$((SECONDS + PATIENCE)) output
  until output=$("$@"); do
    ((SECONDS < end)) || { echo "never: $*"; exit 1; }
    sleep 0.3
  done
  [ -z "$output" ] || echo "$output"
}
# Print the services whose containers have this status.
# shellcheck disable=SC2046  # one argument for each word
services() { echo "$1:" $(compose ps --all --status "$1" --services | sort); }
has_status() { services "$2" | grep -qw "$1"; }
# Print whether a service can fetch a page from a host.
reaches() { inside "$1" "timeout 2 nc $2 ${3:-80} -e true" >&2 && echo "$1 reaches $2"; }
# A file that lasts as long as a service's container.
mark() { for service; do inside "$service" 'touch /tmp/mark'; done; }
marked() { for service; do inside "$service" "test -e /tmp/mark && echo $service was kept || echo $service is new"; done; }
trap 'compose --profile "*" down --volumes --remove-orphans >&2 || compose down --volumes >&2' EXIT
