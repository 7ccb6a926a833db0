# An order desk, written as for Docker Compose on one machine. Before the first start:
#
#   mkdir -m 777 uploads
#   openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout db.key -out db.crt
#   sudo chown 70:70 db.key
name: orders

services:
  web:
    build: {context: image, target: nginx}
    restart: unless-stopped
    ports: ["8080:80"]
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/orders.conf:ro
      - ./uploads:/srv/uploads:ro
    depends_on: [php]

  php:
    build: {context: image, target: php}
    restart: unless-stopped
    volumes:
      - ./app:/srv/app:ro
      - ./db.crt:/etc/db.crt:ro
      - ./uploads:/srv/uploads
    depends_on:
      db: {condition: service_healthy}
      queue: {condition: service_healthy}

  # The data is in the image's VOLUME.
  db:
    build: {context: image, target: postgres}
    command: -c ssl=on -c ssl_cert_file=/etc/db.crt -c ssl_key_file=/etc/db.key
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: example
    volumes:
      - ./db.crt:/etc/db.crt:ro
      - ./db.key:/etc/db.key:ro
      - ./initdb:/initdb:ro
    healthcheck:
      test: pg_isready --host 127.0.0.1 --timeout 20
      interval: 2s
      retries: 2

  # RabbitMQ files its data under its host name, which this file does not set.
  queue:
    build: {context: image, target: rabbitmq}
    restart: unless-stopped
    volumes:
      - queue:/var/lib/rabbitmq
    healthcheck:
      test: curl --fail --silent --user guest:guest 127.0.0.1:15672/api/health/checks/virtual-hosts
      interval: 5s

volumes:
  queue:
