# WordPress, written as for Docker Compose on one machine. The bound files are sent to the nodes with each revision,
# and the directories under ./data become volumes. Change the passwords in .env first.
#
#   pyswarm stack deploy compose.yml
#   curl localhost:8088/
name: wordpress

x-image: &image
  build: ./image
  image: example-wordpress

services:
  web:
    <<: *image
    command: nginx -g "daemon off;"
    restart: unless-stopped
    ports:
      - "${WORDPRESS_PORT:-8088}:80"
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/wordpress.conf:ro
      - ./data/uploads:/var/lib/wordpress/wp-content/uploads:ro
    depends_on: [php]

  php:
    <<: *image
    command: php-fpm --nodaemonize --force-stderr
    user: www-data
    restart: unless-stopped
    environment:
      DB_PASSWORD: ${DB_PASSWORD:?}
    volumes:
      - ./config.php:/etc/wordpress/config-default.php
      - ./data/uploads:/var/lib/wordpress/wp-content/uploads
    depends_on:
      setup:
        condition: service_completed_successfully

  setup:
    <<: *image
    command: php /setup.php
    env_file: .env
    volumes:
      - ./config.php:/etc/wordpress/config-default.php
      - ./setup.php:/setup.php
    depends_on:
      db:
        condition: service_healthy

  db:
    <<: *image
    command: start-mariadb
    user: mysql
    restart: unless-stopped
    environment:
      DB_PASSWORD: ${DB_PASSWORD:?}
    volumes:
      - ./data/db:/var/lib/mysql
      - ./initdb:/docker-entrypoint-initdb.d
    healthcheck:
      test: MYSQL_PWD="$$DB_PASSWORD" mariadb --host=db --user=wordpress --execute="SELECT 1" wordpress
      interval: 5s
    stop_grace_period: 30s
