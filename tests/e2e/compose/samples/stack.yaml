# A stack of Swarm: copies, limits, places, and updates that begin with the new container.
services:
  web:
    image: stack-web
    build: service
    environment: {NAME: web, ASKS: store}
    deploy:
      replicas: 2
      resources: {limits: {cpus: "0.5", memory: 64M}, reservations: {memory: 16M}}
      update_config: {parallelism: 1, order: start-first}
      placement: {constraints: [node.role == worker], preferences: [{spread: node.hostname}]}
      restart_policy: {condition: any}
  store:
    image: stack-web
    environment: {NAME: store}
    deploy: {mode: global}
    depends_on: [web]
