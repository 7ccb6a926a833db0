services:
  db:
    build: .
    environment: {KEPT: "1", BOTH: one}
    command: [one]
    ports: ["80:80"]
    volumes: ["./one:/one", "data:/data"]
    labels: {from: one}
  shared: {image: one, user: one}
volumes:
  data:
