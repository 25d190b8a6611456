# legacy.json holds the workloads that 0.2.0 made of this project, for a lab and for machines.
name: legacy
services:
  db:
    image: postgres:16
    platform: linux/amd64
    hostname: db.internal
    user: "999:postgres"
    environment: {PASSWORD: "pa$$$$word $$(date)"}
    healthcheck: {test: pg_isready, interval: 1m30s}
    mem_limit: 300m
    cap_drop: [ALL]
  web:
    image: web:1
    entrypoint: []
    command: [serve, --port, "80"]
    ports: ["8080:80"]
    labels: {team: shop}
    extra_hosts: ["host.docker.internal:host-gateway", "nas:192.168.1.2"]
    networks: [front, default]
    volumes: ["files:/files", /app/node_modules, "/srv/legacy-code:/code:ro", "/var/run/docker.sock:/var/run/docker.sock"]
    tmpfs: [/tmp]
    configs: [{source: site, target: /etc/site.conf}]
    deploy: {placement: {constraints: [node.labels.zone == a]}}
  worker: {image: "worker:1", restart: on-failure, user: node}
  agent: {image: "agent:1", network_mode: host, deploy: {mode: global}}
volumes: {files: }
networks: {front: }
configs: {site: {content: text}}
