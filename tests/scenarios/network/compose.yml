# Names and addresses. The client runs on another node than the services that it calls.
x-server: &server
  image: scenario
  dns: [127.0.0.9] # unknown names stay in the container
  deploy: {placement: {constraints: ["node.role==${SECOND_NODE:-manager}"]}}
services:
  client:
    image: scenario
    dns: [127.0.0.9]
    environment: {ROLE: client, SERVE: "1"}
    links: ["web:linked"]
    networks:
      front: {}
      fixed: {ipv4_address: 10.99.8.8, interface_name: lan0, mac_address: "02:00:00:00:00:08", gw_priority: 10}
    deploy: {placement: {constraints: [node.role==manager]}}
  web:
    <<: *server
    environment: {ROLE: web, SERVE: "1"}
    hostname: webhost
    domainname: example.test
    networks:
      front: {aliases: [www, shop.example.test, both]}
      back: {aliases: [private]}
  db:
    <<: *server
    environment: {ROLE: db, SERVE: "1"}
    networks: [back]
  Mixed_Case.name:
    <<: *server
    container_name: named
    environment: {ROLE: mixed, SERVE: "1"}
    networks:
      front: {aliases: [both]}
      fixed: {ipv4_address: 10.99.8.9}
  pool:
    image: scenario
    dns: [127.0.0.9]
    environment: {ROLE: pool, SERVE: "1"}
    networks: [front]
    scale: 2
networks:
  front:
  back: {internal: true}
  fixed:
    driver_opts: {com.docker.network.driver.mtu: 1300}
    ipam: {config: [{subnet: 10.99.8.0/24, gateway: 10.99.8.254}]}
