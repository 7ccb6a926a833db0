#!/usr/bin/env bash
# A session of the docker compose plugin: a project is built, started, inspected, changed, scaled and taken down.
# Needs DOCKER_HOST, docker with the plugin, the image `busybox` in the engine, PORT (free) and an empty working folder.
set -u
export LC_ALL=C COMPOSE_PROJECT_NAME=day COMPOSE_ANSI=never COMPOSE_PROGRESS=plain

c() { # prints a command, its output and its exit code
    echo "\$ docker compose $*"
    docker compose "$@" 2>/dev/null </dev/null; local code=$?
    [ $code = 0 ] || echo "(exit $code)"
}
progress() { # prints a command and its progress lines, sorted because their order varies
    echo "\$ docker compose $*"
    docker compose "$@" 2>&1 </dev/null | grep -E '^ *(Container|Network|Volume|Image|Error)|: ' | grep -vE '^#|Waiting|Starting|Creating|Stopping|Removing|Recreate$|Building|Healthy' \
        | sed -E 's/[0-9.]+s *$//; s/^ +//; s/ +$//' | sort -u
}
part() { echo; echo "## $*"; }

mkdir -p web
echo "first page" > web/index.html
echo "seen by all" > shared.conf
printf 'TITLE=from env file\n' > web.env
cat > web/Dockerfile <<'END'
FROM busybox
ARG COLOUR
RUN echo "$COLOUR" > /colour
COPY index.html /www/
CMD ["httpd", "-f", "-h", "/www"]
END
cat > compose.yml <<END
services:
  web:
    build: {context: web, args: {COLOUR: "\${COLOUR:-green}"}}
    ports: ["127.0.0.1:$PORT:80"]
    env_file: web.env
    environment: {STORE: store}
    depends_on: {store: {condition: service_healthy}, prepare: {condition: service_completed_successfully}}
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1/"], interval: 100ms, retries: 600}
    networks: {front: {aliases: [site]}, back: {}}
    configs: [{source: conf, target: /etc/shared.conf}]
    secrets: [word]
    volumes: ["./shared.conf:/in/shared.conf:ro"]
    stop_grace_period: 0s
  store:
    image: busybox
    command: sh -c 'cat /data/prepared > /tmp/ready; exec sleep 1000'
    healthcheck: {test: "test -e /tmp/ready", interval: 100ms, retries: 600}
    volumes: ["data:/data"]
    networks: [back]
    depends_on: {prepare: {condition: service_completed_successfully}}
    stop_grace_period: 0s
    labels: {role: store}
  prepare:
    image: busybox
    command: sh -c 'echo prepared > /data/prepared; echo done'
    volumes: ["data:/data"]
    networks: [back]
  worker:
    image: busybox
    command: sh -c 'echo working; exec sleep 1000'
    profiles: [more]
    stop_grace_period: 0s
    network_mode: none
networks: {front: {}, back: {internal: true}}
volumes: {data: {}}
configs: {conf: {content: "made from text"}}
secrets: {word: {file: shared.conf}}
END

part "Up"
c config --services | sort
c build -q
progress up -d --wait
c ps --format '{{.Service}} {{.State}} {{.Health}} {{.Ports}}' | sort
c ps -a --format '{{.Name}} {{.State}} {{.ExitCode}}' | sort
wget -qO- "http://127.0.0.1:$PORT/"
c port web 80
c images --format json | tr '{' '\n' | grep -o '"Repository":"[a-z-]*"' | sort
c exec -T web sh -c 'cat /colour /etc/shared.conf /run/secrets/word /in/shared.conf; echo; echo $TITLE, $STORE'
c exec -T web sh -c 'exit 4'
c exec -T store ping -c 1 -q site
c exec -T store sh -c 'ping -c 1 -q web > /dev/null && echo reached'
c logs --no-log-prefix prepare
c logs --no-color prepare
c top store | grep -c 'sleep 1000'
docker network inspect day_back --format '{{.Internal}} {{json .Labels}}' | sed 's/"com.docker.compose.config-hash":"[0-9a-f]*"/HASH/'
docker volume inspect day_data --format '{{json .Labels}}' | sed 's/"com.docker.compose.config-hash":"[0-9a-f]*"/HASH/'

part "Up again, with and without changes"
progress up -d
echo "second page" > web/index.html
progress up -d --build --wait
wget -qO- "http://127.0.0.1:$PORT/"
COLOUR=red progress up -d --build web
c exec -T web cat /colour
sed -i 's/role: store/role: keeper/' compose.yml
progress up -d --wait
docker ps --filter label=role=keeper --format '{{.Names}}'
c exec -T store cat /data/prepared
echo copied > file
c cp file store:/tmp/file
c exec -T store cat /tmp/file
c run --rm --no-deps -T -e X=1 prepare sh -c 'echo run $X; hostname | wc -c'
c run --rm -T web sh -c 'exit 5'

part "Stopping, scaling, profiles"
progress pause store
c ps --format '{{.Service}} {{.State}}' | sort
progress unpause store
progress restart web
progress stop web
c ps -a --format '{{.Service}} {{.State}}' | sort
progress start web
progress kill store
progress --profile more up -d --scale worker=3
c --profile more ps worker --format '{{.Name}}' | sort
progress --profile more up -d --scale worker=1
c --profile more ps worker --format '{{.Name}}' | sort
c --profile more logs --no-color worker
c ls --format json | sed 's/"ConfigFiles":"[^"]*"/FILES/'
progress rm -sf store
c up nosuch

part "Down"
progress --profile more down -v --rmi local
c ps -aq
docker network ls -q --filter label=com.docker.compose.project=day
docker volume ls -q --filter label=com.docker.compose.project=day
docker images -q day-web

part "A service as build context, replicas on a range of ports, and a one-off container that outlasts its network"
cat > compose.yml <<END
services:
  base:
    build: {context: web, dockerfile_inline: "FROM busybox\nENV FROM_BASE=inherited\nRUN echo built > /file"}
  app:
    build:
      context: web
      dockerfile_inline: "FROM localhost/base\nCOPY --from=localhost/base /file /copy"
      additional_contexts: {localhost/base: "service:base"}
    command: sleep 1000
    scale: 2
    ports: ["127.0.0.1:$PORT-$((PORT + 1)):80"]
    networks: {default: {interface_name: lan0}}
    stop_grace_period: 0s
END
DOCKER_BUILDKIT=1 docker compose build app 2>&1 | grep -o 'naming to .*day-app' | sort -u
progress up -d app
progress up -d --force-recreate app
docker compose ps --format '{{.Ports}}' app | sort -u | wc -l
c run --name leftover -T app sh -c 'echo $FROM_BASE; cat /copy; ls -d /sys/class/net/lan0' | grep '^[^#]'
c down
docker network ls -q --filter label=com.docker.compose.project=day
docker start leftover 2>&1 | grep -c 'network .* not found'
docker inspect leftover --format '{{.State.Status}}'
docker logs leftover | wc -l
c down --remove-orphans --rmi local
