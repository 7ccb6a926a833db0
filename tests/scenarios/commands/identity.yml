# A container keeps its name, id and files from `create` until it is recreated, also while it is unhealthy.
files:
  compose.yml: |
    services:
      app:
        image: scenario
        command: sh -c "echo run >> /runs; echo hello; exec sleep 600"
        init: true
        container_name: identity-main
        healthcheck: {test: "test ! -e /ill", interval: 0.3s, retries: 1}
steps:
  - run: compose create && compose ps -aq > id && docker inspect -f '{{.Name}} {{.State.Status}}' $(cat id)
    prints: /identity-main created
  - run: compose start
  - until: docker logs identity-main | grep hello
  - run: compose stop && docker start identity-main
  - until: test $(docker logs identity-main | wc -l) = 2
  - run: docker stop identity-main && compose up --wait
  - run: docker ps -aq --no-trunc -f label=com.docker.compose.project=identity | cmp - id
  - run: docker exec $(cat id) touch /ill
  - until: compose ps | grep unhealthy
  - run: docker exec identity-main grep -c run /runs
    prints: "3"
  - run: compose up --wait
    exits: 1
    mentions: is unhealthy
  - run: compose up --wait --force-recreate
  - run: docker rm -f identity-main > /dev/null && compose ps -aq | wc -l
    prints: "0"
