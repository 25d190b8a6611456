# A server and a job beside it that work on the same files, as Nextcloud and its cron.
services:
  cloud:
    build: service
    environment: {NAME: cloud, SAYS: /files/index}
    volumes: ["files:/files"]
    depends_on: {cron: {condition: service_healthy}}
  cron:
    image: busybox
    command: ["sh", "-c", "while true; do echo indexed > /files/index; sleep 1; done"]
    volumes: ["files:/files"]
    healthcheck: {test: "test -s /files/index", interval: 1s}
    stop_grace_period: 1s
volumes: {files: }
