steps:
- name: start
  local: mkdir data site; echo first > site/page; echo first > token
  do: [up]
  until:
    client: &reachable test "$(ask app 2)" = app
    app: test -s /log/post_start -a -s /log/follower -a -s /log/bystander -a -s /log/stubborn
  observe:
    app: |
      cat /log/app /log/post_start /log/setup
- name: write
  run:
    app: &write |
      for directory in /root /scratch /dev/shm /seed /anonymous /data; do echo kept > $directory/mark; done
      hostname > /log/hostname; address > /log/address
    client: resolve app > /notes/address
- name: crash
  run:
    app: kill -USR2 1
  until:
    app: test $(grep -c start /log/app) = 2
    client: *reachable
  observe:
    app: &survivors |
      try 'test -e /root/mark'
      ls /scratch/mark /dev/shm/mark /seed/mark /anonymous/mark /data/mark 2> /dev/null | xargs
      try 'test $(hostname) = $(cat /log/hostname)'
      cat /site/page /run/secrets/token | xargs
      cat /log/setup | xargs
    bystander: |
      cat /log/app | xargs
      cat /log/post_start | xargs
      cat /log/follower | xargs
      cat /log/bystander | xargs
    client: |
      ask $(cat /notes/address)
- name: unchanged
  do: [up]
  observe:
    bystander: |
      cat /log/app /log/follower /log/bystander /log/stubborn | xargs
      cat /log/setup | xargs
- name: update
  local: |
    sed -i 's/VERSION: " 1"/VERSION: " 2"/' compose.yml
    echo second > site/page; echo second > token
  do: [up]
  until:
    app: grep 'start 2' /log/app && grep 'start 2' /log/stubborn && test $(grep -c start /log/follower) -ge 2
    client: *reachable
  observe:
    app: *survivors
    bystander: |
      cat /log/app | xargs
      cat /log/stubborn | xargs
      cat /log/follower | xargs
      cat /log/bystander | xargs
    client: |
      ask $(cat /notes/address)
- name: write again
  run:
    app: *write
    bystander: for log in app setup post_start; do true > /log/$log; done; sync
- name: reboot
  do: [reboot]
  until:
    app: grep start /log/app
    client: *reachable
    bystander: "true"
    follower: "true"
    stubborn: "true"
  observe:
    app: *survivors
- name: forget
  run:
    app: for log in app setup post_start follower bystander stubborn; do true > /log/$log; done
- name: removal
  do: [down, up]
  until:
    app: grep start /log/app && grep start /log/follower && grep start /log/stubborn && test -s /log/post_start
    bystander: grep start /log/bystander
  observe:
    app: *survivors
    bystander: |
      cat /log/app | xargs
      cat /log/stubborn | xargs
      cat /log/follower | xargs
kept:
  "A restarted container keeps the files outside its volumes":
    "crash / app / try 'test -e /root/mark'": "no"
    "reboot / app / try 'test -e /root/mark'": "no"
  "A recreated container gets a new default host name":
    "update / app / try 'test $(hostname) = $(cat /log/hostname)'": "yes"
    "removal / app / try 'test $(hostname) = $(cat /log/hostname)'": "yes"
  "`up` after `down` creates new anonymous volumes":
    "removal / app / ls /scratch/mark /dev/shm/mark /seed/mark /anonymous/mark /data/mark 2> /dev/null | xargs": "/anonymous/mark /data/mark /seed/mark"
  "`up` runs a finished one-off service again":
    "unchanged / bystander / cat /log/setup | xargs": "ran"
    "update / app / cat /log/setup | xargs": "ran"
  "`post_start` does not run after a crash, nor `pre_stop` in an update":
    "crash / bystander / cat /log/post_start | xargs": "ran ran"
    "update / bystander / cat /log/app | xargs": "start 1 start 1 pre_stop USR1 start 2"
