# A command reports the start that it asked for. What it could not start stays created, also once the obstacle has gone.
files:
  shared/.keep: ""
  compose.yml: |
    x-base: &base {image: scenario, init: true, volumes: [./shared:/shared]}
    services:
      typo: {image: scenario, command: htpd, restart: unless-stopped}
      db:
        <<: *base
        command: sleep 600
        healthcheck: {test: test -e /shared/well, interval: 1s, retries: 2}
      web: {<<: *base, command: sleep 600, depends_on: {db: {condition: service_healthy}}}
      crashing:
        <<: *base
        command: sh -c 'exit 3'
        restart: always
        healthcheck: {test: "false", interval: 1s, retries: 600}
      reader: {<<: *base, command: sleep 600, depends_on: {crashing: {condition: service_healthy}}}
      first: {<<: *base, command: sh -c 'until test -e /shared/ready; do sleep 0.2; done; echo finished'}
      tests: {<<: *base, command: sh -c 'trap "exit 7" TERM; touch /shared/ready; while :; do sleep 0.2; done'}
steps:
  - run: compose up -d typo
    exits: 1
    mentions: htpd
  - run: compose up -d web
    exits: 1
    mentions: db-1 is unhealthy
  - run: touch shared/well
  - until: compose ps db | grep -q '(healthy)'
  - run: sleep 2; compose ps --all --status created --services | grep -x web
  - run: compose up -d web && rm shared/well
  - until: compose ps db | grep -q unhealthy
  - run: compose up -d web
    exits: 1
    mentions: db-1 is unhealthy
  - run: timeout 60 compose up -d reader
    exits: 1
    mentions: "dependency failed to start: container failures-crashing-1"
  - run: compose up --exit-code-from tests first tests
    exits: 7
  - run: |
      rm shared/ready; compose start first
      timeout 60 compose logs --follow first > log & follower=$!
      timeout 60 sh -c 'until grep -q finished log; do sleep 0.2; done'
      touch shared/ready; wait $follower; grep -c finished log
    prints: 2
