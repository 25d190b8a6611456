# A proxy with its configuration from a file of this folder, and two copies of an application behind it, as nginx and Node.
services:
  proxy:
    build: service
    volumes: ["./proxy.conf:/etc/proxy.conf:ro"]
    environment: {NAME: proxy, SAYS: /etc/proxy.conf, ASKS: app}
    ports: ["8083:8000"]
    depends_on: [app]
  app:
    build: service
    environment: {NAME: app}
    deploy: {replicas: 2}
