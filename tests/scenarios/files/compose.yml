# Volumes, bind mounts, secrets and configs.
services:
  owner:
    image: scenario-volume
    volumes:
      - filled:/seed/sub
      - owned:/empty
      - {type: volume, source: bare, target: /home, volume: {nocopy: true}}
      - fresh:/new/place
      - /new/place/anonymous
      - memory:/memory
      - ./site:/site:ro
      - ./site/page:/single/page:ro
      - ./data:/data
      - ./missing:/missing
    secrets:
      - token
      - {source: token, target: renamed}
      - {source: token, target: /etc/token, uid: "7", gid: "8", mode: 0o400}
    configs:
      - inline
      - {source: inline, target: /etc/deep/inline, uid: "5", gid: "6", mode: 0o440}
      - {source: script, target: /bin/script}
      - {source: inline, target: /new/place/config}
    healthcheck: {test: "echo sub > /new/place/file && mkdir -p /new/place/part && touch /new/place/part/inner", interval: 1s}
  borrower:
    image: scenario
    volumes_from: [owner]
  reader:
    image: scenario
    user: app
    depends_on: {owner: {condition: service_healthy}}
    volumes:
      - filled:/filled:ro
      - {type: volume, source: fresh, target: /part, volume: {subpath: part}}
      - unowned:/unowned
      - {type: tmpfs, target: /scratch, tmpfs: {size: 2m, mode: 0o1770}}
      - {type: tmpfs, target: /default}
      - ./data:/data
      - ./site/page:/run/secrets/bound:ro
      - {type: image, source: scenario, target: /image, image: {subpath: seed}}
    secrets: [token]
    configs: [{source: inline, target: /run/secrets/config}]
volumes:
  filled:
  owned:
  bare:
  fresh:
  unowned:
  memory: {driver_opts: {type: tmpfs, device: tmpfs, o: "size=3m,uid=1234"}}
secrets:
  token: {file: ./token}
configs:
  inline: {content: "project ${COMPOSE_PROJECT_NAME}, {{ braces }}"}
  script: {file: ./script}
