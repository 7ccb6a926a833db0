# `pre_start` runs once for all replicas, in a container of its own. A failed hook fails the command.
# The hooks name their user: pyswarm would give them the service's, and Docker Compose 5.5.1 the image's.
files:
  compose.yml: |
    services:
      web:
        image: scenario
        command: sleep 600
        init: true
        scale: 2
        user: "9"
        environment: {STEP: migrate}
        volumes: [data:/data]
        pre_start:
          - {user: "0", command: [sh, -c, "touch /scratch; echo $$STEP >> /data/steps"]}
          - {user: "0", image: scenario, environment: {STEP: seed}, command: [sh, -c, "test ! -e /scratch && echo $$STEP >> /data/steps"]}
      broken:
        image: scenario
        command: sleep 600
        init: true
        restart: always
        post_start: [{command: [sh, -c, "exit 3"]}]
    volumes: {data: }
steps:
  - run: compose up -d web
  - run: compose exec -T web sh -c 'test ! -e /scratch && xargs < /data/steps'
    prints: migrate seed
  - run: compose stop web && compose start web
  - run: compose exec -T web sh -c 'xargs < /data/steps'
    prints: migrate seed migrate seed
  - run: compose up -d broken
    exits: 1
    mentions: hook exited with status 3
