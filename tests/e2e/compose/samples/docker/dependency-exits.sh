# https://github.com/docker/compose/issues/9732
file <<END
services:
  db: {<<: *app, command: "false", healthcheck: {test: "false", interval: 1s}}
  web: {<<: *app, depends_on: {db: {condition: service_healthy}}}
  tolerant: {<<: *app, depends_on: {db: {condition: service_healthy, required: false}}}
END
up web; up tolerant
