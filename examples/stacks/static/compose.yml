# A static site: three nginx replicas behind one published port. The page and nginx's settings are configs.
#
#   pyswarm stack deploy -c compose.yml static
#   ./check.sh
name: static

services:
  web:
    build: ./web
    image: example-nginx
    ports:
      - "${STATIC_PORT:-8081}:80"
    configs:
      - source: site
        target: /etc/nginx/conf.d/site.conf
      - source: index
        target: /srv/site/index.html
    healthcheck:
      test: ["CMD", "curl", "-sf", "http://127.0.0.1/healthz"]
      interval: 5s
      start_period: 10s
      start_interval: 200ms
    deploy:
      replicas: 3
      update_config:
        order: start-first   # updates cause no downtime: edit index.html and deploy again

configs:
  site:
    file: ./site.conf
  index:
    file: ./index.html
