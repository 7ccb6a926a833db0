services: {a: {image: x, networks: [n]}}
networks: {n: {name: "${EMPTY}"}}
