# PostgreSQL with its password in a secret and its data in a volume. A one-shot service creates the table, and an API
# for notes starts after that service has completed.
#
#   pyswarm stack deploy -c compose.yml postgres
#   curl -d "buy tea" localhost:8083/notes
#   curl localhost:8083/notes
name: postgres

services:
  db:
    build: ./db
    image: example-postgres
    environment:
      POSTGRES_DB: notes
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    networks: [back]
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD", "pg_isready", "--quiet", "--host=127.0.0.1"]
      interval: 5s
      start_period: 30s
      start_interval: 300ms
    stop_grace_period: 30s
    deploy:
      update_config:
        order: stop-first   # two servers must never share the volume

  # Runs once in each deploy that changes this service. `pyswarm service logs postgres_schema` shows psql's output.
  schema:
    image: example-postgres
    command: ["query", "-v", "ON_ERROR_STOP=1", "-f", "/schema.sql"]
    environment:
      POSTGRES_DB: notes
      POSTGRES_HOST: db
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    configs:
      - source: schema
        target: /schema.sql
    networks: [back]
    depends_on:
      db:
        condition: service_healthy

  api:
    build: ./api
    image: example-notes
    ports:
      - "${POSTGRES_PORT:-8083}:8000"
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    networks: [front, back]
    depends_on:
      schema:
        condition: service_completed_successfully
    deploy:
      replicas: 2

networks:
  front:
  back:
    internal: true

volumes:
  data:

secrets:
  db_password:
    file: ./db_password.txt

configs:
  schema:
    file: ./schema.sql
