services:
  migrate:
    image: ${COMPOSE_PROJECT_NAME}
    command: [sh, migrate]
    volumes: [data:/data]
  web:
    build: .
    image: ${COMPOSE_PROJECT_NAME}
    command: [sh, serve]
    restart: unless-stopped
    volumes: [data:/data]
    configs: [banner]
    depends_on:
      migrate: {condition: service_completed_successfully}
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1:8000/health"]
      interval: 2s
      start_interval: 1s
      start_period: ${START_PERIOD}
    x-ports: ["${COMPOSE_PROJECT_NAME}.example.com:8000/https"]
    deploy:
      update_config: {failure_action: rollback, monitor: 3s}
volumes:
  data:
configs:
  banner: {file: banner}
