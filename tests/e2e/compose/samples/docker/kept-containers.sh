RUNS='sh -c "echo run; echo run >>/tmp/runs; trap \"exit 3\" USR1; trap \"echo term; exit 0\" TERM; httpd -h /etc; while :; do sleep 1 & wait; done"'
file <<END
services:
  web: {<<: *app, command: $RUNS, restart: always, pre_stop: [{command: touch /tmp/hook}], tmpfs: [/scratch]}
  plain: {<<: *app, command: $RUNS}
  job: {<<: *app, command: $RUNS, restart: "no"}
  follower: {<<: *app, depends_on: {plain: {condition: service_started, restart: true}}}
END
has_runs() { [ "$(inside "$1" 'grep -c run /tmp/runs')" = "$2" ]; }
runs() { for service; do echo "$service: $(inside "$service" 'grep -c run /tmp/runs') runs"; done; }
up
eventually has_runs web 1; eventually has_runs plain 1; eventually has_runs job 1
inside web 'touch /scratch/file; kill -USR1 1'; eventually has_runs web 2; inside web 'ls /scratch'
inside plain 'kill -USR1 1'; eventually has_status plain exited
up; eventually has_runs plain 2
status stop web job; services exited; services running
compose logs --no-log-prefix web job | sort | uniq -c
reaches plain web
status start; eventually has_runs web 3; eventually has_runs job 2; inside web 'ls /tmp/hook'
eventually reaches plain web
mark follower; status restart; eventually has_runs web 4; eventually has_runs job 3; marked follower
compose logs --no-log-prefix --tail 3 web
inside job 'kill -USR1 1'; eventually has_status job exited
status start job; eventually has_runs job 4
up --force-recreate plain; eventually has_runs plain 1; up; marked follower
status stop web; up --force-recreate web; eventually has_runs web 1; compose logs --no-log-prefix web
