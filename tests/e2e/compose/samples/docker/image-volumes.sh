file <<'END'
services:
  db: {<<: *app, image: "${IMAGE:-cases.test/store}", environment: [LEVEL]}
END
rows() { inside db 'echo rows: $(ls /srv/static /var/lib/store 2>/dev/null)'; }
write() { inside db "touch /srv/static/$1 /var/lib/store/$1"; }
up; inside db 'stat -c "%u %a %n" /srv/static /srv/static/logo; stat -c "%u %n" /var/lib/store'
write first
LEVEL=2 up; rows
status restart; rows
status stop; status start; rows
compose run --rm -T db sh -c 'ls /srv/static /var/lib/store; touch /srv/static/one-off'; rows
up --renew-anon-volumes; rows; write second
status down; up; rows; write third
IMAGE=cases.test/app up; rows
status down --volumes
IMAGE=cases.test/app up; up; write fourth; up --force-recreate; rows
