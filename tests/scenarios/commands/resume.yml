# `stop` and `start` keep a container with its id and files, and `down` discards it.
files:
  compose.yml: |
    services:
      app: {image: scenario, command: sleep 600, init: true}
steps:
  - run: compose up -d
  - run: compose exec -T app sh -c 'echo draft > /notes'
  - run: compose ps --quiet app | grep . > id
  - run: compose stop
  - run: compose ps --all --format '{{.State}}'
    prints: exited
  - run: compose start
  - run: compose exec -T app cat /notes
    prints: draft
  - run: compose ps --quiet app | diff id -
  - run: compose down && compose up -d
  - run: compose exec -T app cat /notes
    exits: 1
    mentions: No such file
