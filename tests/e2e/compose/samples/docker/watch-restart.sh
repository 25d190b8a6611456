mkdir conf image; echo old >conf/setting
file <<END
services:
  web:
    <<: *app
    build: image
    command: sh -c 'cat /conf/setting >/tmp/loaded; exec serve'
    develop: {watch: [{path: conf, action: sync+restart, target: /conf}]}
END
up --no-build; mark web
eval "exec $COMPOSE watch --no-up" >&2 &
loaded() { inside web 'grep new /tmp/loaded' || { echo new >conf/setting; sleep 3; false; }; }
eventually loaded
kill $!
status start web; eventually inside web 'ls /tmp/mark'
