# Two jobs: one with five tasks, and one with a cron schedule. Both write files to a volume that a web server serves.
#
#   pyswarm stack deploy -c compose.yml jobs
#   curl localhost:8086/
#   pyswarm service logs jobs_count
name: jobs

services:
  # Five tasks that must all succeed. `pyswarm service update --force jobs_count` runs them again.
  count:
    image: debian-base
    hostname: "part-{{.Task.Slot}}"
    command: ["sh", "-c", "seq 1 1000 | wc -l > /work/$$(hostname) && echo $$(hostname) is done"]
    volumes:
      - work:/work
    deploy:
      mode: replicated-job
      replicas: 5
      restart_policy:
        condition: on-failure

  # Every minute. `pyswarm service ps jobs_tick` shows its runs.
  tick:
    image: debian-base
    command: ["sh", "-c", "date -u +%FT%TZ > /work/tick && echo tick"]
    volumes:
      - work:/work
    x-pyswarm:
      schedule:
        cron: "* * * * *"
        concurrency: forbid      # do not start a run while the previous one is active
        history: 3

  files:
    build: ../static/web
    image: example-nginx
    ports:
      - "${JOBS_PORT:-8086}:80"
    volumes:
      - work:/work:ro
    configs:
      - source: files
        target: /etc/nginx/conf.d/files.conf

volumes:
  work:

configs:
  files:
    content: |
      server {
          listen 80;
          root /work;
          autoindex on;
      }
