steps:
- name: start
  do: [up]
  until:
    client: test "$(ask web 2) $(ask named 2) $(ask pool 2) $(resolve tasks.pool | wc -l | tr 0 2)" = "web mixed pool 2"
    web: test "$(ask db 2) $(ask client 2)" = "db client"
  observe:
    client: |
      ask WEB
      ask web.
      ask www
      ask shop.example.test
      ask linked
      ask webhost
      ask webhost.example.test
      ask network-web-1
      ask web.network_front
      ask network-web-1.network_front
      ask www.network_front
      ask private
      ask db
      ask mixed_case.name
      ask client
      ask $(hostname)
      ask 10.99.8.9
      resolve both | wc -l
      resolve pool | wc -l
      ask network-pool-1
      ask network-pool-2
      resolve network-pool-1 | wc -l
      try 'ping -c 1 -W 20 $(resolve web)'
      try 'ping -c 1 -W 20 $(resolve pool | head -1)'
      nslookup -type=aaaa web | grep -c NXDOMAIN
      nslookup 10.99.8.9 | sed -n 's/.*name = //p' | sed -E 's/[0-9a-z]{25}/TASK/'
      nslookup $(resolve web) | sed -n 's/.*name = //p'
      nc -w 20 $(resolve web) 8 2>&1 | sed 's/.*: //'
      address lan0; cat /sys/class/net/lan0/address
      cat /sys/class/net/lan0/mtu
      try 'test $(cat /sys/class/net/eth0/mtu) = 1500'
      ip route | grep ^default | xargs
      ls /sys/class/net | grep -E '^(eth|lan)' | xargs
      grep -c $(hostname) /etc/hosts
    web: |
      ask private
      ask linked
      try 'ip -o address | grep -F " $(resolve web | head -1)/"'
      try 'ip -o address | grep -F " $(resolve www)/"'
      try 'ip -o address | grep -F " $(resolve webhost | head -1)/"'
      ls /sys/class/net | grep ^eth | xargs
      ip route | grep -c ^default
    db: |
      ask web
      ask www
      ip route | grep -c ^default
      try 'test $(resolve db) = $(address)'
    pool-2: |
      try 'resolve pool | grep -xF $(address)'
      try 'test "$(resolve network-pool-2)" = $(address)'
      try 'test "$(resolve $(hostname))" = $(address)'
kept:
  "The name of a service with several replicas resolves to all of them":
    "start / client / resolve pool | wc -l": "1"
    "start / pool-2 / try 'resolve pool | grep -xF $(address)'": "no"
  "A reverse lookup gives the container's name":
    "start / client / nslookup 10.99.8.9 | sed -n 's/.*name = //p' | sed -E 's/[0-9a-z]{25}/TASK/'": "network_Mixed_Case.name.1.TASK.network_fixed"
    "start / client / nslookup $(resolve web) | sed -n 's/.*name = //p'": "network_web.network_front"
  "A network has an MTU of 1500":
    "start / client / try 'test $(cat /sys/class/net/eth0/mtu) = 1500'": "no"
  "An alias in `links` is known only to the service that declares it":
    "start / web / ask linked": "web"
