# pyswarm: `make demo` runs the demo, `make test` runs all tests, and `make help` lists the other targets.
SHELL := /bin/bash
PYTHON ?= python3
BIN := .venv/bin
SOURCES := cli web engine_api manager node_agent compose pyswarm tests proto benchmarks scripts examples

# Without cached bytecode, each pytest worker spends four seconds rewriting assertions.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help docs deb demo demo-down test test-gitops test-s3 test-fast check static format lint types contracts proto proto-check bench bench-scale bench-recovery bench-deploy bench-update bench-sizes bench-network bench-freeze bench-lab bench-load bench-web-ui bench-page bench-releases record-builds compare-docker sim chaos chaos-data chaos-postgres clean constraints deps deps-dev bench-docker compare-clients
.PHONY: deps-machines test-machines test-machines-short test-debian12 test-debian13 test-lowest
.PHONY: bench-ingress test-ingress

help: ## List the targets
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 21

deps:
	@scripts/install-deps.sh --demo

deps-dev:
	@scripts/install-deps.sh --dev

deps-machines:
	@scripts/install-deps.sh --machines

.venv/installed: pyproject.toml constraints.txt
	@echo "installing pyswarm into .venv"
	@[ -x $(BIN)/python ] || $(PYTHON) -m venv .venv
	@$(BIN)/python -m pip install -q --disable-pip-version-check -c constraints.txt -e .
	@touch $@

.venv/installed-dev: pyproject.toml constraints.txt
	@echo "installing pyswarm and its tools into .venv"
	@[ -x $(BIN)/python ] || $(PYTHON) -m venv .venv
	@$(BIN)/python -m pip install -q --disable-pip-version-check -c constraints.txt -e '.[dev]'
	@touch $@ .venv/installed

deb: ## Build a Debian package with pyswarm and its Python dependencies, for this machine's distribution (build/deb)
	@packaging/deb.sh

demo: deps .venv/installed ## Start a one-node cluster, deploy the shop, send it a request
	@scripts/demo.sh up

demo-down: ## Remove the demo cluster and everything it created
	@scripts/demo.sh down

# 1.5 workers per core, because some tests mostly wait.
WORKERS := $(shell echo $$(( $$(nproc) * 3 / 2 )))
# The number of pytest workers that run real clusters concurrently. These tests mostly wait.
LANES := 2
FAST := not root and not e2e and not sim and not differential

test: deps-dev .venv/installed-dev ## Run all tests, including those with real containers (as root)
	$(BIN)/python -m pytest -q -n $(WORKERS) --dist worksteal -m "$(FAST)" $(ARGS)
	$(BIN)/python -m pytest -q -n $(WORKERS) -m "differential and not root and not e2e" $(ARGS)
	$(BIN)/python -m pytest -m "(root or e2e or sim) and not alone" -n $(LANES) --dist loadfile $(ARGS)
	$(BIN)/python -m pytest -m alone $(ARGS)

test-gitops: deps-dev .venv/installed-dev ## Push good and bad commits and images to a lab that loses a machine, and count the notifications (as root)
	PYSWARM_FULL=1 $(BIN)/python -m pytest -q tests/e2e/test_gitops.py tests/e2e/test_followed_sources.py $(ARGS)

test-s3: deps-dev .venv/installed-dev ## Test volume backups to S3 against SeaweedFS; needs `weed` in PATH (as root)
	PYSWARM_S3=1 $(BIN)/python -m pytest -q tests/e2e/test_backup_targets.py $(ARGS)

.PHONY: test-migrate
test-migrate: deps-dev .venv/installed-dev ## Migrate from a real three-node Docker Swarm and from Compose, and back; needs iptables (as root)
	$(BIN)/python -m pytest -v -s tests/migrate $(ARGS)

GUEST_TESTS := $(BIN)/python -m pytest -v --timeout=0

test-machines: deps-machines .venv/installed-dev ## Test on Debian 12 and 13 guests under QEMU, from installation to purge (as root)
	$(GUEST_TESTS) tests/machines $(ARGS)

test-machines-short: deps-machines .venv/installed-dev ## Run the one-guest part of test-machines that CI runs (as root)
	$(GUEST_TESTS) tests/machines/test_one_node.py $(ARGS)

test-ssh: deps-dev .venv/installed-dev ## Test installation over SSH with a connection cut at each step, and failover (as root)
	$(BIN)/python -m pytest tests/e2e/ssh_faults.py $(ARGS)

test-debian12: deps-machines .venv/installed-dev ## Run the image, build and runtime tests with Debian 12's packages and Python (as root)
	$(BIN)/python -m tests.machines.distribution 12 $(ARGS)

test-debian13: deps-machines .venv/installed-dev ## Run the image, build and runtime tests with Debian 13's packages and Python (as root)
	$(BIN)/python -m tests.machines.distribution 13 $(ARGS)

test-lowest: deps-machines .venv/installed-dev ## Like test-debian12, with the lowest versions that pyproject.toml allows (as root)
	$(BIN)/python -m tests.machines.distribution --lowest 12 $(ARGS)

test-fast: .venv/installed-dev ## Run the tests that need no root
	$(BIN)/python -m pytest -q -n $(WORKERS) --dist worksteal -m "$(FAST)" $(ARGS)

check: static test-fast ## Run `static` and `test-fast`

static: .venv/installed-dev ## Check formatting, lint, types, import contracts and generated files
	$(BIN)/ruff format --check $(SOURCES)
	$(BIN)/ruff check $(SOURCES)
	$(BIN)/pyright
	$(BIN)/lint-imports
	$(BIN)/python proto/generate.py --check
	$(BIN)/python scripts/generate_docs.py --check

constraints: ## Pin the newest versions of all dependencies in constraints.txt
	rm -rf .venv
	$(PYTHON) -m venv .venv
	$(BIN)/python -m pip install -q --disable-pip-version-check -e '.[dev]'
	(grep '^#' constraints.txt; $(BIN)/python -m pip freeze --exclude-editable) > .venv/constraints.txt
	mv .venv/constraints.txt constraints.txt

format: .venv/installed-dev ## Format the code
	$(BIN)/ruff format $(SOURCES)
	$(BIN)/ruff check --fix $(SOURCES)

proto: .venv/installed-dev ## Regenerate proto/ and the compiled messages from the dataclasses
	$(BIN)/python proto/generate.py

docs: .venv/installed-dev ## Regenerate the reference pages from the code
	$(BIN)/python scripts/generate_docs.py

sim: .venv/installed-dev ## Simulate clusters under random commands and faults (SEEDS=100000 for a long run)
	$(BIN)/python -m tests.sim --seeds $(or $(SEEDS),2000)

test-ingress: deps-dev .venv/installed-dev ## Check that no request to a domain fails while services and nodes change (FOR=10m; as root)
	PYSWARM_TRAFFIC_FOR=$(or $(FOR),10m) $(BIN)/python -m pytest -s tests/e2e/test_ingress.py -k no_request_fails

chaos: deps-dev .venv/installed-dev ## Inject faults into a real cluster and check its invariants (SEED=7, CHAOS=1h; as root)
	$(BIN)/python -m tests.chaos --seed $(or $(SEED),1)

chaos-data: deps-dev .venv/installed-dev ## Run commands and faults against PostgreSQL, SQLite and an mmap writer (SEED=7, ROUNDS=200; as root)
	$(BIN)/python -m tests.chaos.storm --seed $(or $(SEED),1) --rounds $(or $(ROUNDS),200)

chaos-postgres: deps-dev .venv/installed-dev ## Drain, kill, partition and fill the disk of a node that runs PostgreSQL under load (SEED=7, ROUNDS=20; as root)
	$(BIN)/python -m tests.chaos.postgres --seed $(or $(SEED),1) --rounds $(or $(ROUNDS),20)

bench: deps-dev .venv/installed-dev ## Measure the cost of a task compared with plain runc, and an idle node's usage
	$(BIN)/python benchmarks/task.py

bench-scale: deps-dev .venv/installed-dev ## Measure scheduling, memory and latency with 1,000 simulated nodes (NODES, TASKS; as root)
	$(BIN)/python benchmarks/scale.py --nodes $(or $(NODES),1000) --tasks $(or $(TASKS),30000)

bench-recovery: deps-dev .venv/installed-dev ## Time deploys, scaling and recovery from failures; ARGS=--peer compares with Docker Swarm (as root)
	$(BIN)/python benchmarks/recovery.py $(ARGS)

bench-deploy: deps-dev .venv/installed-dev ## Edit, build, distribute and update, compared with Docker (ARGS="--size 40"; needs iptables; as root)
	$(BIN)/python benchmarks/deploy.py $(ARGS)

bench-sizes: deps-dev .venv/installed-dev ## Measure how a deploy's cost grows with its ports, networks, secrets and so on (as root)
	$(BIN)/python benchmarks/sizes.py $(ARGS)

bench-update: deps-dev .venv/installed-dev ## Measure the downtime of a stop-first update with a slow registry (as root)
	$(BIN)/python benchmarks/update_downtime.py $(ARGS)

bench-network: deps-dev .venv/installed-dev ## Measure throughput, connections and DNS lookups; ARGS=--peer compares with Docker Swarm (as root)
	$(BIN)/python benchmarks/network_speed.py $(ARGS)

bench-ingress: deps-dev .venv/installed-dev ## Compare the proxy with a manually configured HAProxy and Traefik, and time its changes (needs nghttp2-client; as root)
	$(BIN)/python benchmarks/ingress.py $(ARGS)

bench-freeze: deps-dev .venv/installed-dev ## Measure how long a volume copy pauses its containers, and the bytes sent, on ext4, XFS and btrfs (as root)
	$(BIN)/python benchmarks/volume_freeze.py $(ARGS)

bench-lab: deps-dev .venv/installed-dev ## Measure resource usage in a lab of 50 nodes and three managers with 500 tasks (as root)
	$(BIN)/python benchmarks/lab50.py $(ARGS)

bench-load: deps-dev .venv/installed-dev ## Check that five nodes under full CPU load are never marked down (LOAD=1h; as root)
	$(BIN)/python benchmarks/load.py --for $(or $(LOAD),1h)

bench-releases: deps-dev .venv/installed-dev ## Measure the store and commands with 100 stacks of 10 revisions, and a rollback (as root)
	$(BIN)/python -m benchmarks.releases $(ARGS)

bench-web-ui: .venv/installed-dev ## Measure the web UI's load time, updates and memory with 100 nodes and 5,000 tasks
	$(BIN)/python benchmarks/web_ui.py $(ARGS)

bench-page: bench-web-ui

bench-docker: deps-dev .venv/installed-dev ## Time Docker's CLI against pyswarm and against dockerd (needs iptables; as root)
	$(BIN)/python benchmarks/docker_clients.py $(ARGS)

record-builds: deps-dev .venv/installed-dev ## Record the images that BuildKit builds from tests/builds/corpus.yml (needs iptables; as root)
	$(BIN)/python -m tests.builds

compare-clients: deps-dev .venv/installed-dev ## Compare the responses that Docker clients get from pyswarm and from dockerd (needs iptables; as root)
	$(BIN)/python -m tests.clients $(ARGS)

compare-docker: deps-dev .venv/installed-dev ## Compare the same container under pyswarm and under dockerd (needs docker.io; as root)
	$(BIN)/python -m tests.parity $(ARGS)

clean: ## Remove build output and test caches
	rm -rf build .pytest_cache .ruff_cache .hypothesis .import_linter_cache
