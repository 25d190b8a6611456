file <<END
services:
  web:
    <<: *app
    command: sh -c 'trap "echo hup >>/tmp/signals" HUP; trap "exit 5" TERM; touch /tmp/signals /scratch/ready; while :; do sleep 1 & wait; done'
    restart: always
    tmpfs: [/scratch]
    pre_stop: [{command: touch /tmp/hook}]
    volumes: [/anonymous, "named:/named"]
  other: {<<: *app, restart: always}
volumes: {named: }
END
refused() { compose "$@" >&2 || echo "$*: refused"; }
up; eventually inside web 'cat /tmp/signals'; mark web other
status kill -s HUP web; eventually inside web 'grep hup /tmp/signals'
status kill -s 1 web; eventually inside web 'grep -c hup /tmp/signals | grep 2'
refused kill -s NONSENSE web
status kill web; eventually has_status web exited; services running
status kill web
status start web; marked web; inside web 'test -e /tmp/hook || echo no hook has run'
eventually inside web 'ls /scratch/ready'
status kill -s TERM web; eventually has_status web exited
status start web; inside web 'touch /anonymous/file /named/file'
status rm --force; marked web other
status stop web; status rm --force; compose ps --all --services
up; marked web other; inside web 'ls /anonymous /named'
status rm --stop --force --volumes web; up; inside web 'ls /named'
