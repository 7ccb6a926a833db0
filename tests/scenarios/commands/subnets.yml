# Replicas share a range of host ports, and follow their network to a new subnet.
files:
  compose.yml: |
    services:
      web: {image: scenario, command: sleep 600, init: true, scale: 2, ports: ["18400-18401:80"]}
    networks:
      default: {ipam: {config: [subnet: "10.${OCTET:-71}.0.0/24"]}}
steps:
  - run: compose up -d
  - run: for n in 1 2; do compose port --index $n web 80; done | sed 's/.*://' | sort | xargs
    prints: 18400 18401
  - run: OCTET=72 compose up -d
  - run: compose exec -T web hostname -i
    mentions: 10.72.0.
