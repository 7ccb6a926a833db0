# `run -d` returns after the start, takes variables from the env file, and its container can be entered.
files:
  compose.yml: |
    services:
      job: {image: scenario, environment: {STAGE: production}}
  staging.env: |
    STAGE=staging
steps:
  - run: compose run -d --rm job /no/such/program
    exits: 1
  - run: compose --env-file staging.env run -d --rm --name oneoffs-report -e STAGE job cat  # its input stays open
  - run: compose exec -T job sh -c 'echo $STAGE'
    prints: staging
  - run: docker kill oneoffs-report
  - until: test -z "$(compose ps -aq)"
