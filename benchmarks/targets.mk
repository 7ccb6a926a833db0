# `make bench` and its short forms. The Makefile includes this file.

BENCHMARKS = $(filter-out __main__ deploy_links deploy_project docker_swarm everyday_% network_traffic rounds simulated_agents,$(basename $(notdir $(wildcard benchmarks/*.py))))
# Only the command line overrides this: some systems export NAME as the host's name.
NAME := task
# NAME also accepts these short names.
ALIAS_docker := docker_clients
ALIAS_freeze := volume_freeze
ALIAS_lab := lab50
ALIAS_page := web_ui
ALIAS_requests := largest_requests
ALIAS_update := update_downtime
ALIAS_web-ui := web_ui
BENCHMARK = $(or $(filter $(NAME),$(BENCHMARKS)),$(ALIAS_$(NAME)))
ARGS_scale = --nodes $(or $(NODES),1000) --tasks $(or $(TASKS),30000)
ARGS_load = --for $(or $(LOAD),1h)

bench: ## Run benchmarks/NAME.py: make bench NAME=recovery ARGS=--peer (default: task; as root, with the packages of test-all)
	$(if $(BENCHMARK),,$(error no such benchmark: $(NAME). Use one of: $(BENCHMARKS)))
	@$(MAKE) -s $(if $(filter web_ui log_search,$(BENCHMARK)),,deps-dev) .venv/installed-dev
	$(BIN)/python -m benchmarks $(BENCHMARK) $(ARGS_$(BENCHMARK)) $(ARGS)

# `make bench-X` is `make bench NAME=X`.
BENCH_TARGETS := \
	bench-address_change bench-build_steps bench-command bench-compose bench-compose_commands bench-databases \
	bench-data_protection \
	bench-deploy bench-docker bench-docker_clients bench-floor bench-freeze bench-idle bench-ingress \
	bench-lab bench-lab50 bench-largest_requests bench-load bench-log_search bench-many_files bench-network_speed \
	bench-old_logs bench-page bench-postgres_log bench-project_files bench-recovery bench-releases bench-requests \
	bench-restore bench-scale bench-scheduler bench-sign_in bench-sizes bench-slow_link bench-ssh bench-steadiness \
	bench-store bench-task bench-transfer_compression bench-update bench-update_downtime bench-volume_freeze \
	bench-volumes bench-web-ui bench-web_ui

.PHONY: $(BENCH_TARGETS)
$(BENCH_TARGETS): bench-%:
	@$(MAKE) --no-print-directory bench NAME=$*

# The exception: `NAME=network` runs network.py.
bench-network:
	@$(MAKE) --no-print-directory bench NAME=network_speed
