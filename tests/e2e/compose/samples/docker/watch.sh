mkdir -p src/ignored image; echo old >src/gone
file <<END
services:
  web:
    <<: *app
    build: image
    develop: {watch: [{path: src, action: sync, target: /code, ignore: [ignored/, "*.tmp"]}]}
END
up --no-build
eval "exec $COMPOSE watch --no-up" >&2 &
synced() { echo $RANDOM >src/probe; inside web 'test -e /code/probe'; }
eventually synced
echo x >src/ignored/a; echo x >src/a.tmp; echo new >src/gone; mkdir src/sub; echo deep >src/sub/file
eventually inside web 'cat /code/gone /code/sub/file'
rm src/gone
eventually inside web 'test ! -e /code/gone && find /code -type f | sort'
kill $!
