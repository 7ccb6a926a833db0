#!/usr/bin/env bash
# A session of Docker's CLI on a swarm: secrets, configs, a stack, and services that are scaled, updated and rolled back.
# Needs DOCKER_HOST, docker on the PATH, the image `busybox` in the engine, PORT (free) and an empty working folder.
set -u
source "$(dirname "$0")/cli_functions.sh"

mkdir app && echo "hello from the image" > app/index.html && echo seen > page
printf 'FROM busybox\nCOPY index.html /site/greeting\nCMD ["httpd", "-f", "-h", "/site"]\n' > app/Dockerfile
quiet build -t app:1 app

part "Services"
fast=(--detach --stop-grace-period 0s --update-monitor 10ms)
d secret create token "$PWD/page"
d config create motd "$PWD/page"
d secret create token "$PWD/page"
d network create -d overlay --attachable front
quiet service create --name api "${fast[@]}" --replicas 2 --endpoint-mode dnsrr --network front --secret token --config source=motd,target=/motd \
    --env MODE=live --label team=a --container-label role=api --limit-memory 64m --restart-condition any busybox \
    sh -c 'cat /motd /run/secrets/token; exec sleep 1000'; echo "created: $?"
replicas() { docker service ls --filter "name=$1" --format '{{.Replicas}}' | grep -qx "$2"; }
export -f replicas
until_ replicas api 2/2
d service ls --format '{{.Name}} {{.Mode}} {{.Replicas}} {{.Image}} {{.Ports}}'
d service ps api --format '{{.Name}} {{.DesiredState}} {{.Error}}' | sort
d service ps api --format '{{.CurrentState}}' | sed 's/ing .*/ing/' | sort -u
d service inspect api --format '{{json .Spec.TaskTemplate.ContainerSpec.Env}} {{json .Spec.Labels}} {{json .Spec.Mode}} {{json .Spec.TaskTemplate.Resources.Limits}} {{json .Spec.TaskTemplate.RestartPolicy.Condition}}'
d service inspect --pretty api | sed 's/@sha256.*//' | grep -vE '^(ID|Networks| *Delay| *Monitoring)|UpdateStatus|Started|Completed'
until_ sh -c '[ $(docker service logs --raw api 2>/dev/null | wc -l) = 4 ]'
d service logs --raw api | sort | uniq -c
quiet service scale -d api=3; until_ replicas api 3/3
d ps --filter label=com.docker.swarm.service.name=api --format '{{.Names}} {{.Label "role"}}' | sed 's/\.[a-z0-9]* / /' | sort
quiet service update -d --env-add MODE=test --replicas 1 api; until_ replicas api 1/1
until_ sh -c 'docker service inspect api -f "{{.UpdateStatus.State}}" | grep -qx completed'
d service inspect api --format '{{json .Spec.TaskTemplate.ContainerSpec.Env}} {{.UpdateStatus.State}} {{.UpdateStatus.Message}}'
quiet service rollback -d api
until_ sh -c 'docker service inspect api -f "{{.UpdateStatus.State}}" | grep -qx rollback_completed'
d service inspect api --format '{{json .Spec.TaskTemplate.ContainerSpec.Env}}'
d secret rm token
d service rm api
d service rm api
d service inspect api
d node ls --format '{{.Status}} {{.Availability}} {{.ManagerStatus}}'
d node update --label-add rack=1 "$(docker node ls -q)" | wc -l
d node inspect self --format '{{json .Spec.Labels}} {{.Spec.Role}} {{.Status.State}}'
d node update --label-rm rack "$(docker node ls -q)" | wc -l

part "A stack"
cat > stack.yml <<END
services:
  web:
    image: app:1
    ports: [{target: 80, published: $PORT, mode: host}]
    deploy: {endpoint_mode: dnsrr}
    networks: [site]
    stop_grace_period: 0s
  cache:
    image: busybox
    command: sleep 1000
    environment: {SIZE: "5"}
    deploy: {endpoint_mode: dnsrr, replicas: 2}
    secrets: [word]
    stop_grace_period: 0s
secrets: {word: {file: ./page}}
networks: {site: {}}
END
d stack deploy --detach -c stack.yml day | grep -E '^(Creating|Updating)' | sort
until_ replicas day_web 1/1; until_ replicas day_cache 2/2
d stack ls
d stack services day --format '{{.Name}} {{.Mode}} {{.Replicas}} {{.Image}} {{.Ports}}'
until_ wget -qO- "http://127.0.0.1:$PORT/greeting"
wget -qO- "http://127.0.0.1:$PORT/greeting"
d stack deploy --detach -c stack.yml day | grep -E '^(Creating|Updating)' | sort | sed 's/(id: .*)/(id: ID)/'
sleep 0.5
d stack ps day --format '{{.Name}} {{.DesiredState}} {{.Image}}' | sort
d stack rm day | sort
until_ sh -c '[ -z "$(docker ps -q --filter label=com.docker.stack.namespace=day)" ]'
d stack ls -q
d config rm motd
until_ docker secret rm token; until_ docker network rm front
d rmi -f app:1 | sed 's/sha256:.*/ID/' | sort -u | wc -l
