# Traefik reads the service's labels with its swarm provider, and the containers' labels with its docker provider.
services:
  traefik:
    image: web
    command:
      - /traefik
      - --global.checkNewVersion=false
      - --global.sendAnonymousUsage=false
      - --entryPoints.web.address=:80
      - --providers.docker.exposedByDefault=false
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.refreshSeconds=1
    ports: ["8080:80"]
    volumes:
      - ${TRAEFIK}:/traefik:ro
      - /lib64/ld-linux-x86-64.so.2:/lib64/ld-linux-x86-64.so.2:ro
      - /var/run/docker.sock:/var/run/docker.sock:ro
    stop_grace_period: 0s
  app:
    image: web
    command: httpd -f -h /www
    environment:
      NODE: "{{.Node.Hostname}}-${RELEASE}"
    stop_grace_period: 0s
    labels:
      traefik.enable: "true"
      traefik.http.routers.app.rule: Host(`docker.test`)
      traefik.http.services.app.loadbalancer.server.port: "80"
    deploy:
      replicas: 2
      placement: {max_replicas_per_node: 1}
      labels:
        traefik.enable: "true"
        traefik.http.routers.app.rule: Host(`swarm.test`)
        traefik.http.services.app.loadbalancer.server.port: "80"
