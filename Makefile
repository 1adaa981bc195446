# Every target first makes what it needs; `make help` lists them.
SHELL := /bin/bash
PYTHON ?= python3.15
LAB ?= demo
MEMBERS ?= 3
ETCD ?= 3.6
CONTROL_PLANE ?=
SHAPE ?= plain
SANDBOX ?=
SPARES ?= 0
RUNS ?= 20
SEED ?= 1
ONLY ?=
AT ?=
FAULTS ?= 1
LABS ?= 1
WITH ?= none
LOST ?=
SURVIVOR ?=
PART ?= 1/1
AREA ?=
TURN ?=
FILES ?=
RECORD ?=
WITHIN_S ?= 3600
ON ?= kubeadm
SEQUENCE ?=
NEXT_ETCD ?=
LINK ?=
DISKS ?=
BIN := .venv/bin
WITH_LINK = $(if $(LINK),--link $(LINK))
WITH_RESULT = $(if $(RECORD),--record-result)
# Bytecode is kept, whatever the shell says: without it each worker compiles every test module with every run.
export PYTHONDONTWRITEBYTECODE :=

.DEFAULT_GOAL := help
.PHONY: help setup tools check lint types fast test test-rest test-long test-turn demo bench robustness year soak lab-up lab-down screens picture runbooks tables docs clean

help:  ## this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*##/\t/' | expand -t 14

setup: .venv/.done  ## make .venv with .venv/bin/quorate

# The lock is complete. Without --no-deps, an old pip looks for the newest version of a library that is needed with an extra.
.venv/.done: requirements.lock pyproject.toml
	@command -v $(PYTHON) >/dev/null || { echo "Quorate needs Python 3.15: '$(PYTHON)' was not found; set PYTHON=/path/to/python3.15" >&2; exit 2; }
	@echo "setup: a virtual environment from requirements.lock (about 40 s the first time)"
	@$(PYTHON) -m venv .venv
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --require-hashes -r requirements.lock
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation -e .
	@problems=$$($(BIN)/python -m pip check --disable-pip-version-check) || { echo "$$problems" >&2; exit 1; }
	@$(BIN)/python -m compileall -q -j 0 .venv/lib quorate activities workflows worker  # pip would use one core
	@touch $@

check: lint  ## lint, types and the fast tests
	@$(MAKE) --no-print-directory -j2 types fast

lint: setup  ## formatting, ruff and the import contracts
	@$(BIN)/ruff format --check .
	@$(BIN)/ruff check .
	@$(BIN)/lint-imports --no-cache

types: setup  ## mypy
	@$(BIN)/mypy

fast: setup  ## the tests that need no server, no lab and no patience
	@$(BIN)/pytest -q -n auto --dist worksteal -m "not lab and not server and not slow and not long" tests

tools: setup  ## install the programs that the tests need
	@$(BIN)/python -m tests.support.machine_tools

# The servers that tests start are Go programs with small heaps: they may use more memory, and collect less often.
test test-rest test-long test-turn: export GOGC := 400
SUITE = $(BIN)/python -m tests.support.suite $@
SELECTION = $(if $(AREA),--area $(AREA)) $(if $(RECORD),--record) $(FILES)

test: setup tools  ## the quick tests, the main ones on real servers, and a real cluster; AREA=undelete runs all tests of one area
	@$(SUITE) $(SELECTION)

test-rest: setup tools  ## all else that a change has to pass, with kubeadm and K3s
	@$(SUITE) $(SELECTION)

test-long: setup tools  ## the further examples: PART=2/8 runs an eighth, FILES= only these files, RECORD=1 records their durations
	@$(SUITE) --part $(PART) $(SELECTION)

test-turn: setup tools  ## 10 minutes of the long tests, other ones with each commit or TURN=; none that would end after WITHIN_S=3600
	@$(SUITE) --within-s $(WITHIN_S) $(if $(TURN),--turn $(TURN))

robustness: setup  ## operations with a fault or two each, judged by the cluster alone: RUNS=20 SEED=1 LABS=1 ONLY= (machines, power, or one fault) AT= FAULTS=1 WITH=none (or systemd, static-pods, k3s) LOST= SURVIVOR= LINK= RECORD=
	@$(BIN)/python -m tests.tools.robustness --runs $(RUNS) --seed $(SEED) --labs $(LABS) --faults $(FAULTS) --control-plane $(WITH) \
		$(if $(ONLY),--only $(ONLY)) $(if $(AT),--at $(AT)) $(if $(LOST),--lost) $(if $(SURVIVOR),--survivor) $(WITH_LINK) $(WITH_RESULT)

year: setup  ## 18 operations and faults in a row, four incidents and four faults of machines, each judged by the cluster alone: ON=kubeadm (or systemd, uutils, kubespray, cfssl, k3s) SEED=1 ONLY= (machines) SEQUENCE= LINK= RECORD=
	@$(BIN)/python -m tests.tools.year --lab $(ON) --seed $(SEED) $(if $(ONLY),--only $(ONLY)) $(if $(SEQUENCE),--sequence $(SEQUENCE)) $(WITH_LINK) $(WITH_RESULT)

soak: setup  ## scheduled runs back to back through one daemon, then a year of records: RUNS=2000 RECORD=
	@$(BIN)/python -m tests.tools.soak $(if $(filter file,$(origin RUNS)),,--runs $(RUNS)) $(WITH_RESULT)

lab-up: setup  ## a real cluster: LAB=demo MEMBERS=3 ETCD=3.6 CONTROL_PLANE=systemd (or static-pods, external, none) SHAPE=plain (or kubeadm, hardened, uutils, debian, centos, moved, kubespray, cfssl, k3s) SANDBOX= SPARES=0 NEXT_ETCD= VARIANT= (virtual-ip, containerd-2, moved, sqlite) LINK= (region, far, edge) DISKS= (xfs, ext4)
	@$(BIN)/python -m deploy.lab up $(LAB) --members $(MEMBERS) --etcd $(ETCD) --shape $(SHAPE) --spares $(SPARES) $(if $(VARIANT),--variant $(VARIANT)) \
		$(if $(CONTROL_PLANE),--control-plane $(CONTROL_PLANE)) $(if $(SANDBOX),--sandbox) $(if $(NEXT_ETCD),--next-etcd $(NEXT_ETCD)) $(if $(DISKS),--disks $(DISKS)) $(WITH_LINK)

lab-down: setup  ## remove it: LAB=demo
	@$(BIN)/python -m deploy.lab down $(LAB)

demo: setup  ## a real cluster is backed up, wrecked, restored and proven; CONSOLE=1 leaves its console open
	@$(BIN)/python -m deploy.demo

bench: setup  ## the figures of docs/reference/performance.md, beside a shell script; with LINK=, those of that link; ONLY=lost-quorum, or another part; RECORD=1 records them
	@$(BIN)/python -m tests.tools.bench $(if $(ONLY),--only $(ONLY)) $(WITH_LINK) $(if $(RECORD),--record)

screens: setup  ## type commands on a lab, and rewrite the screens in README.md and docs/
	@$(BIN)/python -m docs.tools.screens

picture: setup  ## run a drill on a lab and wreck it, and take docs/report.png and docs/console.png
	@$(BIN)/python -m deploy.demo.picture

runbooks: setup  ## rewrite the console blocks of runbooks/
	@$(BIN)/python -m tests.runbooks

tables: setup  ## rewrite the generated tables of the manual and the README
	@$(BIN)/python -m docs.tools.tables

# Each build begins anew: Sphinx would not check the links of a page that has not changed.
docs: setup  ## build the manual as a site in site/html; a dead link or anchor fails
	@rm -rf site
	@$(BIN)/python -m sphinx -M html . site --conf-dir docs/tools/site --fail-on-warning --quiet
	@echo "To read the site, run: $(BIN)/python -m http.server --bind 127.0.0.1 --directory site/html"
