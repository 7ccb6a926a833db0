# Docker's CLI finds each container by the name that `ps` prints.
files:
  compose.yml: |
    services:
      web: {image: scenario, command: sleep 600, init: true, hostname: front, scale: 2}
      db: {image: scenario, command: sleep 600, init: true, hostname: back, container_name: ledger}
steps:
  - run: compose up -d
  - run: compose ps --format '{{.Name}}' | sort
    prints: |
      ledger
      printed-names-web-1
      printed-names-web-2
  - run: docker exec ledger hostname
    prints: back
  - run: docker exec printed-names-web-2 hostname
    prints: front
