# Votes go through a queue and a worker into a database, as Docker's example voting app.
services:
  vote:
    build: service
    environment: {NAME: vote, ASKS: queue}
    networks: [front, back]
    ports: ["5000:8000"]
  result:
    build: service
    environment: {NAME: result, ASKS: db}
    networks: [front, back]
    ports: ["5001:8000"]
  worker:
    build: service
    environment: {NAME: worker, ASKS: "queue db"}
    depends_on: [queue, db]
    networks: [back]
  queue:
    build: service
    environment: {NAME: queue, KEEPS: /data/votes}
    volumes: ["queue:/data"]
    networks: [back]
  db:
    build: service
    environment: {NAME: db}
    networks: [back]
volumes: {queue: {}}
networks: {front: {}, back: {}}
