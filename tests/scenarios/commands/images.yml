# A container becomes an archive and an image, and that image runs by its id.
files:
  compose.yml: |
    services:
      notes:
        image: ${IMAGE:-scenario}
        pull_policy: never
        command: sleep 600
        init: true
steps:
  - run: compose pull
    mentions: Skipped
  - run: compose up -d && compose exec -T notes sh -c 'echo milk >/list'
  - run: compose export -o notes.tar notes && tar -xOf notes.tar list
    prints: milk
  - run: compose commit -c 'ENV SHOP=corner' notes images-saved
  - run: echo "IMAGE=$(docker image inspect -f '{{.Id}}' images-saved | cut -d':' -f2)" >.env
  - run: compose run --rm -T notes sh -c 'echo $SHOP $(cat /list)'
    prints: corner milk
  - until: docker image rm images-saved
