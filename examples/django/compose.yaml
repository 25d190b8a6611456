x-release: &release
  restart: unless-stopped
  deploy:
    update_config: {order: start-first, failure_action: rollback}

x-django: &django
  image: shop
  environment:
    DATABASE_PASSWORD: ${DATABASE_PASSWORD:?}

services:
  proxy:
    <<: *release
    image: nginx:1.28-alpine
    configs: [{source: nginx, target: /etc/nginx/conf.d/default.conf}]
    x-ports: [app.example.com:80/https]
    healthcheck:
      test: wget -qO- http://127.0.0.1/proxy-health
      start_period: 1m
      start_interval: 1s
    depends_on:
      web: {condition: service_healthy}

  web:
    <<: [*release, *django]
    build: .
    command: gunicorn --bind :8000 shop.wsgi
    healthcheck:
      test: wget -qO- http://127.0.0.1:8000/health
      start_period: 1m
      start_interval: 1s
    depends_on: &migrated
      migrate: {condition: service_completed_successfully}
      redis: {condition: service_started}

  worker:
    <<: [*release, *django]
    command: python -m shop.worker
    depends_on: *migrated

  migrate:
    <<: *django
    command: python -m django migrate
    depends_on:
      db: {condition: service_healthy}

  db:
    image: postgres:17-alpine
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${DATABASE_PASSWORD:?}
    volumes: [db:/var/lib/postgresql/data]
    healthcheck:
      test: pg_isready -h 127.0.0.1
      start_period: 5m
      start_interval: 1s

  redis:
    image: redis:7-alpine
    restart: unless-stopped
    volumes: [redis:/data]

configs:
  nginx: {file: nginx.conf}

volumes:
  db:
  redis:
