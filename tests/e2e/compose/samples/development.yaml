# One's own files in the container, settings from .env, tools that only a profile starts.
services:
  app:
    build: service
    environment: {NAME: app, SAYS: "/src/development.txt"}
    env_file: [{path: missing.env, required: false}]
    volumes: [".:/src"]
    working_dir: /src
    init: true
  debugger:
    image: busybox
    profiles: [debug]
    command: [sleep, "1000"]
