file <<END
services:
  once: {<<: *app, command: sh -c 'echo ran >>/out/once', volumes: ["./:/out"]}
  twice: {<<: *app, command: sh -c 'echo ran >>/out/twice; exit 3', restart: "on-failure:1", volumes: ["./:/out"]}
  loop: {<<: *app, command: "false", restart: always}
  server: {<<: *app, restart: on-failure}
  job: {<<: *app, restart: "no"}
END
up
eventually has_status loop restarting; eventually has_status twice exited; eventually has_status once exited
wc -l once twice
mark server job; up; marked server job
eventually has_status once exited; wc -l once
status stop server job; eventually has_status server exited; eventually has_status job exited
status start server job; inside server 'echo server runs'; inside job 'echo job runs'
