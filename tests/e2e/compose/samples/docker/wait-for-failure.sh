# https://github.com/containers/podman-compose/pull/1533
file <<END
services: {db: *app, web: {<<: *app, command: sh -c 'sleep 1; exit 1', healthcheck: {test: "false", interval: 1s}}}
END
up --wait db; up --wait
