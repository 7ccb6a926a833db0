"""A stack that sets Compose's container fields, and where the other fields are tested."""

STACK = """
services:
  all:
    image: busybox
    command: [sh, -c, "trap 'exit 0' TERM; while :; do sleep 1 & wait $!; done"]
    hostname: myhost
    domainname: example.test
    user: "12:34"
    group_add: ["29", "99"]
    working_dir: /new/dir
    environment: {A: "1", B: "two words"}
    ulimits: {nofile: {soft: 100, hard: 200}, core: 0}
    sysctls: {net.core.somaxconn: "321"}
    shm_size: 8m
    pids_limit: 50
    read_only: true
    tmpfs: ["/t1:size=1m,mode=1777", "/t2:exec,mode=0700,uid=12,gid=34"]
    init: true
    extra_hosts: ["db:10.1.2.3"]
    dns_search: ["corp.test"]
    dns_opt: ["ndots:3"]
    cap_add: [NET_ADMIN]
    cap_drop: [CHOWN, MKNOD]
    security_opt: ["no-new-privileges:true"]
    devices: ["/dev/full:/dev/myfull:r"]
    oom_score_adj: 123
    deploy: {resources: {limits: {cpus: "0.5", memory: 64M}}}
  privileged:
    image: busybox
    privileged: true
    command: [sleep, "1000"]
    stop_signal: KILL
  plain:
    image: busybox
    security_opt: ["seccomp=unconfined"]
    tty: true
    command: [sleep, "1000"]
    stop_signal: KILL
  image:
    image: fields
    stop_grace_period: 60s
  donor:
    image: busybox
    hostname: donor
    ipc: shareable
    shm_size: 1m
    command: [sleep, "4321"]
    stop_signal: KILL
  guest:
    image: busybox
    pid: service:donor
    ipc: service:donor
    uts: service:donor
    network_mode: service:donor
    command: [sleep, "1000"]
    stop_signal: KILL
  more:
    image: busybox
    platform: linux/amd64
    entrypoint: [sh, -c]
    command: ["sleep 1000"]
    stop_signal: KILL
    stdin_open: true
    env_file: more.env
    labels: {my.label: mine}
    annotations: {my.annotation: mine}
    cpuset: "0"
    cpu_shares: 512
    cpu_period: 50000
    cpu_quota: 20000
    mem_limit: 96m
    mem_reservation: 32m
    memswap_limit: 128m
    mem_swappiness: 7
    device_cgroup_rules: ["c 1:5 r"]
    mac_address: "02:00:00:00:00:06"
    networks:
      default: {}
      lan:
        interface_name: lan0
        mac_address: "02:00:00:00:00:07"
        ipv4_address: 10.99.7.7
        link_local_ips: [169.254.7.7]
    links: ["donor:friend"]
    configs: [{source: c, target: /etc/c, uid: "5", gid: "6", mode: 0440}]
    secrets: [{source: s, target: other, uid: "7", gid: "8", mode: 0400}]
    volumes:
      - {type: volume, source: v, target: /v, read_only: true}
      - {type: bind, source: ./more.env, target: /b, read_only: true}
      - /anonymous
    post_start: [{command: [sh, -c, "id -u > /dev/shm/started"], user: "9"}]
    ports: [{target: 80, mode: host}]
networks: {lan: {ipam: {config: [{subnet: 10.99.7.0/24}]}}}
volumes: {v: {}}
configs: {c: {content: open}}
secrets: {s: {content: hidden}}
"""
TESTED_ELSEWHERE = {
    "tests/integration/test_runtime_spec.py": "blkio_config cgroup cgroup_parent runtime",
    "tests/unit/node_agent/runtime/test_oci_spec.py": "cpu_rt_period cpu_rt_runtime cpus oom_kill_disable userns_mode",
    "tests/unit/node_agent/runtime/test_cdi.py": "gpus",
    "tests/integration/test_network_dns.py": "dns",
    "tests/e2e/test_orchestration.py": "depends_on healthcheck restart scale x-pyswarm",
    "tests/unit/node_agent/task/test_worker.py": "pre_start pre_stop",
    "tests/unit/node_agent/logs/test_log_forwarding.py": "logging",
    "tests/compose/corpus": "attach build container_name cpu_count develop expose extends label_file "
    "models profiles provider pull_policy use_api_socket volumes_from",
}
"""Service fields that are not visible inside a container or need a separate machine, each with the file that tests
it."""
