file <<END
services:
  web: {<<: *app, configs: [conf]}
  talker: {<<: *app, command: sh -c 'echo one; echo two; exec serve'}
configs: {conf: {content: one}}
END
up --wait
mkdir -p tree/sub; echo leaf >tree/sub/leaf
status cp tree web:/tmp/copy; status cp tree/. web:/var/www; status cp web:/tmp/copy back; status cp web:/tmp/copy/. back
find back -type f; inside web 'find /var/www -type f'
compose exec -T -e A=b -w /tmp web sh -c 'echo $A $PWD; exit 4'; echo "exit $?"
printf 'a\nb\n' | compose exec -T web head -n 1
echo input | compose run --rm -T -e A=b -u nobody -w /tmp -v "$PWD/tree:/tree" web sh -c 'cat - /tree/sub/leaf; echo $A $PWD; id -un; echo no >&2; exit 5'
echo "exit $?"
compose logs --no-log-prefix --since 1h --tail 1 talker; compose logs --no-log-prefix --since 2099-01-01T00:00:00Z talker
compose ls --quiet | grep -x commands
inside web 'cat /conf; echo'; mark talker
up --scale talker=3; compose ps --quiet talker | wc -l
up --force-recreate talker; compose ps --quiet talker | wc -l; marked talker
compose config --services | sort
