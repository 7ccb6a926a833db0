# What survives a crash, an update, a reboot and a removal, and how containers are stopped.
services:
  app:
    image: scenario-volume
    restart: unless-stopped
    environment: {ROLE: app, SERVE: "1", VERSION: " 1"}
    stop_signal: SIGUSR1
    tmpfs: [/scratch]
    volumes: [log:/log, /anonymous, ./data:/data, "./site:/site:ro"]
    secrets: [token]
    depends_on:
      setup: {condition: service_completed_successfully}
    post_start: [{command: [sh, -c, "echo ran >> /log/post_start"]}]
    pre_stop: [{command: [sh, -c, "echo pre_stop >> /log/app"]}]
  setup:
    image: scenario
    command: sh -c "echo ran >> /log/setup"
    volumes: [log:/log]
  stubborn:
    image: scenario
    restart: always
    environment: {ROLE: stubborn, IGNORE_TERM: "1", VERSION: " 1"}
    stop_grace_period: 1s
    volumes: [log:/log]
  follower:
    image: scenario
    restart: always
    environment: {ROLE: follower}
    depends_on: {app: {condition: service_started, restart: true}}
    volumes: [log:/log]
  bystander:
    image: scenario
    restart: always
    environment: {ROLE: bystander}
    depends_on: [app]
    volumes: [log:/log]
  client:
    image: scenario
    restart: always
    dns: [127.0.0.9]
    volumes: [notes:/notes]
    deploy: {placement: {constraints: ["node.role==${SECOND_NODE:-manager}"]}}
volumes:
  log:
  notes:
secrets:
  token: {file: ./token}
