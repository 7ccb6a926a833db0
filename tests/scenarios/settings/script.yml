steps:
- name: start
  do: [up]
  until:
    tuned: test -s /dev/shm/hook
    guest: test "$(ask 127.0.0.1)" = donor
  observe:
    plain: |
      id
      status Groups
      status CapEff
      status CapBnd
      status CapInh
      status NoNewPrivs
      status Seccomp
      status Umask
      umask
      readlink /proc/1/cwd
      tr '\0' '\n' < /proc/1/environ | grep -v ^HOSTNAME= | sort
      env | grep -v ^HOSTNAME= | sort
      for fd in 0 1 2; do readlink /proc/1/fd/$fd | cut -d: -f1; done
      try 'echo > /proc/1/fd/1'
      try "su app -c 'echo > /dev/stdout'"
      hostname | grep -cE '^[0-9a-f]{12}$'
      try 'test $HOSTNAME = $(hostname) -a $HOSTNAME = $(cat /etc/hostname)'
      try 'test $(hostname -i) = $(address)'
      sed "s/$(address)/ADDRESS/; s/$(hostname)/HOSTNAME/" /etc/hosts
      grep -E '^nameserver' /etc/resolv.conf
      grep -o 'ndots:.*' /etc/resolv.conf
      stat -c '%n %a %u:%g' / /etc/hosts /etc/hostname /etc/resolv.conf /tmp /dev/shm /dev/mqueue
      try 'echo >> /etc/hosts && echo >> /etc/resolv.conf && echo >> /etc/hostname'
      try 'test -f /.dockerenv'
      try 'test -e /run/.containerenv'
      readlink /etc/mtab
      ls -A /run
      ls /dev | grep -v core | xargs
      mounted /
      mounted /dev/shm
      mounted /sys
      ls /sys/class/net | grep -E '^(eth|lo)' | xargs
      cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/net/ipv4/ping_group_range
      try 'ping -c 1 127.0.0.1'
      try 'ping6 -c 1 ::1'
      try 'mknod /tmp/null c 1 3 && echo > /tmp/null'
      try 'hostname other'
      cat /proc/1/oom_score_adj
      cgroup pids/pids.max pids.max
    tuned: |
      id
      status Groups
      status CapEff
      status CapBnd
      status NoNewPrivs
      tr '\0' '|' < /proc/1/cmdline
      tr '\0' '\n' < /proc/1/environ | sort
      pwd; stat -c '%a %u:%g' . ..
      hostname; hostname -f; cat /etc/hostname /proc/sys/kernel/domainname
      grep box /etc/hosts | cut -f2
      grep -E 'db|six' /etc/hosts | sort
      grep -c host.docker.internal /etc/hosts
      grep -E '^(nameserver|search)' /etc/resolv.conf
      grep ^options /etc/resolv.conf | xargs -n1 | grep -E 'ndots|timeout' | sort
      limit 'open files'; limit 'core file size'; limit processes
      ulimit -Sn; ulimit -Hn
      cd /proc/sys; cat net/core/somaxconn kernel/msgmax net/ipv4/ip_unprivileged_port_start
      mounted /
      mounted /etc/hosts | grep -ow 'r[ow]'
      mounted /dev/shm
      mounted /run; stat -c '%a %u:%g' /run
      mounted /sized; stat -c '%a %u:%g' /sized
      mounted /empty; stat -c '%a %u:%g' /empty
      stat -c '%F %t:%T %a' /dev/other
      cat /proc/1/oom_score_adj /proc/self/oom_score_adj
      cgroup memory/memory.limit_in_bytes memory.max
      cgroup pids/pids.max pids.max
      cgroup cpu/cpu.cfs_quota_us cpu.max | cut -d' ' -f1
      cat /dev/shm/hook
    numeric: |
      id
      status Groups
      status CapEff
      status CapBnd
      status Seccomp
      tr '\0' '|' < /proc/1/cmdline
      tr '\0' '\n' < /proc/1/environ | sort
      for fd in 0 1 2; do readlink /proc/1/fd/$fd; done
      stat -c '%a %u' /dev/pts/0 /dev/console
      hostname; hostname -s
      cat /etc/hosts
      ls /sys/class/net | grep -E '^(eth|lo)' | xargs
      try 'ping -c 1 127.0.0.1'
      cat /proc/sys/net/ipv4/ip_unprivileged_port_start
      cgroup memory/memory.limit_in_bytes memory.max
      cgroup pids/pids.max pids.max
      cgroup cpu/cpu.cfs_quota_us cpu.max | cut -d' ' -f1
    donor: |
      id
      tr '\0' '\n' < /proc/1/environ | sort
      echo $HOME $HOSTNAME
      try 'echo > /proc/1/fd/1'
      echo shared > /dev/shm/file
    guest: |
      hostname; cat /etc/hostname; echo $HOSTNAME
      grep -E 'db|donor' /etc/hosts | cut -f2 | sort
      grep ^search /etc/resolv.conf
      tr '\0' '|' < /proc/1/cmdline
      cat /dev/shm/file
      mounted /dev/shm
    host: |
      tr '\0' '|' < /proc/1/cmdline
      readlink /proc/1/fd/0 | cut -d: -f1
      try 'timeout 1 cat /proc/1/fd/0'
      grep -w db /etc/hosts
      grep -E '^(nameserver|search)' /etc/resolv.conf
      try 'test $HOSTNAME = $(hostname)'
      hostname | grep -cE '^([0-9a-f]{12}|[0-9a-z]{25})$'
kept:
  "With `network_mode: none`, the host name does not resolve":
    "start / numeric / cat /etc/hosts": "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\nff00::\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n10.1.2.3\tdb\n127.0.1.1\tfull.example.test"
