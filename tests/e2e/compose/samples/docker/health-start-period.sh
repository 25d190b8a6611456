# https://github.com/kubernetes/kompose/issues/1224
file <<END
services:
  db:
    <<: *app
    command: sh -c 'sleep 3; exec serve'
    healthcheck: {test: nc localhost 80 -e true, interval: 1s, retries: 1, start_period: 1m}
  web: {<<: *app, depends_on: {db: {condition: service_healthy}}}
END
up; eventually reaches web db
