# Orb: `make help` lists what can be made. Nothing here needs more than Python 3.15 and make.
PYTHON ?= python3
VENV   ?= .venv
BIN    := $(VENV)/bin
SEED   ?= 1
NODES  ?= 100
RUNS   ?= 10000
WORLDS ?= 200
SECONDS ?= 60
MACHINES ?= 6
CHECKED := tests/test_tidy.py tests/test_names.py tests/test_stubs.py tests/test_links.py
# These only compute: they use no port, and pass however long they wait for the processor.
COMPUTING := $(addprefix tests/,autoscale manifest properties raft/test_simulation.py reconcilers \
  rehearse routing scheduler simulation state stories)
UNIT    := $(BIN)/pytest -q -m 'not slow and not docker and not soak'
IGNORED := $(CHECKED)
# `make -n` would run a line that names MAKE itself.
AGAIN   := $(MAKE) -j1 --no-print-directory
unexport PYTHONDONTWRITEBYTECODE   # tests start hundreds of processes: compile the source once

.DEFAULT_GOAL := help
.PHONY: help install dev dev-stop test check unit integration soak format proto fuzz sim sim-mixed sim-upgrade sim-dead-agents sim-renames sim-raft bench images bookshop week databases lab lab-down clean

help: ## Show this list
	@awk 'BEGIN {FS = ":.*## "} /^[a-z-]+:.*## / {printf "  %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# ---- environments -----------------------------------------------------------------------------
# Python is named without links: tasks of other users may not follow one through this user's home.
$(VENV)/bin/pip:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 15))' || \
	  { echo "Orb needs Python 3.15 or newer; this is $$($(PYTHON) --version 2>&1). Try: make PYTHON=python3.15 …"; exit 1; }
	@"$$($(PYTHON) -c 'import os, sys; print(os.path.realpath(sys.executable))')" -m venv $(VENV) \
	  || { echo "This Python has no venv: see docs/install.md"; exit 1; }
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --upgrade 'pip>=26.3'

$(VENV)/.installed: pyproject.toml | $(VENV)/bin/pip
	@$(BIN)/python -c 'import sys; sys.exit(sys.version_info < (3, 15))' || \
	  { echo "$(VENV) was made with an older Python, and Orb needs 3.15: delete that folder and try again"; exit 1; }
	@echo "Installing Orb into $(VENV) …"
	@$(BIN)/pip install --quiet --disable-pip-version-check --editable '.[all]'
	@touch $@

$(VENV)/.tools: $(VENV)/.installed
	@echo "Installing the tools for development …"
	@$(BIN)/pip install --quiet --disable-pip-version-check --group dev
	@touch $@

install: $(VENV)/.installed ## Make the environment and install Orb into it

# ---- a cluster on this machine ----------------------------------------------------------------
dev: $(VENV)/.installed ## Start a cluster on this machine, apply the examples, show its status
	@sh deploy/dev.sh "$(BIN)"

dev-stop: $(VENV)/.installed ## End it, with all that runs in it
	@$(BIN)/orbctl dev stop

images: ## Build the image of the examples (needs a Docker Engine)
	@sh deploy/example-image.sh

bookshop: ## Build the images of examples/bookshop (needs a Docker Engine)
	@sh deploy/bookshop-images.sh

week: bookshop $(VENV)/.tools ## Run the book shop through a week of releases and failures under load (10 minutes); DAYS=Friday: a part
	@$(BIN)/python -m tests.week $(DAYS)

databases: $(VENV)/.tools ## Run four clusters of databases on three machines of name spaces, and lose one (root; an hour)
	@folder=$$(mktemp -d) && trap 'rm -rf "$$folder"' EXIT && \
	  sh deploy/clusters-images.sh "$$folder/clusters.tar" && \
	  ORB_MACHINES="$$folder" ORB_CLUSTERS_IMAGES="$$folder/clusters.tar" \
	  sh tests/machine.sh $(BIN)/pytest -q -m soak tests/docker/test_databases.py tests/docker/test_database_guards.py

lab: $(VENV)/.installed ## Start the lab: three servers and three nodes in containers, an engine in each node
	@sh deploy/lab/lab.sh up

lab-down: ## End the lab and forget its state
	@sh deploy/lab/lab.sh down

# ---- quality ----------------------------------------------------------------------------------
test: $(VENV)/.tools ## Everything that CI runs
	@sh tests/meanwhile.sh "$(UNIT) -n 2 --dist worksteal --timeout 1800 $(COMPUTING)" \
	  $(AGAIN) check unit integration IGNORED='$(CHECKED) $(COMPUTING)'

check: $(VENV)/.tools ## Format, lint, types, import contracts, tidiness, fresh stubs
	@$(BIN)/ruff format --check --quiet . || { echo "make format puts that right"; exit 1; }
	@$(BIN)/ruff check --quiet .
	@$(BIN)/mypy & types=$$!; \
	  $(BIN)/lint-imports && $(BIN)/pytest -q -p no:cacheprovider $(CHECKED); others=$$?; \
	  wait $$types && exit $$others

unit: $(VENV)/.tools ## Tests that need nothing but this machine's Python
	@$(UNIT) -n 3 --maxschedchunk 4 $(IGNORED:%=--ignore=%)

integration: $(VENV)/.tools ## Tests with real processes and containers; root runs MACHINES=6 at once
	@MACHINES=$(MACHINES) sh tests/integration.sh $(BIN)/python

soak: SEED := $(shell date +%s)
soak: $(VENV)/.tools ## What takes long: fresh seeds of both simulations, kills under load, defects of pysyncobj
	@failed=; run() { echo "$$ $$*"; "$$@" || failed="$$failed  $$*\n"; }; \
	run $(BIN)/pytest -q -n 2 --dist worksteal -m 'soak and not slow and not docker'; \
	run env ORB_EVERY_PASS=1 $(UNIT) -n 2 --dist worksteal tests/reconcilers; \
	MACHINES=2 run sh tests/integration.sh $(BIN)/python \
	  -m 'soak and (slow or docker)' -k 'not test_databases'; \
	ORB_EXAMPLES=10 run $(BIN)/pytest -q -n 2 --maxschedchunk 1 \
	  -m 'not slow and not docker and not soak' $$(grep -rl --include='test_*.py' '^from hypothesis' tests); \
	run $(BIN)/python -m tests.inserted_bugs; \
	run $(BIN)/python -m tests.simulation --seed $(SEED) --mixed $(WORLDS); \
	run $(BIN)/python -m tests.raft.simulate --runs 500 --seed $(SEED); \
	run $(BIN)/python -m tests.raft.nemesis --seconds $(SECONDS) --seed $(SEED); \
	[ -z "$$failed" ] || { printf "These parts failed:\n$$failed"; exit 1; }

bugs: $(VENV)/.tools ## Insert known bugs into a copy of the code: `make test` must find each (BUGS=name: one)
	@$(BIN)/python -m tests.inserted_bugs $(BUGS)

format: $(VENV)/.tools ## Format the code and mend what can be mended
	@$(BIN)/ruff format --quiet .
	@$(BIN)/ruff check --quiet --fix .

proto: $(VENV)/.tools ## Write orb/v1 anew from proto/
	@$(BIN)/python -m grpc_tools.protoc -I proto --python_out=. --pyi_out=. --grpc_python_out=. proto/orb/v1/*.proto

fuzz: $(VENV)/.tools ## Mutate manifests for SECONDS=60; what breaks the loader is kept in tests/manifest/found
	@$(BIN)/python -m tests.manifest.fuzz --seconds $(SECONDS)

sim: $(VENV)/.tools ## One run of the cluster in a bottle: make sim SEED=7 NODES=100
	@$(BIN)/python -m tests.simulation --seed $(SEED) --nodes $(NODES)

sim-mixed: $(VENV)/.tools ## Worlds that combine any features and faults: make sim-mixed WORLDS=200 SEED=1 (about 10 s each)
	@$(BIN)/python -m tests.simulation --seed $(SEED) --mixed $(WORLDS)

sim-upgrade: $(VENV)/.tools ## The same, begun while some servers are of the first release: make sim-upgrade WORLDS=200 SEED=1
	@$(BIN)/python -m tests.simulation --seed $(SEED) --mixed $(WORLDS) --upgrade

sim-dead-agents: $(VENV)/.tools ## Worlds in which a database runs on without its agent: make sim-dead-agents WORLDS=200 SEED=1
	@$(BIN)/python -m tests.simulation --seed $(SEED) --mixed $(WORLDS) --dead-agents

sim-renames: $(VENV)/.tools ## Worlds in which users also rename nodes: make sim-renames WORLDS=200 SEED=1
	@$(BIN)/python -m tests.simulation --seed $(SEED) --mixed $(WORLDS) --renames

sim-raft: $(VENV)/.tools ## Simulated runs of agreement: make sim-raft RUNS=10000 SEED=1 (hours)
	@$(BIN)/python -m tests.raft.simulate --runs $(RUNS) --seed $(SEED) --keep .sim-raft-$(SEED).json

bench: $(VENV)/.tools ## Measure, and print the command that repeats each figure
	@$(BIN)/python -m bench

clean: ## Remove what was made here (not a running cluster)
	@rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache build dist
