# A page that counts its visitors in a cache, as Flask and Redis.
services:
  web:
    build: service
    ports: ["8082:8000"]
    environment: [NAME=web, ASKS=redis]
  redis:
    build: service
    environment: [NAME=redis, KEEPS=/tmp/hits]
    command: [serve]
