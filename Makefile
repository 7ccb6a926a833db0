# pyswarm: `make demo` runs the demo, `make test` tests the product, and `make help` lists the other targets.
SHELL := /bin/bash
PYTHON ?= python3
BIN := .venv/bin
PYTEST := $(BIN)/python -m pytest
SOURCES := cli web deployer node_admin engine_api manager node_agent compose pyswarm tests proto benchmarks scripts examples

# Without cached bytecode, each pytest worker spends four seconds rewriting assertions.
unexport PYTHONDONTWRITEBYTECODE

# Every target outside .venv is a command.
.PHONY: $(shell grep -hoE '^[a-z][a-z0-9_ -]*:' Makefile tests/subjects.mk benchmarks/targets.mk | tr -d :)
# Packages are installed before .venv, and `test-alone` must not overlap with other tests.
.NOTPARALLEL:

help: ## List the main targets (see also docs/contributing/testing.md)
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 16
	@printf '\nmake test-SUBJECT tests one subject (as root):\n'
	@sed -n 's/^test-\([a-z0-9-]*\):.*/  \1/p' tests/subjects.mk | sort -u | fmt -w 100

deps:
	@scripts/install-deps.sh --demo

deps-test deps-dev deps-extended deps-migrate deps-machines:
	@scripts/install-deps.sh --$(@:deps-%=%)

deps-dev: deps-s3

# The guest is an amd64 machine, whose disk image is built in a chroot.
deps-extended: deps-dev $(if $(filter x86_64,$(shell uname -m)),deps-machines)

deps-s3:
	@scripts/install-seaweedfs.sh

# An interrupted run can leave a .venv without pip.
CREATE_VENV = $(BIN)/python -m pip --version > /dev/null 2>&1 || $(PYTHON) -m venv --clear .venv

.venv/installed: pyproject.toml constraints.txt
	@echo "installing pyswarm into .venv"
	@$(CREATE_VENV)
	@$(BIN)/python -m pip install -q --disable-pip-version-check -c constraints.txt -e .
	@touch $@

.venv/installed-test .venv/installed-dev: pyproject.toml constraints.txt
	@echo "installing pyswarm and its tools into .venv"
	@$(CREATE_VENV)
	@$(BIN)/python -m pip install -q --disable-pip-version-check -c constraints.txt -e '.[$(@:.venv/installed-%=%)]'
	@touch $@ .venv/installed .venv/installed-test

JS_TOOLS := .venv/javascript/node_modules/.package-lock.json
$(JS_TOOLS): scripts/javascript/package-lock.json
	@command -v npm > /dev/null || { echo "npm is missing: install Node.js 26" >&2; exit 1; }
	@mkdir -p .venv/javascript && cp scripts/javascript/package*.json .venv/javascript
	cd .venv/javascript && npm ci --engine-strict --ignore-scripts --no-audit --no-fund

deb: ## Build a Debian package with pyswarm, its Python and its libraries, for this machine's system (build/deb)
	@packaging/deb.sh

wheel: ## Build the wheel (build/wheel)
	@$(CREATE_VENV)
	$(BIN)/python -m pip wheel -q --disable-pip-version-check --no-deps -w build/wheel .

demo: deps .venv/installed ## Start a one-node cluster, deploy the shop, send it a request
	@scripts/demo.sh up

demo-down: ## Remove the demo cluster and everything it created
	@scripts/demo.sh down

# 1.5 workers per core, because some tests mostly wait. Each takes one of the 12 lanes of tests/lane.py.
WORKERS := $(shell n=$$(( $$(nproc) * 3 / 2 )); echo $$(( n < 2 ? 2 : n > 8 ? 8 : n )))
# The number of workers for the long tests, most of which run a cluster of several nodes.
LANES := 3
# A module's tests share a worker, and with it their cluster. The longest modules start first (tests/durations.py).
BY_MODULE := --dist loadfile --no-loadscope-reorder

test: deps-test .venv/installed-test ## Run the fast tests and, as root, real containers on one node and on three
	$(PYTEST) -q -n $(WORKERS) $(BY_MODULE) -m "fast or core" $(ARGS)

test-all: deps-extended .venv/installed-dev ## Run every suite in parts of 30 minutes; it continues where it stopped (as root)
	$(BIN)/python -m tests.parts $(ARGS)

# Run the tests that check the whole machine, and thus cannot run beside others (as root)
test-alone: deps-dev .venv/installed-dev
	$(PYTEST) -q -m "alone and not extended" tests/e2e $(ARGS)

# Run the other cluster and browser tests, the simulation and the comparisons with Docker (as root)
test-long: deps-dev .venv/installed-dev
	PYSWARM_TEST_RUNTIME=runc $(PYTEST) -q -n $(LANES) $(BY_MODULE) --durations=30 \
		-m "not (fast or core or alone or extended)" $(ARGS)

# Run the slow variants, the long random runs and the guest that CI leaves out (as root)
test-extended: deps-extended .venv/installed-dev
	$(PYTEST) -q -m "alone and extended" tests/e2e $(ARGS)
	tests/tools/with-gitea.sh $(PYTEST) -q -n $(LANES) $(BY_MODULE) -m "extended and not (alone or sim)" $(ARGS)
	@# One module has most of the simulations, which share no cluster.
	$(PYTEST) -q -n $(WORKERS) --dist worksteal -m "extended and sim" tests/sim $(ARGS)

# Run the container runtime's tests with crun; `test-long` uses runc (as root)
test-crun: deps-test .venv/installed-test
	PYSWARM_TEST_RUNTIME=crun scripts/with-crun.sh $(PYTEST) -q -n $(LANES) $(BY_MODULE) \
		tests/integration/test_runtime*.py tests/integration/test_build_steps.py $(ARGS)

# `make test-SUBJECT`, such as `make test-dns`
include tests/subjects.mk

test-fast: .venv/installed-test ## Run the quick tests that need no root
	$(PYTEST) -q -n $(WORKERS) --dist worksteal -m fast $(ARGS)

coverage: .venv/installed-test .venv/installed-coverage ## Measure what the unit tests cover (build/coverage)
	$(PYTEST) -q -n $(WORKERS) --dist worksteal -m "fast or (long and not sim)" --cov --cov-report=html $(ARGS)

check: static test-fast ## Check formatting, lint, types, imports and generated files, then run `test-fast`

# Check formatting, lint, types, import contracts, generated files, the manual's search and the table of promises
static: .venv/installed-dev $(JS_TOOLS) site
	$(BIN)/ruff format --check $(SOURCES)
	$(BIN)/ruff check $(SOURCES)
	$(BIN)/pyright
	$(BIN)/lint-imports
	scripts/javascript/check.sh
	node tests/site_search.mjs
	$(BIN)/python proto/generate.py --check
	$(BIN)/python scripts/generate_docs.py --check
	$(BIN)/python -m tests.promises

# Pin the newest versions of all dependencies in constraints.txt, for each supported system
constraints: .venv/installed-test
	grep '^#' constraints.txt > .venv/constraints.txt
	$(BIN)/uv pip compile --universal --python-version 3.15 --extra dev \
		--no-header --no-annotate --no-emit-package pip pyproject.toml >> .venv/constraints.txt
	mv .venv/constraints.txt constraints.txt
	$(MAKE) pins

pins: .venv/installed-test ## Pin the newest Python and OpenSSL for nodes, and the libraries of constraints.txt
	$(BIN)/python scripts/update_pins.py

format: .venv/installed-dev ## Format the code
	$(BIN)/ruff format $(SOURCES)
	$(BIN)/ruff check --fix $(SOURCES)

proto: .venv/installed-dev ## Regenerate proto/ and the compiled messages from the dataclasses
	$(BIN)/python proto/generate.py

docs: .venv/installed-dev ## Regenerate the reference pages from the code
	$(BIN)/python scripts/generate_docs.py

site: .venv/installed-dev $(JS_TOOLS) ## Build the manual in build/site (`.venv/bin/mkdocs serve` then shows it)
	$(BIN)/mkdocs build

# Redraw the README's terminal picture from a real deploy (needs tmux; as root)
readme-picture: deps-dev .venv/installed-dev
	$(BIN)/python scripts/readme_picture.py $(ARGS)

sim: .venv/installed-dev ## Simulate clusters, stacks, releases and DNS records under random commands and faults (SEEDS=100000 for a long run)
	$(BIN)/python -m tests.sim --seeds $(or $(SEEDS),2000)
	$(BIN)/python -m tests.sim.stacks --seeds $(or $(SEEDS),300)
	$(BIN)/python -m tests.sim.stacks --first 1000000 --seeds $(or $(SEEDS),300)
	$(BIN)/python -m tests.sim.stacks --first 4000000 --seeds $(or $(SEEDS),100)
	$(BIN)/python -m tests.sim.releases --seeds $(or $(SEEDS),2000)
	$(BIN)/python -m tests.sim.dns --seeds $(or $(SEEDS),2000)

.venv/installed-fuzz .venv/installed-coverage: .venv/installed
	@$(BIN)/python -m pip install -q --disable-pip-version-check -c constraints.txt -e '.[$(@:.venv/installed-%=%)]'
	@touch $@

fuzz: .venv/installed-fuzz ## Fuzz each parser for three minutes (ARGS="cron dns --seconds 60")
	$(BIN)/python -m tests.fuzz $(ARGS)

routines: deps-dev .venv/installed-dev ## Take real apps through a team's routines on three servers (MANAGERS=3, ROUTINE=drain, HEALTHCHECKS=no; as root)
	$(BIN)/python -m tests.routines --managers $(or $(MANAGERS),1) --health-checks $(or $(HEALTHCHECKS),yes) $(ROUTINE) $(ARGS)

failures: deps-dev .venv/installed-dev ## Break real apps, and compare what visitors, status and the channel get (MANAGERS=3, FAILURE=hang; as root)
	$(BIN)/python -m tests.failures --managers $(or $(MANAGERS),1) $(FAILURE) $(ARGS)

chaos: deps-dev .venv/installed-dev ## Inject faults into a real cluster and check its invariants (SEED=7, CHAOS=1h; as root)
	$(BIN)/python -m tests.chaos --seed $(or $(SEED),1)

# Run commands and faults against PostgreSQL, SQLite and an mmap writer (SEED=7, ROUNDS=200; as root)
chaos-data: deps-dev .venv/installed-dev
	$(BIN)/python -m tests.chaos.storm --seed $(or $(SEED),1) --rounds $(or $(ROUNDS),200) $(ARGS)

# Drain, kill, partition and fill the disk of a node that runs PostgreSQL under load (SEED=7, ROUNDS=20; as root)
chaos-postgres: deps-dev .venv/installed-dev
	$(BIN)/python -m tests.chaos.postgres --seed $(or $(SEED),1) --rounds $(or $(ROUNDS),20)

soak: deps-dev .venv/installed-dev ## Run releases, crashes and power cuts on a small server, and report growth (SEED=7, FOR=15m; as root)
	$(BIN)/python -m tests.chaos.soak --seed $(or $(SEED),1) --for $(or $(FOR),15m) $(ARGS)

# `make bench`, and `make bench-NAME`, such as `make bench-deploy`
include benchmarks/targets.mk

# Record the images that BuildKit builds from tests/builds/corpus.yml (needs iptables; as root)
record-builds: deps-dev .venv/installed-dev
	$(BIN)/python -m tests.builds

# Compare the responses that Docker clients get from pyswarm and from dockerd (needs iptables; as root)
compare-clients: deps-dev .venv/installed-dev
	$(BIN)/python -m tests.clients $(ARGS)

# Record what the containers of tests/scenarios observe under Docker Compose (needs iptables; as root)
record-scenarios: deps-dev .venv/installed-dev
	$(BIN)/python -m tests.scenarios $(ARGS)

# Compare the same container under pyswarm and under dockerd (needs docker.io; as root)
compare-docker: deps-dev .venv/installed-dev
	$(BIN)/python -m tests.parity $(ARGS)

clean: ## Remove build output and test caches
	rm -rf build .pytest_cache .ruff_cache .hypothesis .import_linter_cache
