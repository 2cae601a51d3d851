# Every target sets up what it needs; only Python 3.11+ with venv, make and a package index are
# asked of the machine. uv makes the set-up faster where it is installed. The environment gets the
# quickest Python that is found, or PYTHON=...

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
# Tests and benchmarks start hundreds of servers: each would compile every module again.
export PYTHONDONTWRITEBYTECODE :=

VENV := .venv
BIN := $(VENV)/bin
# An environment has what running a cluster takes, and is ready with what tests and checks take.
RUNS := $(VENV)/.runs
READY := $(VENV)/.ready
SEEDS ?= 100
CUTS ?= 1000
MINUTES ?= 1
JOBS ?= 2
N ?= 3
# What shows best that the plain way serves everything.
PLAIN_WAY := tests/unit/rpc tests/unit/wire tests/simulation/test_members.py \
  tests/conformance/test_any_request.py tests/conformance/test_every_rpc.py

# Programs run with the hot modules translated to C, as an installed package does, wherever there is a
# C compiler. PLAIN=1 takes the sources as they are: the same program, a tenth to a third slower.
COMPILED_TREE := build/compiled
COMPILE := $(BIN)/python tools/compile_modules.py $(COMPILED_TREE)
CHOSEN := PYTHONSAFEPATH=1 PYTHONPATH=$(CURDIR)/$(COMPILED_TREE):$(CURDIR)
ifdef PLAIN
COMPILE := true
CHOSEN :=
endif

.PHONY: help cluster compiled wheel test check fix generate proto interop conformance bench bench-full sim sim-soak chaos mutants power-cuts small-disks upgrade clean

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# The environment follows pyproject.toml: when that is newer than the stamp, it is made anew.
$(RUNS) $(READY): pyproject.toml tools/make_environment.py
	@python=; for candidate in python3 python3.14 python3.13 python3.12 python3.11; do \
	  if $$candidate -c 'import sys, venv; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then \
	    python=$$candidate; break; fi; done; \
	if [ -z "$$python" ] && command -v uv >/dev/null; then python="uv run --no-project --python >=3.11 python"; fi; \
	if [ -z "$$python" ]; then echo "make: no Python 3.11 or newer with venv found" >&2; exit 1; fi; \
	$$python tools/make_environment.py $(VENV) $(if $(filter $@,$(RUNS)),compiler,dev) $(PYTHON)
	@touch $(RUNS) $@

cluster: $(RUNS) ## Start three members on this machine, in the foreground (N=members)
	@$(COMPILE)
	@$(CHOSEN) $(BIN)/kvstore local up -n $(N)

compiled: $(RUNS) ## Translate the hot modules to C; the targets that need it do it themselves
	@$(COMPILE)

wheel: $(READY) ## Build dist/*.whl for this Python, and try it in an empty environment
	@$(BIN)/python tools/try_wheel.py

# Three processes keep two processors busy: half of the time, tests wait for servers. The slowest tests
# stand side by side, so a process that has nothing left takes over some of another's.
test: $(READY) ## Run the tests, on three processes; then some again without fast paths
	@$(COMPILE)
	@$(CHOSEN) $(BIN)/python -m pytest -n 3 --dist worksteal --durations 15
	@KVSTORE_FAST_PATHS=off $(CHOSEN) $(BIN)/python -m pytest -n 3 --dist worksteal $(PLAIN_WAY)

check: $(READY) ## Format, lint, types, layers, generated code, compilable
	@$(BIN)/ruff format --check
	@$(BIN)/ruff check
	@$(BIN)/mypy
	@$(BIN)/lint-imports
	@$(BIN)/python tools/generate_proto.py --check
	@$(BIN)/python tools/generate_sync_client.py --check
	@$(BIN)/python tools/compile_modules.py --check

fix: $(READY) ## Format, and mend what the linter can mend
	@$(BIN)/ruff check --fix --exit-zero
	@$(BIN)/ruff format

generate: proto ## Regenerate all generated code: protobuf and the blocking client
	@$(BIN)/python tools/generate_sync_client.py

proto: $(READY) ## Generate kvstore/wire/pb from proto/
	@$(BIN)/python tools/generate_proto.py

interop: $(READY) ## Run against peers that need Go, kubectl or h2spec; says what is missing
	@$(BIN)/python tools/run_interop.py

conformance: $(READY) ## Run Kubernetes' own conformance specs on our cluster; says what is missing
	@$(COMPILE)
	@$(CHOSEN) bash tools/interop/conformance.sh

bench: $(READY) ## Compare with a real etcd, the short way
	@$(COMPILE)
	@$(CHOSEN) $(BIN)/python -m bench

bench-full: $(READY) ## Compare with a real etcd, every workload (CURVES=1: only how the cost grows)
	@$(COMPILE)
	@$(CHOSEN) $(BIN)/python -m bench $(if $(CURVES),--curves,--full)
	@$(if $(CURVES),,$(CHOSEN) $(BIN)/python -m bench.kubernetes)

sim: $(READY) ## Simulate clusters under faults: whole members, then engines alone (SEEDS=how many of each)
	@$(COMPILE)
	@$(CHOSEN) $(BIN)/python -m tests.simulation.members --seeds 0:$(SEEDS) --jobs $(JOBS)
	@$(BIN)/python -m tests.simulation --seeds 0:$(SEEDS) --jobs $(JOBS)

sim-soak: $(READY) ## Simulate for MINUTES, from a seed that nobody has tried yet
	@first=$$(date +%s)0000; half=$$(echo "$(MINUTES) 2" | awk '{print $$1 / $$2}'); \
	$(BIN)/python -m tests.simulation.members --seeds $$first: --minutes $$half --jobs $(JOBS) && \
	$(BIN)/python -m tests.simulation --seeds $$first: --minutes $$half --jobs $(JOBS)

chaos: $(READY) ## Break real members for MINUTES=1 and judge them (SEED=n repeats, ETCD=1: a real etcd)
	@$(COMPILE)
	@$(CHOSEN) $(BIN)/kvstore chaos run --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(if $(ETCD),--etcd --no-progress)

mutants: $(READY) ## Plant each bug of tests/mutants in a copy, and print what notices it
	@$(BIN)/python -m tests.mutants.run --table

power-cuts: $(READY) ## Cut the power of members over real data files (CUTS=how often, of each kind)
	@KVSTORE_POWER_CUTS=$(CUTS) $(BIN)/python -m pytest -q -n 2 tests/property/test_power_cut.py
	@$(BIN)/python -m tests.property.test_power_cut_cluster $(CUTS)
	@KVSTORE_POWER_CUTS=$(CUTS) $(BIN)/python -m pytest -q -rs tests/e2e/test_disks.py

small-disks: $(READY) ## Send 100,000 generated requests to three members on disks of 500 MiB, with kills
	@$(COMPILE)
	@$(CHOSEN) $(BIN)/python -m tests.e2e.small_disks $(if $(SEED),--seed $(SEED))

upgrade: $(READY) ## Replace the members of a running cluster of the last release, one by one, and back
	@$(BIN)/python -m tests.compatibility.upgrade $(if $(SEED),--seed $(SEED))
	@$(BIN)/python -m tests.compatibility.wedged

clean: ## Remove the environment and the caches
	@rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .import_linter_cache
