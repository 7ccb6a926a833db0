# A command needs only the services that it names, and does not start one that has left the file.
files:
  compose.yml: |
    services:
      db: {image: scenario, command: sleep 600, init: true}
      seed: {image: scenario, command: echo seeded, profiles: [tools], depends_on: [db]}
  mail.yml: |
    services:
      mail: {image: scenario, env_file: absent.env}
steps:
  - run: compose run --rm seed
    prints: seeded
  - run: compose -f=compose.yml -f=mail.yml stop -t=0
  - run: compose -f=compose.yml -f=mail.yml up -d mail
    exits: 1
    mentions: absent.env not found
  - run: sed -i s/db/store/ compose.yml && compose up -d
    mentions: orphan
  - run: compose restart -t=0 && compose ps --format '{{.Service}}'
    prints: store
  - run: COMPOSE_REMOVE_ORPHANS=1 compose up -d && compose ps -a --format '{{.Service}}'
    prints: store
