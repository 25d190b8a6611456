# Three services: `steer compose up` in this folder, then open the address that it prints.
services:
  web:
    build: web
    ports: ["8088:8000"]
    depends_on:
      counter: {condition: service_healthy}
  counter:
    image: busybox
    command: ["httpd", "-f", "-p", "9000", "-h", "/srv"]
    volumes: ["./count:/srv/cgi-bin/count:ro", "visits:/data"]
    depends_on:
      prepare: {condition: service_completed_successfully}
    healthcheck: {test: "test -f /data/visits", interval: 1s}
  prepare:
    image: busybox
    command: ["sh", "-c", "test -f /data/visits || echo 0 > /data/visits"]
    volumes: ["visits:/data"]
volumes:
  visits:
