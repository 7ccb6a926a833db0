# A session of Ansible's community.docker: a playbook that declares a host's objects, and is run repeatedly.
# Needs docker_host, port (free), folder (an empty one) and the image busybox in the engine. On the second run
# nothing may change; tags select the tasks: have (create; `short` is a subset), look (inspect), away (remove).
- hosts: localhost
  gather_facts: false
  module_defaults:
    group/community.docker.docker: {docker_host: "{{ docker_host }}"}
  tasks:
    - name: create the objects
      tags: have
      block:
        - name: folder
          ansible.builtin.file: {path: "{{ folder }}/site", state: directory, mode: "0755"}
        - name: page
          ansible.builtin.copy: {dest: "{{ folder }}/site/index.html", content: "by ansible\n", mode: "0644"}
        - name: Dockerfile
          ansible.builtin.copy:
            dest: "{{ folder }}/site/Dockerfile"
            mode: "0644"
            content: |
              FROM busybox
              ENV FROM_IMAGE=yes
              LABEL of=image
              EXPOSE 80
              COPY index.html /www/
              HEALTHCHECK --interval=1s CMD wget -qO- http://127.0.0.1/
              CMD ["httpd", "-f", "-h", "/www"]
        - name: image
          community.docker.docker_image:
            {name: "ansible-site:1", source: build, build: {path: "{{ folder }}/site"}, state: present}
        - name: image tag
          community.docker.docker_image_tag: {name: "ansible-site:1", repository: ["ansible-site:stable"]}
        - name: network
          tags: short
          community.docker.docker_network:
            name: ansible-net
            labels: {day: ansible}
            ipam_config: [{subnet: 10.78.0.0/24, gateway: 10.78.0.1}]
        - name: volume
          tags: short
          community.docker.docker_volume: {name: ansible-data, labels: {day: ansible}}
        - name: plain container
          tags: short
          community.docker.docker_container: {name: ansible-plain, image: busybox, command: sleep 1000, stop_timeout: 1}
        - name: container with everything
          community.docker.docker_container:
            name: ansible-web
            image: ansible-site:1
            hostname: web
            env: {COLOUR: blue, NUMBER: "5"}
            labels: {role: web}
            published_ports: ["127.0.0.1:{{ port }}:80"]
            exposed_ports: ["9000"]
            volumes: ["ansible-data:/data", "{{ folder }}/site:/in:ro"]
            mounts: [{type: tmpfs, target: /scratch, tmpfs_size: 1m}]
            tmpfs: ["/run:size=1m"]
            networks: [{name: ansible-net, aliases: [site], ipv4_address: 10.78.0.50}]
            etc_hosts: {db: 10.1.2.3}
            dns_servers: [10.9.9.9]
            memory: 64m
            memory_swap: 64m
            cpus: 0.5
            pids_limit: 100
            restart_policy: on-failure
            restart_retries: 3
            capabilities: [NET_ADMIN]
            cap_drop: [MKNOD]
            security_opts: ["no-new-privileges:true"]
            sysctls: {net.core.somaxconn: 1024}
            ulimits: ["nofile:1024:2048"]
            log_driver: json-file
            log_options: {max-size: 1m}
            shm_size: 16M
            init: true
            stop_timeout: 1
            user: "0:0"
            working_dir: /www
            container_default_behavior: no_defaults
            healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 200ms, retries: 3}
            comparisons: {networks: strict}
        - name: stopped container
          community.docker.docker_container: {name: ansible-stopped, image: busybox, command: sleep 5, state: present}
        - name: secret
          tags: short
          community.docker.docker_secret: {name: ansible-secret, data: word, labels: {day: ansible}}
        - name: config
          tags: short
          community.docker.docker_config: {name: ansible-config, data: text, labels: {day: ansible}}
        - name: overlay
          tags: short
          community.docker.docker_network: {name: ansible-overlay, driver: overlay, attachable: true}
        - name: service
          tags: short
          community.docker.docker_swarm_service:
            name: ansible-service
            image: busybox
            command: sleep 1000
            replicas: 2
            endpoint_mode: dnsrr
            env: {A: "1"}
            labels: {day: ansible}
            container_labels: {role: service}
            networks: [ansible-overlay]
            secrets: [{secret_name: ansible-secret}]
            configs: [{config_name: ansible-config, filename: /config}]
            mounts: [{source: ansible-data, target: /data, type: volume}]
            limits: {cpus: 0.5, memory: 64M}
            reservations: {memory: 4M}
            restart_config: {condition: on-failure, delay: 1s, max_attempts: 3, window: 10s}
            update_config: {parallelism: 2, delay: 1s, order: start-first, failure_action: rollback}
            placement: {constraints: ["node.role == manager"]}
            healthcheck: {test: "true", interval: 1s}
            stop_grace_period: 0s
            resolve_image: false
        - name: node
          community.docker.docker_node: {hostname: "{{ node }}", labels: {rack: a}}
        - name: stack file
          ansible.builtin.copy:
            dest: "{{ folder }}/stack.yml"
            mode: "0644"
            content: |
              version: "3.8"
              services: {one: {image: busybox, command: sleep 1000, stop_grace_period: 0s}}
        - name: stack
          community.docker.docker_stack: {name: ansible-stack, compose: ["{{ folder }}/stack.yml"], resolve_image: never}
        - name: project
          community.docker.docker_compose_v2:
            project_name: ansible-project
            definition:
              services:
                store: {image: busybox, command: sleep 1000, stop_grace_period: 0s, volumes: ["kept:/kept"]}
              volumes: {kept: {}}
    - name: inspect the objects
      tags: look
      block:
        - name: command
          community.docker.docker_container_exec: {container: ansible-web, command: "cat /www/index.html"}
          register: ran
        - name: a file
          community.docker.docker_container_copy_into: {container: ansible-plain, content: "copied\n", container_path: /etc/copied, mode: "0644"}
          register: copied
        - name: the same file
          community.docker.docker_container_copy_into: {container: ansible-plain, content: "copied\n", container_path: /etc/copied, mode: "0644"}
          register: again
        - name: page
          ansible.builtin.uri: {url: "http://127.0.0.1:{{ port }}/", return_content: true}
          register: fetched
        - name: container
          community.docker.docker_container_info: {name: ansible-web}
          register: web
        - name: host
          community.docker.docker_host_info: {containers: true, volumes: true, networks: true, images: true, disk_usage: true}
          register: host
        - name: swarm
          community.docker.docker_swarm_info: {nodes: true, services: true, tasks: true}
          register: swarm
        - name: service
          community.docker.docker_swarm_service_info: {name: ansible-service}
          register: service
        - name: network
          community.docker.docker_network_info: {name: ansible-net}
          register: network
        - name: report
          ansible.builtin.copy:
            dest: "{{ folder }}/seen"
            mode: "0644"
            content: |
              exec: {{ ran.rc }} {{ ran.stdout }}
              copied: {{ copied.changed }} {{ again.changed }}
              page: {{ fetched.content | trim }}
              container: {{ web.container.State.Status }} {{ web.container.Config.Env | sort }} {{ web.container.Config.Labels }}
              address: {{ web.container.NetworkSettings.Networks['ansible-net'].IPAddress }}
              host: {{ host.containers | length }} {{ host.volumes | length }} {{ host.can_talk_to_docker }}
              disk: {{ host.disk_usage.keys() | sort }}
              swarm: {{ swarm.docker_swarm_active }} {{ swarm.docker_swarm_manager }} {{ swarm.nodes | length }} {{ swarm.services | map(attribute='Replicas') | sort }}
              service: {{ service.exists }} {{ service.service.Spec.Labels }}
              network: {{ network.network.Containers.values() | map(attribute='Name') | list }}
    - name: remove the objects
      tags: away
      block:
        - name: remove project
          community.docker.docker_compose_v2:
            project_name: ansible-project
            definition: {services: {store: {image: busybox}}, volumes: {kept: {}}}
            state: absent
            remove_volumes: true
        - name: remove stack
          community.docker.docker_stack: {name: ansible-stack, state: absent, absent_retries: 30, absent_retries_interval: 1}
        - name: remove service
          community.docker.docker_swarm_service: {name: ansible-service, image: busybox, state: absent}
        - name: remove containers
          community.docker.docker_container: {name: "{{ item }}", state: absent, force_kill: true}
          loop: [ansible-web, ansible-plain, ansible-stopped]
        - name: remove secret
          community.docker.docker_secret: {name: ansible-secret, state: absent}
          register: gone
          until: gone is succeeded
          retries: 20
          delay: 1
        - name: remove config
          community.docker.docker_config: {name: ansible-config, state: absent}
        - name: remove networks
          community.docker.docker_network: {name: "{{ item }}", state: absent}
          loop: [ansible-net, ansible-overlay]
        - name: remove volume
          community.docker.docker_volume: {name: ansible-data, state: absent}
        - name: remove images
          community.docker.docker_image: {name: "{{ item }}", state: absent}
          loop: ["ansible-site:1", "ansible-site:stable"]
