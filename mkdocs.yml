# The manual as a site. `make site` builds it, and fails on a broken link or a page that `nav` lacks.
site_name: pyswarm
site_description: Run Compose files on a cluster of Linux machines
site_url: !ENV SITE_URL
site_dir: build/site
strict: true
hooks: [scripts/site_hooks.py]
extra_css: [site.css]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

extra:
  # With `repo_url`, the theme would call the forge's API from every reader's browser.
  repository: !ENV REPOSITORY_URL

theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.tabs, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

plugins:
  - search:
      # Each word of a query is a prefix, and skips the stop-word filter: "a" would find "access". So these words separate.
      separator: '[\s\-,?()]+|\b(?:[Hh]ow|[Ii]|a|an|and|can|do|for|in|is|it|my|of|on|or|the|to)\b'

markdown_extensions:
  - toc:
      permalink: true
      # The same anchors as on GitHub and GitLab.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - {name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format ""}

nav:
  - Getting started:
      - index.md
      - Overview: overview.md
      - getting-started/quickstart.md
      - getting-started/one-machine.md
      - how-do-i.md
      - getting-started/examples.md
  - Guides:
      - Applications:
          - guides/new-app.md
          - guides/deploy.md
          - guides/https.md
          - guides/dns.md
          - guides/cdn.md
          - guides/releases.md
          - guides/git.md
          - guides/previews.md
          - guides/staging.md
          - guides/secrets.md
          - guides/volumes.md
          - guides/undo.md
          - guides/images.md
          - guides/web-ui.md
          - guides/sign-in.md
          - guides/remote-access.md
          - guides/scripts.md
          - guides/import.md
          - guides/migrating-from-swarm.md
          - guides/troubleshooting.md
      - Clusters:
          - guides/production.md
          - guides/operations.md
          - guides/high-availability.md
          - guides/backups.md
          - guides/restore.md
          - guides/database-dumps.md
          - guides/database-upgrades.md
          - guides/upgrades.md
          - guides/monitoring.md
          - guides/notifications.md
          - guides/lab.md
  - Concepts:
      - concepts/workloads.md
      - concepts/orchestration.md
      - concepts/health.md
      - concepts/networking.md
      - concepts/security.md
  - Reference:
      - Commands and files:
          - reference/installation.md
          - reference/cli.md
          - reference/names.md
          - reference/compose-file.md
          - reference/x-pyswarm.md
          - reference/compose-commands.md
          - reference/compose-init.md
          - reference/docker-compatibility.md
          - reference/python-api.md
      - Rules and limits:
          - reference/bind-mounts.md
          - reference/domains.md
          - reference/dns-records.md
          - reference/sign-in.md
          - reference/traefik-labels.md
          - reference/coolify-templates.md
          - reference/releases.md
          - reference/previews.md
          - reference/risks.md
          - reference/volumes.md
          - reference/replication.md
          - reference/backups.md
          - reference/builds.md
          - reference/nodes.md
          - reference/failures.md
          - reference/monitoring.md
          - reference/web-ui.md
          - reference/notifications.md
          - reference/labels.md
          - reference/routines.md
          - reference/limits.md
          - reference/retention.md
          - reference/migration.md
          - reference/older-releases.md
      - reference/benchmarks.md
      - reference/glossary.md
  - changelog.md
  - Contributing:
      - contributing/how-to-contribute.md
      - contributing/architecture.md
      - contributing/testing.md
      - contributing/security-policy.md
      - Design decisions:
          - adr/0001-raft-engine.md
          - adr/0002-single-writer-loop.md
          - adr/0003-oci-runtime-directly.md
          - adr/0004-buildah.md
          - adr/0005-nftables-vips.md
          - adr/0010-network-fabric.md
          - adr/0011-encrypted-networks.md
          - adr/0012-replica-address.md
          - adr/0020-node-agent-storage-and-memory.md
          - adr/0030-store-over-etcd.md
          - adr/0040-trust.md
          - adr/0050-managers.md
          - adr/0060-docker-engine-api.md
          - adr/0070-web-ui.md
          - adr/0080-authorization.md
          - adr/0090-upgrades.md
          - adr/0091-protocol-number.md
          - adr/0100-volumes.md
          - adr/0101-deleting-data.md
          - adr/0102-cluster-backups.md
          - adr/0103-consistency-groups.md
          - adr/0110-reason-codes.md
          - adr/0120-ingress-proxy.md
          - adr/0121-certificates.md
          - adr/0122-dns-records.md
          - adr/0123-dns-adapters.md
          - adr/0130-stack-revisions.md
          - adr/0131-git-and-notifications.md
          - adr/0140-deploy-loop.md
          - adr/0150-ssh.md
          - adr/0151-sandboxed-builds.md
          - adr/0160-migrating-from-docker.md
          - adr/0170-project-files.md
          - adr/0171-bundles.md
          - adr/0180-rich-dnspython-cronsim.md
          - adr/0181-lazy-message-classes.md
          - adr/0182-blocking-grpc-client.md
          - adr/0183-lazy-imports.md
          - adr/0190-history.md
          - adr/0200-sign-in.md
          - adr/0210-previews.md
          - adr/0220-risks.md
          - adr/0230-drains.md
          - adr/0240-alarms.md
          - adr/0250-digests.md
          - adr/0260-project-containers.md
          - adr/0270-build-executor.md
          - adr/0280-dns-stand-in.md
          - adr/0290-evidence-of-service.md
          - adr/0300-mount-contents.md
          - adr/0320-database-upgrades.md
          - adr/0330-kept-logs.md
          - adr/0340-migrations.md
          - adr/0350-stack-recovery.md
          - adr/0351-postgresql-log.md
          - adr/0360-shared-volume-updates.md
          - adr/0370-one-kind-of-copy.md
          - adr/0380-starter-files.md
