# nginx, PHP and MariaDB, arranged like a WordPress site: nginx passes requests for PHP pages to php-fpm over the
# network, and the PHP code stores its data in MariaDB.
#
#   pyswarm stack deploy -c compose.yml guestbook
#   curl -d "name=Ada" localhost:8087/
name: guestbook

services:
  web:
    build: ../static/web
    image: example-nginx
    ports:
      - "${GUESTBOOK_PORT:-8087}:80"
    networks: [front]
    configs:
      - source: nginx
        target: /etc/nginx/conf.d/guestbook.conf
    depends_on: [php]

  php:
    build: ./php
    image: example-php
    networks: [front, back]
    secrets: [db_password]
    configs:
      - source: page
        target: /srv/guestbook/index.php
    depends_on:
      db:
        condition: service_healthy
    deploy:
      replicas: 2

  db:
    build: ./db
    image: example-mariadb
    networks: [back]
    environment:
      MARIADB_DATABASE: guestbook
      MARIADB_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - db:/var/lib/mysql
    healthcheck:
      test: ["CMD", "mariadb", "--user=root", "--execute=SELECT 1"]
      interval: 5s
      start_period: 30s
      start_interval: 300ms
    stop_grace_period: 30s

networks:
  front:
  back:
    internal: true

volumes:
  db:

secrets:
  db_password:
    file: ./db_password.txt

configs:
  nginx:
    file: ./nginx.conf
  page:
    file: ./index.php
