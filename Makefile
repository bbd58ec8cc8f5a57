# What a machine needs: Python 3.11 or later, make, and a package index for the first installation.
#   make run [SCENE=name] [KEEP=1]   the main job: a cluster on real data, a node lost and back, every point compared;
#                                    SCENE=grow-shrink: nodes that join, leave and die meanwhile
#   make test                        what a newcomer runs: all tests but the slow ones (less than 5 minutes on 2 cores)
#   make verify                      reads only: lint (format, rules, types, layers), test and test-slow
#   make fix                         writes: format, lint fixes, conf/iotdb-cluster.yaml, docs/reference.md
#   make sim [SEED=n]                simulated clusters under faults; SEED replays one with a transcript
#   make interop                     official clients of Apache IoTDB and InfluxDB, as far as they can be installed, and a browser
#   make random-sql [SECONDS=n] [SEED=n]   random statements at a real cluster, compared with a plain oracle (2 minutes)
#   make sim-long, make test-process, make test-changes, make test-wheel, make fuzz, make bench, make bench-queries,
#   make bench-moves, make bench-peers (beside InfluxDB, QuestDB and etcd), make lint, make clean

SHELL := /bin/bash
.DEFAULT_GOAL := help
VENV ?= .venv
BIN := $(VENV)/bin
# The distribution's Python comes first, if it can make a virtual environment. Those that pyenv compiles are much slower.
SYSTEM_PYTHON = $(shell /usr/bin/python3 -c 'import ensurepip' 2>/dev/null && echo /usr/bin/python3)
PYTHON ?= $(shell for p in $(SYSTEM_PYTHON) python3 python3.14 python3.13 python3.12 python3.11; do \
  command -v $$p >/dev/null 2>&1 && $$p -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && echo $$p && break; done)
SCENE ?= load-and-lose
KEEP ?= 0
PYTEST = $(BIN)/python -m pytest
BY_FOLDER := -n 2 --dist loadgroup --no-loadscope-reorder

# A failed `python -m venv` leaves a bin/python without pip.
.DELETE_ON_ERROR:
.PHONY: help run test test-slow test-slow-cases test-seeds lint verify fix sim random-sql sim-long test-process test-changes interop test-wheel fuzz \
  bench bench-queries bench-moves bench-peers clean

help:
	@sed -n '2,12s/^# \{0,1\}//p' Makefile

# ---- installation: a stamp file for each set of extras, so that a second call costs nothing

$(BIN)/python:
	@test -n "$(PYTHON)" || { echo "Python 3.11 or later is needed (set PYTHON=/path/to/python3)"; exit 1; }
	$(PYTHON) -m venv $(VENV)

$(VENV)/.has-demo: pyproject.toml constraints.txt | $(BIN)/python
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt -e '.[demo]'
	@touch $@

$(VENV)/.has-test: pyproject.toml constraints.txt | $(BIN)/python
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt -e '.[test]'
	@touch $@ $(VENV)/.has-demo

$(VENV)/.has-interop: $(VENV)/.has-test
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt -e '.[interop]'
	@touch $@

$(VENV)/.has-peers: $(VENV)/.has-test
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt -e '.[peers]'
	@touch $@

# ---- doing

run: $(VENV)/.has-demo
	$(BIN)/iotdb-cluster demo --scene $(SCENE) $(if $(filter-out 0,$(KEEP)),--keep)

test: $(VENV)/.has-test
	$(PYTEST) -m "not slow and not process and not long" $(BY_FOLDER)

# Some tests wait more than they compute. The simulated clusters take what they leave of the processors: the seeds that once
# found something, and a few more. `make sim` plays 100, and `make sim-long` all that fit into 10 minutes, from the first one on.
test-slow: $(VENV)/.has-test
	@$(MAKE) --no-print-directory -j 2 test-slow-cases test-seeds

test-slow-cases: $(VENV)/.has-test
	$(PYTEST) -m "slow and not process and not long" $(BY_FOLDER)

test-seeds: $(VENV)/.has-test
	nice -n 19 $(BIN)/python -m tests.sim --short --cluster-seeds 11 --group-seeds 400

lint: $(VENV)/.has-test
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

verify: lint test test-slow

fix: $(VENV)/.has-test
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .
	$(BIN)/python -m tests.project.generated > /dev/null

sim: $(VENV)/.has-test
	$(BIN)/python -m tests.sim $(if $(SEED),--seed $(SEED),--short)

random-sql: $(VENV)/.has-test
	$(BIN)/python -m tests.random_sql $(if $(SECONDS),--seconds $(SECONDS)) $(if $(SEED),--seed $(SEED))

sim-long: $(VENV)/.has-test
	$(BIN)/python -m tests.sim --long
	$(BIN)/python -m tests.sim --bugs

# Two halves, so that neither takes long: the second one has the tests in which nodes join, leave and return, and slots move.
CHANGES := $(addprefix tests/process/test_,changes_in_moves.py membership.py moves.py replicas.py returns.py rolling_restart.py \
  background_nodes.py while_one_leaves.py)

test-process: $(VENV)/.has-test
	$(PYTEST) -m "process and not long" --durations=15 tests/process $(addprefix --ignore=,$(CHANGES))

test-changes: $(VENV)/.has-test
	$(PYTEST) -m "process and not long" --durations=15 $(CHANGES)

interop: $(VENV)/.has-interop
	$(PYTEST) -m "process and not long" --durations=15 tests/interop tests/gateway

fuzz: $(VENV)/.has-test
	$(PYTEST) -m long tests/wire tests/sim -n 2 --durations=10
	$(PYTEST) -m long tests/rpc tests/process tests/models --durations=5
	$(PYTEST) -m "hypothesis and not process and not long" --hypothesis-profile=fuzz -n 2 --durations=10

bench: $(VENV)/.has-test
	$(BIN)/python -m bench --page

bench-queries: $(VENV)/.has-test
	$(BIN)/python -m bench.queries

bench-moves: $(VENV)/.has-test
	$(BIN)/python -m bench.moves --page

bench-peers: $(VENV)/.has-peers
	$(BIN)/python -m bench.peers --page

test-wheel: $(VENV)/.has-test
	$(PYTEST) -m long tests/project

clean:
	rm -rf $(VENV) build dist .mypy_cache .ruff_cache .pytest_cache .import_linter_cache
