# A service with a profile stays out of `up`, but runs when a command names it.
files:
  compose.yml: |
    services:
      db: {image: scenario, command: sleep 600, init: true}
      migrate: {image: scenario, command: echo migrated, profiles: [tools], depends_on: [db]}
      seed: {image: scenario, command: echo seeded, profiles: [tools]}
steps:
  - run: compose up -d
  - run: compose ps --all --services
    prints: db
  - run: compose run --rm migrate
    prints: migrated
  - run: compose ps --all --services
    prints: db
