# The voting application from Docker's samples: votes go into a queue in Redis, a worker moves them
# into PostgreSQL, and another page shows the result. The three Python services are one image with three commands.
#
#   pyswarm stack deploy -c compose.yml voting
#   curl -d vote=cats localhost:8084
#   curl localhost:8085
name: voting

x-app: &app
  build: ./app
  image: example-voting
  environment:
    DB_PASSWORD_FILE: /run/secrets/db_password

services:
  vote:
    <<: *app
    command: ["flask", "--app", "vote", "run", "--host", "0.0.0.0", "--port", "8000"]
    ports:
      - "${VOTING_PORT:-8084}:8000"
    networks: [front, back]
    depends_on: [queue]
    deploy:
      replicas: 2

  result:
    <<: *app
    command: ["flask", "--app", "result", "run", "--host", "0.0.0.0", "--port", "8000"]
    ports:
      - "${VOTING_RESULT_PORT:-8085}:8000"
    networks: [front, back]
    secrets: [db_password]
    depends_on:
      worker:
        condition: service_started

  worker:
    <<: *app
    command: ["python3", "-u", "worker.py"]
    networks: [back]
    secrets: [db_password]
    depends_on:
      queue:
        condition: service_healthy
      db:
        condition: service_healthy

  queue:
    build: ../hits/redis
    image: example-redis
    networks: [back]
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 5s
      start_period: 10s
      start_interval: 200ms

  db:
    build: ../postgres/db
    image: example-postgres
    networks: [back]
    environment:
      POSTGRES_DB: votes
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - votes:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD", "pg_isready", "--quiet", "--host=127.0.0.1"]
      interval: 5s
      start_period: 30s
      start_interval: 300ms

networks:
  front:
  back:
    internal: true

volumes:
  votes:

secrets:
  db_password:
    file: ./db_password.txt
