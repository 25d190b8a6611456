# https://github.com/containers/podman-compose/issues/1330
file <<END
services:
  migrate: {<<: *app, command: "false"}
  web: {<<: *app, depends_on: {migrate: {condition: service_completed_successfully}}}
END
up; inside web 'echo web runs'
