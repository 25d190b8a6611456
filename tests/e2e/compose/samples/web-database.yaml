# A blog and its database, as WordPress and MySQL.
services:
  blog:
    build: service
    ports: ["8081:8000"]
    environment: {NAME: blog, ASKS: db}
    depends_on: {db: {condition: service_healthy}}
    restart: always
  db:
    build: service
    environment: {NAME: db, KEEPS: /var/lib/db/posts, SAYS: /run/secrets/password}
    secrets: [password]
    volumes: ["db:/var/lib/db"]
    healthcheck: {test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://localhost:8000/"], interval: 1s}
volumes: {db: }
secrets: {password: {environment: DB_PASSWORD}}
