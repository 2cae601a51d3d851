# Every target sets up what it needs. The prerequisites are Python 3.11+ with venv, make and a
# package index; uv speeds up the setup if it is installed. A new virtual environment uses the first
# such Python on PATH, or PYTHON=...

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
# Tests and benchmarks start hundreds of servers, which need cached bytecode to start quickly.
export PYTHONDONTWRITEBYTECODE :=
# `python -m tools.…` needs the working directory on the path.
unexport PYTHONSAFEPATH

VENV := .venv
BIN := $(VENV)/bin
# Stamp files: what the environment has, named as in tools/make_environment.py. READY has all but DOCS and FUZZER.
RUNS := $(VENV)/.runs
EXTRAS := $(VENV)/.extras
COMPILER := $(VENV)/.compiler
TEST_EXTRA := $(VENV)/.test
TESTS := $(VENV)/.tests
READY := $(VENV)/.ready
DOCS := $(VENV)/.docs
FUZZER := $(VENV)/.fuzzer
SEEDS ?= 100
CUTS ?= 1000
DAMAGES ?= 1000
HISTORIES ?= 100000
MINUTES ?= 1
JOBS ?= 2
# The tests that need only the CPU. All others mostly wait for real servers.
CPU_BOUND_TESTS := tests/unit tests/property tests/simulation tests/perf tests/fuzz
# The tests that run a second time with the fast paths disabled.
SLOW_PATH_TESTS := tests/unit/rpc tests/unit/wire tests/simulation/test_members.py \
  tests/conformance/test_any_request.py tests/conformance/test_every_rpc.py
# The tests of the code that calls the runtime dependencies.
LOWER_BOUND_TESTS := tests/e2e/test_examples.py tests/unit/apiserver/test_encryption.py \
  $(addprefix tests/unit/,auth backend cli client ctl local raft rpc server simulation transport wire)
# These are slow, but no quick test drives Hypothesis' state machines or exports spans.
LOWER_BOUND_SLOW_TESTS := $(addprefix tests/unit/simulation/test_,hypothesis.py simulated_members.py) \
  tests/e2e/test_tracing.py::test_every_kind_of_call_follows_its_callers_decision

# If there is a C compiler, the hot modules are compiled with mypyc, as in an installed package.
# PLAIN=1 runs them uncompiled.
COMPILED_TREE := build/compiled
COMPILE := $(BIN)/python -m tools.compile_modules $(COMPILED_TREE)
IS_COMPILED := $(BIN)/python -m tools.compile_modules --usable $(COMPILED_TREE)
WITH_COMPILED := PYTHONSAFEPATH=1 PYTHONPATH="$$PWD/$(COMPILED_TREE):$$PWD"
ifdef PLAIN
COMPILE := true
IS_COMPILED := false
WITH_COMPILED :=
endif

# A command prefix that finds or builds etcd 3.7, with the tool $(1) if possible.
ifndef KVSTORE_REFERENCE_ETCD
WITH_ETCD = etcd=$$(tools/build_etcd.sh etcd $(1) || tools/build_etcd.sh etcd); KVSTORE_ETCD="$$etcd"
endif

.PHONY: help cluster verify verify-acceptance compiled etcd wheel test test-all lower-bounds extras docs check fix generate proto interop conformance bench bench-full bench-needs-go bench-production bench-embedding bench-floods bench-shapes bench-soak performance sim sim-soak sim-bugs sim-mistakes sim-recipes sim-replay chaos mutants verdicts fuzz kernel power-cuts small-disks damages backups webapp upgrade clean

# `##` puts a target on this list. The documents that it names describe the others.
help:
	@awk -F ':[^#]* ## ' '/^[a-z-]+:/ && NF > 1 { printf "  make %-10s %s\n", $$1, $$2 }' Makefile
	@echo; echo "More targets: the long checks in tests/README.md, and the benchmarks in bench/README.md."

# The environment is refreshed whenever pyproject.toml is newer than the stamp. It has absolute
# paths, so it is made again after the clone was moved or copied.
MOVED := $(shell [ ! -e $(VENV)/.project ] || \
  { read -r root <$(VENV)/.project; [ "$$root" = "$$(pwd -P)" ]; } || echo moved)
.PHONY: moved
$(RUNS) $(EXTRAS) $(TEST_EXTRA) $(COMPILER) $(TESTS) $(READY) $(DOCS) $(FUZZER): $(VENV)/.%: pyproject.toml tools/make_environment.py $(MOVED)
	@python=; needs="$$(command -v uv >/dev/null && echo venv || echo ensurepip)"; \
	for candidate in $(if $(PYTHON),"$(PYTHON)",python3 python3.14 python3.13 python3.12 python3.11); do \
	  if "$$candidate" -c "import sys, $$needs; sys.exit(sys.version_info < (3, 11))" 2>/dev/null; then \
	    python=$$candidate; break; fi; done; \
	if [ -n "$$python" ]; then "$$python" -S -m tools.make_environment $(VENV) $*; \
	elif command -v uv >/dev/null; then \
	  uv run --no-project --python '$(or $(PYTHON),>=3.11)' python -m tools.make_environment $(VENV) $*; \
	else echo "make: $(if $(PYTHON),$(PYTHON) is not a,found no) Python 3.11 or newer with venv (Debian: python3-venv); PYTHON= names one" >&2; exit 1; fi
	@touch $(if $(filter $@,$(READY)),$(EXTRAS) $(COMPILER) $(TESTS)) $(RUNS) $@

cluster: $(RUNS) ## Run a local cluster in the foreground (a new one has N=3 members; ARGS=...)
	@if $(IS_COMPILED); then with=($(WITH_COMPILED)); fi; \
	exec env $${with+"$${with[@]}"} $(BIN)/kvstore local up $(if $(N),-n $(N)) $(ARGS)

verify: $(TEST_EXTRA) ## Test the guarantees of the running cluster, in half a minute (ARGS=--help)
	@$(BIN)/kvstore verify $(ARGS)

QUICK := KVSTORE_TIER=quick PYTHONHASHSEED=0
QUICK_PYTEST := python -m pytest -q -n $(JOBS) --dist loadfile
test: $(TESTS) ## Run the quick tests, which need no other program (3 minutes; LIKE=macos,large-pages)
	@$(QUICK) $(if $(LIKE),$(BIN)/python -m tests.support.machines $(LIKE)) $(BIN)/$(QUICK_PYTEST)

# Three workers that wait for servers leave two cores half idle, so the CPU-bound tests run beside
# them. The slowest tests are adjacent, so idle workers steal work.
PYTEST := $(BIN)/python -m pytest --dist worksteal
NOT_AGAIN := $(if $(WITHOUT_QUICK),--without-quick)
test-all: $(READY) ## Run all tests, compiled and beside etcd; needs the programs in tests/README.md
	@$(BIN)/python -m tests.support.programs
	@$(COMPILE)
	@etcd=$$(tools/build_etcd.sh); KVSTORE_ETCD="$$etcd" KVSTORE_TIER=all $(WITH_COMPILED) tools/side_by_side.sh \
	  '$(PYTEST) -n 3 $(NOT_AGAIN) --durations 15 $(addprefix --ignore=,$(CPU_BOUND_TESTS))' \
	  '$(PYTEST) -n 2 $(NOT_AGAIN) --durations 5 $(CPU_BOUND_TESTS) && KVSTORE_FAST_PATHS=off $(PYTEST) -n 2 $(SLOW_PATH_TESTS)'

extras: $(EXTRAS) ## Add the package's extras to .venv: kube, s3, shell, tracing, and test (pytest, Hypothesis)

compiled: $(COMPILER) ## Compile the C kernel, and the hot modules with mypyc; `make cluster` then uses them
	@$(COMPILE)

lower-bounds: $(RUNS)
	@$(BIN)/python -m tools.make_environment $(VENV)-lowest lowest
	@$(QUICK) $(VENV)-lowest/bin/$(QUICK_PYTEST) $(LOWER_BOUND_TESTS)
	@$(VENV)-lowest/bin/$(QUICK_PYTEST) -m slow $(LOWER_BOUND_SLOW_TESTS)

etcd:
	@tools/build_etcd.sh

wheel: $(READY) ## Build dist/*.whl for this Python, and test it in a fresh environment
	@$(BIN)/python tools/try_wheel.py

docs: $(DOCS) ## Build the manual as a site in build/site; a broken link fails the build
	@$(BIN)/mkdocs build
	@echo "To read it at http://127.0.0.1:8000, run: python3 -m http.server -b 127.0.0.1 -d build/site"

ON_WINDOWS := $(addprefix -p kvstore.,check client ctl simulation) -m kvstore_kube.testing.plugin \
  $(addprefix -m kvstore.,base.certificate_files base.system_calls cli.check cli.control cli.umbrella testing.plugin)
check: $(READY) ## Check formatting, lint, types, layers, generated code and mypyc
	@$(BIN)/ruff format --check
	@$(BIN)/ruff check
	@$(BIN)/mypy
	@$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin
	@$(BIN)/mypy --platform win32 --cache-dir .mypy_cache/win32 --follow-imports silent $(ON_WINDOWS)
	@$(BIN)/mypy examples/*.py $(filter-out %.conf.py,$(wildcard examples/webapp/*.py))
	@$(BIN)/python tools/check_example_types.py
	@$(BIN)/lint-imports
	@$(BIN)/python tools/generate_proto.py --check
	@$(BIN)/python tools/generate_sync_client.py --check
	@$(BIN)/python -m tools.compile_modules --check $(COMPILED_TREE)

fix: $(READY) ## Format the code and apply the linter's fixes
	@$(BIN)/ruff check --fix --exit-zero
	@$(BIN)/ruff format

generate: proto ## Regenerate all generated code: protobuf (alone: `make proto`) and the blocking client
	@$(BIN)/python tools/generate_sync_client.py

proto: $(READY)
	@$(BIN)/python tools/generate_proto.py

interop: $(READY) ## Test against third-party clients and suites (needs Go, kubectl, h2spec)
	@$(BIN)/python -m tests.interop

conformance: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) bash tests/interop/scripts/conformance.sh

bench: bench-needs-go $(READY) ## Benchmark against etcd 3.7 under a production-like load (needs Go; ARGS=...)
	@$(COMPILE)
	@$(call WITH_ETCD,etcdctl) $(WITH_COMPILED) $(BIN)/python -m bench production $(ARGS)

bench-production: bench

# This comes before the minutes that the environment and the compiler take.
bench-needs-go:
	@command -v go >/dev/null || { \
	  echo "make: go not found: the load generator needs Go 1.26 or newer (https://go.dev/doc/install)."; \
	  echo "Without Go, put etcd 3.7 on PATH and run: make bench-full ARGS=--quick"; exit 1; } >&2

bench-full: $(READY)
	@$(COMPILE)
	@$(call WITH_ETCD,benchmark) $(WITH_COMPILED) $(BIN)/python -m bench $(or $(strip $(ARGS) $(if $(CURVES),--curves)),--full)
	@$(if $(CURVES)$(ARGS),,$(WITH_COMPILED) $(BIN)/python -m bench kubernetes)

bench-shapes: bench-needs-go $(READY)
	@$(COMPILE)
	@$(WITH_ETCD) $(WITH_COMPILED) $(BIN)/python -m bench shapes $(ARGS)
	@$(WITH_ETCD) $(WITH_COMPILED) $(BIN)/python -m bench run put-new txn-create-or-put
	@$(WITH_ETCD) $(WITH_COMPILED) $(BIN)/python -m bench production no-users

bench-floods: $(READY)
	@$(COMPILE)
	@$(WITH_ETCD) $(WITH_COMPILED) $(BIN)/python -m bench floods $(ARGS)

bench-embedding: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m bench embedding $(ARGS)

bench-soak: bench-needs-go $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m bench soak --check-goals $(ARGS)

performance: bench-needs-go $(READY)
	@$(COMPILE)
	@$(call WITH_ETCD,etcdctl) $(WITH_COMPILED) $(BIN)/python -m bench page $(ARGS)

sim: $(READY) ## Run deterministic fault simulations of members and whole servers (SEEDS=100 each)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.simulation.members --seeds 0:$(SEEDS) --jobs $(JOBS)
	@$(WITH_COMPILED) $(BIN)/python -m tests.simulation.everything --seeds 0:$(SEEDS) --jobs $(JOBS)
	@$(WITH_COMPILED) $(BIN)/python -m tests.simulation.everything --founding --seeds 0:$(SEEDS) --jobs $(JOBS)

sim-soak: $(READY)
	@$(BIN)/python -m tests.simulation.members --seeds $$(date +%s)0000: --minutes $(MINUTES) --jobs $(JOBS)

sim-bugs: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.simulation.bugs --jobs $(JOBS) $(ARGS)

sim-mistakes: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.simulation.mistakes --jobs $(JOBS)

sim-recipes: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.simulation.recipes --seeds 0:$(SEEDS) --jobs $(JOBS)

REPLAYED := $(addprefix tests.simulation.controllers., \
  mistakes:named_child mistakes:two_replicas mistakes:finalizer mistakes:versioned_update \
  built_in:collected_children built_in:deployment built_in:all_controllers)

sim-replay: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.simulation.replay $(REPLAYED) --seeds 0:$(SEEDS)
	@$(WITH_COMPILED) $(BIN)/python -m tests.simulation.replay tests.simulation.mistakes:any_of_them --seeds 0:$(SEEDS)

chaos: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/kvstore chaos run --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(if $(ETCD),--etcd "$$(tools/build_etcd.sh etcd)/etcd")

verify-acceptance: $(READY)
	@$(WITH_ETCD) $(BIN)/python -m tests.e2e.verify_acceptance $(ARGS)

mutants: $(READY)
	@$(BIN)/python -m tests.mutants.run --table

verdicts: $(READY)
	@$(BIN)/python -m tests.property.test_check_oracle $(HISTORIES)

fuzz: $(FUZZER)
	@$(BIN)/python -m tests.fuzz --minutes $(MINUTES) $(ARGS)

kernel: $(READY)
	@$(BIN)/python -m tests.property.kernel_fuzz --sanitize $(ARGS)

power-cuts: $(READY)
	@KVSTORE_POWER_CUTS=$(CUTS) $(BIN)/python -m pytest -q -n 2 tests/property/test_power_cut.py
	@$(BIN)/python -m tests.property.test_power_cut_cluster $(CUTS)
	@KVSTORE_POWER_CUTS=$(CUTS) $(BIN)/python -m pytest -q -rs tests/e2e/test_disks.py

small-disks: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.e2e.small_disks $(if $(SEED),--seed $(SEED))

damages: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.e2e.damages --count $(DAMAGES) $(if $(SEED),--seed $(SEED))
	@$(WITH_COMPILED) $(BIN)/python -m tests.e2e.damages --two-keyspaces $(if $(SEED),--seed $(SEED))

backups: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.e2e.backups $(if $(SEED),--seed $(SEED))

webapp: $(READY)
	@$(COMPILE)
	@$(WITH_COMPILED) $(BIN)/python -m tests.e2e.embed.deployment $(if $(SEED),--seed $(SEED)) $(ARGS)
	@$(if $(ARGS),,$(WITH_COMPILED) $(BIN)/python -m tests.e2e.embed.unattended)

upgrade: $(READY)
	@$(BIN)/python -m tests.compatibility.upgrade $(if $(SEED),--seed $(SEED))
	@$(BIN)/python -m tests.compatibility.deployment
	@$(BIN)/python -m tests.compatibility.programs
	@$(BIN)/python -m tests.compatibility.wedged
	@$(BIN)/python -m tests.compatibility.repairs
	@$(BIN)/python -m tests.compatibility.lifecycle
	@$(BIN)/python -m tests.compatibility.kube.upgrade
	@$(BIN)/python -m tests.compatibility.kube.volumes
	@$(BIN)/python -m tests.compatibility.released_tests

clean: ## Remove the environment and the caches
	@rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .import_linter_cache
