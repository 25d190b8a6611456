# Services by other names, and one container that uses the host's address file, as older files have it.
services:
  web:
    build: service
    environment: {NAME: web, ASKS: "database legacy-db"}
    extra_hosts: ["printer:192.0.2.10"]
    links: ["db:database"]
  db:
    build: service
    container_name: legacy-db
    hostname: db1
    environment: {NAME: db}
    networks: {default: {aliases: [data]}}
