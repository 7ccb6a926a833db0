#!/usr/bin/env bash
# A session of Docker's CLI: the everyday commands of a developer and an operator. Every command is
# printed with its output, so that two engines can be compared.
# Needs DOCKER_HOST, docker on the PATH, the image `busybox` in the engine, PORT (free) and an empty working folder.
set -u
source "$(dirname "$0")/cli_functions.sh"

part "Images"
mkdir -p app/skipped
echo "hello from the image" > app/index.html
echo no > app/skipped/file
echo skipped > app/.dockerignore
cat > app/Dockerfile <<'END'
FROM busybox AS made
ARG GREETING=none
RUN mkdir -p /site && echo "$GREETING" > /site/greeting
FROM busybox
LABEL org.example.team=web
ENV MODE=production
WORKDIR /site
COPY --from=made /site/greeting .
COPY . .
EXPOSE 80
HEALTHCHECK --interval=100ms CMD wget -qO- http://127.0.0.1/ > /dev/null
STOPSIGNAL SIGTERM
ENTRYPOINT ["httpd"]
CMD ["-f", "-h", "/site"]
END
quiet build -t app:1 --build-arg GREETING=moin app; echo "built: $?"
d images --format '{{.Repository}}:{{.Tag}}' app
d image inspect app:1 --format '{{json .Config.Cmd}} {{json .Config.Entrypoint}} {{json .Config.Env}} {{.Config.WorkingDir}} {{json .Config.Labels}} {{json .Config.ExposedPorts}} {{json .Config.Healthcheck}} {{.Config.StopSignal}} {{.Os}}'
d tag app:1 registry.example:5000/team/app:stable
d images --format '{{.Repository}}:{{.Tag}}' --filter reference='*/team/*'
d image inspect --format '{{json .RepoTags}}' app:1
d save -o app.tar app:1
tar -tf app.tar manifest.json
d rmi registry.example:5000/team/app:stable
quiet rmi app:1
d image inspect app:1
d load -q -i app.tar
d history --format '{{.CreatedBy}}' app:1 | sed 's/.*#(nop) *//; s/", "/" "/g' | head -3
d rmi nosuch

part "A web server"
d run -d --name web -p "127.0.0.1:$PORT:80" -v pages:/data -e COLOUR=blue --label tier=front --restart unless-stopped \
    --memory 64m --cpus 0.5 --hostname webhost app:1
until_ sh -c 'docker inspect -f "{{.State.Health.Status}}" web | grep -qx healthy'
d ps --format '{{.Names}} {{.Image}} {{.Command}} {{.State}} {{.Ports}} {{.Label "tier"}} {{.Mounts}} {{.Networks}}'
d ps --format '{{.Status}}'
d port web
d port web 80/tcp
d port web 81
wget -qO- "http://127.0.0.1:$PORT/greeting"
d exec web cat /site/index.html
d exec -e MORE=x -w /tmp -u 1000:1000 web sh -c 'pwd; id -u; id -g; echo $COLOUR $MORE; hostname'
d exec web sh -c 'echo out; exit 7'
d exec web sh -c 'echo err >&2'
d exec web nosuch | sed 's/^OCI runtime exec failed: //; s/\r//'
d exec nosuch true
d top web -o pid,args | sed 's/^[0-9]* *//' | grep -v -e wget -e runc -e crun
d inspect web --format '{{.Name}} {{.Path}} {{json .Args}} {{.HostConfig.Memory}} {{.HostConfig.NanoCpus}} {{json .HostConfig.RestartPolicy}} {{json .HostConfig.PortBindings}} {{json .NetworkSettings.Ports}} {{json .HostConfig.Binds}} {{.Config.Hostname}} {{json .Config.Labels}}'
d inspect web --format '{{range .Mounts}}{{.Type}} {{.Name}} {{.Destination}} {{.Driver}} {{.RW}} {{.Mode}}{{end}}'
d inspect web --format '{{json .State.Running}} {{.State.Status}} {{.State.ExitCode}} {{.State.OOMKilled}} {{.RestartCount}} {{.Platform}}'
d update --memory 96m --memory-swap 96m web
d inspect web --format '{{.HostConfig.Memory}}'
echo changed > page && d cp page web:/site/index.html
wget -qO- "http://127.0.0.1:$PORT/"
d cp web:/site/greeting fetched && cat fetched
d cp web:/nosuch .
docker cp web:/site - | tar -t | sort
d diff web | grep -v /data | sort
d commit -m "a change" web app:2
d run --rm --entrypoint cat app:2 /site/index.html
d pause web
d ps --format '{{.State}} {{.Status}}' | sed 's/Up .*(Pa/Up (Pa/'
d pause web
d unpause web
d restart -t 1 web
d rename web shop
d stats --no-stream --format '{{.Name}} {{.MemUsage}}' shop | sed 's/[0-9.]*[kKM]*i*B \//USED \//'
d stop -t 1 shop
d ps -a --filter name=shop --format '{{.Names}} {{.State}}'
d start shop
d kill shop
d kill shop
d wait shop
d rm shop
d rm shop
d volume rm pages

part "Jobs"
d run --rm busybox echo once
d run --rm busybox sh -c 'exit 3'
d run --name wrong busybox nosuch | sed 's/daemon: .*exec: /daemon: exec: /'
d ps -a --filter name=wrong --format '{{.Status}}' | sed 's/(\([0-9]*\)).*/(\1)/'
d rm wrong
d run --rm "127.0.0.1:$PORT/nosuch:1" true | head -2
echo '$ echo typed | docker run -i'
echo typed | docker run -i --rm busybox sed 's/^/> /'
d run --rm -w /tmp -u 12:34 --env-file <(printf 'A=1\n# no\nB=two words\n') busybox sh -c 'pwd; id -u; id -g; echo "$A $B"'
d run --rm --read-only --tmpfs /scratch busybox sh -c 'touch /x 2>&1; touch /scratch/x && echo written'
d run --rm --cap-drop ALL --security-opt no-new-privileges busybox sh -c 'grep -E "CapEff|NoNew" /proc/self/status'
d run --rm --add-host db:10.1.2.3 --dns 10.9.9.9 busybox sh -c 'grep -w db /etc/hosts; grep -c ^nameserver /etc/resolv.conf'
d run --rm --network none busybox sh -c 'ls /sys/class/net'
d run --rm --ulimit nofile=100:200 --pids-limit 50 busybox sh -c 'ulimit -n'
d run --rm --mount type=bind,src="$PWD/app",dst=/in,readonly busybox sh -c 'ls /in; touch /in/x 2>&1'
d run --rm --mount type=bind,src=/nosuch/folder,dst=/in busybox true
d run --rm --init busybox sh -c 'ps -o pid,comm | grep -c init'
d create --name job -v "$PWD:/work" busybox sh -c 'echo result > /tmp/result; echo said; echo warned >&2'
# Sorted, because no engine keeps the order between a container's stdout and its stderr.
d start -a job | sort
d cp job:/tmp/result . && cat result
d logs job | sort
d logs -t job | sed 's/^[0-9]*-[0-9T:.Z-]* /TIME /' | sort
d inspect job --format '{{.State.Status}} {{.State.ExitCode}}'
d export -o job.tar job && tar -tf job.tar | grep result
d import -c 'CMD ["cat", "/tmp/result"]' job.tar ofjob:1
d run --rm ofjob:1
d rm job
d run -d --name loud busybox sh -c 'for i in 1 2 3 4 5; do echo line $i; done; sleep 100'
until_ sh -c 'docker logs loud | grep -q 5'
d logs --tail 2 loud
d logs --since 1h --tail 1 loud
{ head -1; kill $!; } < <(exec docker logs -f --tail 1 loud)
d rm loud
d rm -f loud

part "Networks"
d network create --subnet 10.77.0.0/24 --label of=day inner
d network create inner
d network ls --filter label=of=day --format '{{.Name}}'
d network inspect inner --format '{{range .IPAM.Config}}{{.Subnet}}{{end}} {{.Internal}} {{.Attachable}} {{json .Labels}}'
d run -d --name db --network inner --network-alias store --ip 10.77.0.50 busybox sleep 1000
d run --rm --network inner busybox ping -c 1 -q store | grep received
d run --rm busybox ping -c 1 -W 1 store
d run -d --name open -p "$PORT:80" app:1
until_ wget -qO- "http://127.0.0.1:$PORT/greeting"
d run --rm busybox sh -c 'wget -qO- "http://$(ip route | sed -n "s/default via \([0-9.]*\).*/\1/p"):$0/greeting"' "$PORT"
d rm -f open
d run -d --name other busybox sleep 1000
d network connect --alias friend inner other
d exec db ping -c 1 -q friend | grep received
d network inspect inner --format '{{range .Containers}}{{.Name}} {{end}}' | tr ' ' '\n' | sort
d inspect db --format '{{range $name, $each := .NetworkSettings.Networks}}{{$name}} {{$each.IPAddress}} {{$each.IPPrefixLen}} {{$each.Gateway}} {{json $each.Aliases}} {{json $each.IPAMConfig}}{{end}}'
d network rm inner | sed 's/(name:.*)/(db and other)/'
d network disconnect inner other
d network disconnect inner other
d rm -f db other
d network rm inner
d network rm inner
d network inspect bridge --format '{{.Name}} {{.Driver}}'

part "Volumes"
d volume create --label of=day notes
d volume create notes
d volume ls --filter label=of=day --format '{{.Name}} {{.Driver}}'
d volume inspect notes --format '{{.Name}} {{.Driver}} {{json .Labels}} {{json .Options}} {{.Scope}}'
d run --rm -v notes:/n busybox sh -c 'echo kept > /n/file'
d run -d --name holder -v notes:/n:ro busybox sleep 1000
d exec holder cat /n/file
d exec holder touch /n/other
d volume rm notes
d run --rm --volumes-from holder busybox cat /n/file
d rm -f -v holder
d volume rm notes
d volume rm notes
d volume inspect notes

part "Cleanup"
d rmi app:2 ofjob:1 | sed 's/sha256:.*/ID/' | sort -u
d container prune -f
d volume prune -f | tail -1
d network prune -f
d ps -aq
d rmi -f app:1 | sed 's/sha256:.*/ID/' | sort -u
