# Tables are made before the application starts, by a service that ends, as Django and PostgreSQL.
x-database: &database
  volumes: ["data:/data"]
services:
  app:
    build: service
    environment: {NAME: app, SAYS: /data/tables}
    <<: *database
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    image: busybox
    command: sh -c "sleep 1; echo tables > /data/tables"
    <<: *database
volumes: {data: }
