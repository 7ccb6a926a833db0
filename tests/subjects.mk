# `make test-SUBJECT` tests one subject, as root.
# The Makefile includes this file, and `make help` lists each of its rules as a subject.

# On this machine

test-build-seeds: deps-dev .venv/installed-dev
	$(BIN)/python -m tests.builds.seeds $(or $(SEED),1-$(or $(SEEDS),1400)) $(ARGS)

test-compose-scenarios: deps-dev .venv/installed-dev
	$(PYTEST) tests/e2e/test_compose_scenarios.py $(ARGS)

test-compose-seeds: deps-dev .venv/installed-dev
	$(BIN)/python -m tests.scenarios.seeds $(or $(SEED),1-$(or $(SEEDS),300)) $(ARGS)

test-dns: deps-dev .venv/installed-dev
	$(PYTEST) -s tests/e2e/test_dns.py $(ARGS)

test-encryption: deps-dev .venv/installed-dev
	$(PYTEST) -s tests/e2e/test_encryption_default.py tests/e2e/test_encryption_switch.py $(ARGS)

test-gitops: deps-dev .venv/installed-dev
	$(PYTEST) -q tests/e2e/test_gitops.py tests/e2e/test_followed_sources.py $(ARGS)

test-ingress: deps-dev .venv/installed-dev
	PYSWARM_TRAFFIC_FOR=$(or $(FOR),10m) $(PYTEST) -s tests/e2e/test_ingress.py -k no_request_fails $(ARGS)

test-migrate: deps-dev .venv/installed-dev deps-migrate
	$(PYTEST) -v -s tests/migrate $(ARGS)

test-previews: deps-dev .venv/installed-dev
	tests/tools/with-gitea.sh $(PYTEST) -s tests/e2e/test_previews.py $(ARGS)

test-routed-managers: deps-dev .venv/installed-dev
	$(PYTEST) tests/e2e/test_routed_managers.py $(ARGS)

test-s3: deps-dev .venv/installed-dev
	$(PYTEST) -q tests/e2e/test_backup_targets.py $(ARGS)

test-scenarios: deps-dev .venv/installed-dev
	$(PYTEST) tests/e2e/test_scenarios.py $(ARGS)

test-ssh: deps-dev .venv/installed-dev
	$(PYTEST) tests/e2e/test_ssh_faults.py $(ARGS)

test-sso: deps-dev .venv/installed-dev
	tests/tools/with-gitea.sh $(PYTEST) -s tests/e2e/test_sso.py $(ARGS)

test-tools: deps-dev .venv/installed-dev
	tests/tools/with-tools.sh $(PYTEST) -v tests/tools $(ARGS)

# In a virtual machine or a chroot

GUEST_TESTS := $(PYTEST) -v --timeout=0

test-arm64: deps-machines .venv/installed-dev
	$(GUEST_TESTS) tests/machines/test_arm64.py $(ARGS)

test-debian12: deps-machines .venv/installed-dev
	$(BIN)/python -m tests.machines.distribution 12 $(ARGS)

test-debian13: deps-machines .venv/installed-dev
	$(BIN)/python -m tests.machines.distribution 13 $(ARGS)

test-dist-upgrade: deps-machines .venv/installed-dev
	$(GUEST_TESTS) tests/machines/test_dist_upgrade.py $(ARGS)

test-machines: deps-machines .venv/installed-dev
	$(GUEST_TESTS) $(filter-out %/test_arm64.py,$(sort $(wildcard tests/machines/test_*.py))) $(ARGS)

test-machines-short: deps-machines .venv/installed-dev
	$(GUEST_TESTS) tests/machines/test_one_node.py $(ARGS)

test-newest: deps-machines .venv/installed-dev
	$(BIN)/python -m tests.machines.newest $(ARGS)

test-ubuntu: deps-machines .venv/installed-dev
	$(GUEST_TESTS) tests/machines/test_ubuntu.py $(ARGS)

test-wireguard: deps-machines .venv/installed-dev
	$(GUEST_TESTS) -s tests/machines/test_kernel_wireguard.py $(ARGS)

# With a program from several Debian releases

PROXY_TESTS = $(PYTEST) -q tests/integration/test_proxy*.py tests/integration/test_route_traffic.py \
	tests/e2e/test_delivery.py $(ARGS)

test-haproxy: deps-dev .venv/installed-dev
	scripts/with-debian-program.sh haproxy bookworm $(PROXY_TESTS)
	scripts/with-debian-program.sh haproxy trixie $(PROXY_TESTS)
	scripts/with-debian-program.sh haproxy sid $(PROXY_TESTS)

POST_TESTS = $(PYTEST) -q -s tests/integration/test_proxy_posts.py $(ARGS)

test-posts: export PYSWARM_POSTS = $(or $(POSTS),100000)
test-posts: deps-dev .venv/installed-dev
	scripts/with-debian-program.sh haproxy bookworm $(POST_TESTS)
	scripts/with-debian-program.sh haproxy trixie $(POST_TESTS)
	scripts/with-debian-program.sh haproxy sid $(POST_TESTS)

RECOVERY_TESTS = $(PYTEST) -q -s tests/e2e/test_cluster_recovery.py $(ARGS)

test-recovery: deps-dev .venv/installed-dev
	scripts/with-debian-program.sh restic bookworm $(RECOVERY_TESTS)
	scripts/with-debian-program.sh restic trixie $(RECOVERY_TESTS)

RESTIC_TESTS = $(PYTEST) -q -n $(WORKERS) tests/integration/test_backup_*.py tests/integration/test_volume_backup.py \
	tests/integration/test_postgres_log.py tests/integration/test_restore_point_files.py $(ARGS)

test-restic-short: deps-dev .venv/installed-dev
	scripts/with-debian-program.sh restic trixie $(PYTEST) -q -k "after_a_loss or its_parents" \
		tests/integration/test_backup_destinations.py tests/integration/test_restore_point_files.py $(ARGS)

test-restic: deps-dev .venv/installed-dev
	scripts/with-debian-program.sh restic bookworm $(RESTIC_TESTS)
	scripts/with-debian-program.sh restic trixie $(RESTIC_TESTS)
