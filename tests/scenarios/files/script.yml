steps:
- name: start
  local: |
    umask 022
    mkdir -p site/empty data
    echo page > site/page; echo hidden > site/.hidden; ln -s page site/link; echo 'echo ran' > site/run; chmod 750 site/run
    touch -d '2001-02-03 04:05:06 UTC' site/page
    echo row > data/table; chmod 600 data/table
    printf 'secret\n\n' > token
    printf '#!/bin/sh\necho ran\n' > script; chmod 755 script
  do: [up]
  run:
    owner: echo written > /seed/new; echo written > /data/new; echo written > /memory/new; touch /new/place/anonymous/new
  observe:
    owner: |
      stat -c '%n %a %u:%g' /seed /seed/file /seed/sub /seed/sub/file
      stat -c '%a %u:%g' /empty
      stat -c '%a %u:%g' /home; ls -A /home
      stat -c '%n %a %u:%g' /new /new/place /new/place/anonymous
      mounted /new/place
      try 'cp /bin/busybox /new/place/true && /new/place/true'
      mounted /memory; stat -c '%a %u:%g' /memory
      cd /site; stat -c '%N %a %u:%g' . .hidden *
      try 'test $(stat -c %Y /site/page) = 981173106'
      try 'touch /site/new'
      cat /single/page; try 'echo >> /single/page'
      stat -c '%n %a %u:%g' /data /data/table; cat /data/table
      stat -c '%F %a %u:%g' /missing; try 'touch /missing/file'
      ls /run/secrets; stat -c '%a %u:%g' /run/secrets
      od -c /run/secrets/token
      stat -c '%a %u:%g' /run/secrets/token
      stat -c '%a %u:%g' /etc/token
      try 'echo >> /run/secrets/token'
      try 'touch /run/secrets/new'
      cat /inline; stat -c ' %a %u:%g' /inline
      stat -c '%n %a %u:%g' /etc/deep /etc/deep/inline
      try 'echo >> /inline'
      try 'chown app /etc/deep/inline'
      cat /new/place/config
      script
    borrower: |
      try 'test -e /seed/new'
      cat /data/new /site/page /memory/new
      try 'test -e /new/place/anonymous/new'
      try 'test -e /run/secrets/token'
    reader: |
      cat /filled/file; try 'touch /filled/new'
      ls /part
      stat -c '%a %u:%g' /unowned; try 'touch /unowned/file'
      cat /data/new
      cat /image/file; try 'touch /image/new'
      cat /run/secrets/token /run/secrets/bound /run/secrets/config
      mounted /scratch; stat -c '%a %u:%g' /scratch
      mounted /default; stat -c '%a %u:%g' /default
kept:
  "A tmpfs volume allows devices and setuid programs":
    "start / owner / mounted /memory; stat -c '%a %u:%g' /memory": "tmpfs rw nosuid nodev size=3072k\n1777 1234:0"
  "A bound file has the local modification time":
    "start / owner / try 'test $(stat -c %Y /site/page) = 981173106'": "no"
  "A bound directory's owner does not depend on the container":
    "start / owner / stat -c '%n %a %u:%g' /data /data/table; cat /data/table": "/data 755 1234:1235\n/data/table 600 1234:1235\nrow"
  "A bound file or a secret has the owner of the local file":
    "start / owner / stat -c '%a %u:%g' /run/secrets/token": "444 0:0"
  "`uid`, `gid` and `mode` of a file secret are ignored":
    "start / owner / stat -c '%a %u:%g' /etc/token": "400 7:8"
  "A config from `content`, and the directory `/run/secrets`, are writable":
    "start / owner / try 'touch /run/secrets/new'": "no"
    "start / owner / try 'echo >> /inline'": "no"
    "start / owner / try 'chown app /etc/deep/inline'": "no"
  "`volumes_from` shares secrets":
    "start / borrower / try 'test -e /run/secrets/token'": "no"
