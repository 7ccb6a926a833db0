# Django with Postgres, Redis and Celery. A migration runs before each new version, and a job writes a nightly report.
#
#   pyswarm stack deploy compose.yml
#   curl --data name=teapot localhost:8089/orders
#   curl localhost:8089/orders
x-pyswarm:
  generate: [DB_PASSWORD, SECRET_KEY]

x-app: &app
  build: ./app
  image: ${COMPOSE_PROJECT_NAME}-app
  environment:
    DB_PASSWORD: ${DB_PASSWORD}
    SECRET_KEY: ${SECRET_KEY}
    GREETING: ${GREETING:-Welcome}
  depends_on:
    migrate: {condition: service_completed_successfully}
    redis: {condition: service_healthy}

services:
  web:
    <<: *app
    restart: unless-stopped
    ports: ["${DJANGO_PORT:-8089}:8000"]
    healthcheck:
      test: [CMD, curl, --fail, --silent, "http://localhost:8000/"]
      interval: 10s
      start_period: 1m
      start_interval: 1s
    deploy: {replicas: 2}

  worker:
    <<: *app
    command: celery --app shop.tasks worker --pool solo --loglevel info
    restart: unless-stopped

  report:
    <<: *app
    command: python manage.py report
    x-pyswarm: {schedule: "@daily"}

  migrate:
    <<: *app
    command: python manage.py migrate
    depends_on:
      db: {condition: service_healthy}

  db:
    build: ./postgres
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck:
      test: [CMD, pg_isready, --host, localhost]
      interval: 10s
      start_period: 1m
      start_interval: 1s

  # The queue is in the image's anonymous volume.
  redis:
    build: ../hits/redis
    image: example-redis
    restart: unless-stopped
    healthcheck:
      test: [CMD, redis-cli, ping]
      interval: 10s
      start_period: 1m
      start_interval: 1s

volumes:
  data:
