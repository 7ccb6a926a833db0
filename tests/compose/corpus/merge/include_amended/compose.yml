include: [sub/one.yml, sub/two.yml]
services:
  db:
    environment: {ADDED: "1", BOTH: main}
    command: [main]
    ports: !override ["81:81"]
    volumes: ["./main:/main"]
    labels: !reset {}
  copy:
    extends: shared
volumes:
  data: {labels: {from: main}}
