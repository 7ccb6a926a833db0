# The settings of a container's process, and the namespaces that containers share.
services:
  plain:
    image: scenario
  tuned:
    image: scenario
    entrypoint: [/bin/sh, /bin/main]
    command: one "two words" '$$three'
    user: app
    group_add: [audio, "99"]
    working_dir: /new/directory
    hostname: box
    domainname: example.test
    env_file: [first.env, {path: missing.env, required: false}]
    environment:
      OVERRIDDEN: file
      UNSET:
      EMPTY: ""
      NUMBER: 1.50
      DOLLAR: $$HOME
      LINES_OF_TEXT: "a\nb"
      dotted.name: dot
      BRACES: "{{.Name}} {{ value }}"
    extra_hosts: ["db:10.1.2.3", "db:10.1.2.4", "six=::2", "host.docker.internal:host-gateway"]
    dns: [127.0.0.9]
    dns_search: [corp.test, other.test]
    dns_opt: ["ndots:3", "timeout:1"]
    ulimits: {nofile: {soft: 100, hard: 200}, core: 0, nproc: 5000}
    sysctls: {net.core.somaxconn: 321, kernel.msgmax: 4096, net.ipv4.ip_unprivileged_port_start: 500}
    cap_add: [NET_ADMIN]
    cap_drop: [CHOWN, cap_mknod]
    security_opt: ["no-new-privileges:true"]
    read_only: true
    shm_size: 8m
    tmpfs: [/run, "/sized:size=1m,mode=0700,uid=1234,exec", /empty]
    devices: ["/dev/full:/dev/other:r"]
    oom_score_adj: 123
    mem_limit: 64m
    pids_limit: 50
    cpus: 0.5
    post_start:
      - command: [sh, -c, 'echo "$$(id -u) $$PWD $$HOOK $$OVERRIDDEN" > /dev/shm/hook']
        user: "9"
        working_dir: /bin
        environment: {HOOK: set}
  numeric:
    image: scenario
    user: "4321"
    init: true
    tty: true
    stdin_open: true
    hostname: full.example.test
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE]
    network_mode: none
    extra_hosts: {db: 10.1.2.3}
    security_opt: [seccomp=unconfined]
    deploy: {resources: {limits: {memory: 32M, pids: 40, cpus: "0.25"}}}
  donor:
    image: scenario
    user: "app:extra"
    hostname: donor
    ipc: shareable
    shm_size: 1m
    extra_hosts: ["db:10.1.2.3"]
    dns_search: [donor.test]
    environment: {ROLE: donor, SERVE: "1", HOME: /elsewhere, HOSTNAME: mine, PATH: /bin}
    command: [main, donor]
    deploy: {placement: {constraints: ["node.role==${SECOND_NODE:-manager}"]}}
  guest:
    image: scenario
    pid: service:donor
    ipc: service:donor
    network_mode: service:donor
  host:
    image: scenario
    network_mode: host
    stdin_open: true
    extra_hosts: ["db:10.1.2.3"]
    dns: [127.0.0.9]
    dns_search: [corp.test]
    entrypoint: main
