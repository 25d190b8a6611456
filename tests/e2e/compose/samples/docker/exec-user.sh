file <<END
services:
  plain: {<<: *app}
  limited: {<<: *app, user: "50294:50294", group_add: ["777"], environment: {HOME: /own}}
END
up --wait
# The user is added after the start, as the entrypoints of many images do.
for service in plain limited; do
  compose exec -T --user root $service sh -c '
    echo late:x:1234:2345::/home/late:/bin/sh >>/etc/passwd; printf "main:x:2345:\nextra:x:2346:late\n" >>/etc/group'
  for user in "" root 0 nobody late 1234 late:extra late:0 1234:4321 4321 4321:extra :extra late:; do
    # shellcheck disable=SC2016  # the container expands these
    compose exec -T --user "$user" $service sh -c 'echo "$0: $(id -u) $(id -g) [$(id -G | xargs -n1 | sort -nu | xargs)] $HOME"' "$service '$user'"
  done
  for user in root late; do compose exec -T -u $user $service grep -E '^Cap(Eff|Prm|Bnd)' /proc/self/status; done
done
for user in missing late:missing 4294967295 -1; do
  compose exec -T --user="$user" plain touch /tmp/ran >&2 || echo "$user is refused"
done
inside plain 'test -e /tmp/ran || echo nothing has run'
# shellcheck disable=SC2016
echo input | compose exec -T -u late -e HOME=/given -w /tmp plain sh -c 'cat; echo $HOME $PWD; id -un; exit 3'; echo "exit $?"
