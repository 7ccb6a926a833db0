services:
  traefik:
    image: traefik:v3
    command:
      - --providers.docker
      - --entryPoints.web.address=:80
      - --entryPoints.websecure.address=:443
      - --entryPoints.websecure.http.tls=true
      - --entryPoints.websecure.http.middlewares=safe@docker
    ports: ["80:80", "443:443"]
    labels:
      traefik.http.middlewares.safe.headers.frameDeny: "true"
      traefik.http.middlewares.safe.headers.stsSeconds: "600"
      traefik.http.middlewares.office.ipAllowList.sourceRange: 192.0.2.0/24
      traefik.http.middlewares.staff.basicAuth.users: ann:$$2b$$04$$r07fG3MyHxwVJY2z.TJqGeHBtAS36vz4TA36dRC7f.1rYZyok8wfW
  web:
    image: web
    labels:
      - traefik.http.services.web.loadbalancer.server.port=3000
      - traefik.http.routers.web.rule=Host(`shop.test`) || Host(`www.shop.test`)
      - traefik.http.routers.web.middlewares=bare
      - traefik.http.routers.web.priority=1
      - traefik.http.middlewares.bare.redirectregex.regex=^https?://www\.(.+)
      - traefik.http.middlewares.bare.redirectregex.replacement=https://$${1}
      - traefik.http.routers.admin.rule=Host(`shop.test`) && PathPrefix(`/admin`)
      - traefik.http.routers.admin.middlewares=staff
      - traefik.http.routers.office.rule=Host(`office.test`)
      - traefik.http.routers.office.middlewares=office
  api:
    image: api
    labels:
      - traefik.http.routers.api.rule=Host(`shop.test`) && PathPrefix(`/api`)
      - traefik.http.routers.api.middlewares=api
      - traefik.http.middlewares.api.chain.middlewares=strip,tag
      - traefik.http.middlewares.strip.stripprefix.prefixes=/api
      - traefik.http.middlewares.tag.headers.customrequestheaders.X-Tag=api
