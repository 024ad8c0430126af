# Everything a developer and CI run. `make` alone lists it.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

ifneq ($(shell uname -s),Linux)
$(error Tidewater supports Linux only; use a Linux virtual machine or container)
endif

CARGO ?= cargo
FUZZ_SECONDS ?= 60
SOAK_SECONDS ?= 3600
BENCH_ARGS ?= --runs 1
COMPARE_ARGS ?= --runs 1
FAULTS ?=
ROWS ?=
BACKBONE_ARGS ?=
LOAD_ARGS ?= --flv 200 --llhls 100 --publishers 1 --secs 30
# Most system tests wait on timers, so six run at a time even on two cores.
TEST_THREADS ?= $(shell nproc | awk '{ print ($$1 < 6 ? 6 : $$1) }')
BUILT = --locked

.PHONY: help
help: ## this list
	@echo "Tidewater. Start with: make demo"
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-19s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# Naming a test gives the dependencies the features that they have in tests, so the demo and the tests share one build.
.PHONY: build
build: compilers
	$(CARGO) build --locked --bin tidewater --test cli

.PHONY: build-tests
build-tests: compilers
	$(CARGO) build --locked --bins --tests

.PHONY: compilers
compilers:
	@command -v $(firstword $(CARGO)) >/dev/null || { echo "cargo is missing: install Rust 1.100 or newer from https://rustup.rs" >&2; exit 1; }
	@command -v $${CXX:-c++} >/dev/null || { echo "$${CXX:-c++} is missing: install a C++ compiler, such as Debian's build-essential" >&2; exit 1; }

.PHONY: demo
demo: ## build and run a whole cluster with the test card on live/demo (ARGS go to `tidewater dev`)
	@$(MAKE) build
	@exec scripts/demo.sh $(ARGS)

.PHONY: test
test: build-tests ## unit, property, simulation and black-box tests; needs no root and installs nothing (ARGS=NAME selects)
	@scripts/test.sh $(ARGS)

.PHONY: test-all
test-all: ## make test, the linters, and the tests with browsers, databases and root; installs what setup-list prints
	@scripts/test-all.sh

.PHONY: setup
setup: ## install what test-all uses; starts and enables no service
	@scripts/setup.sh

.PHONY: setup-list
setup-list: ## print what setup would install, where, and whether it needs sudo; installs nothing
	@scripts/setup.sh --list

.PHONY: web
web: ## build the pages that the binary carries into web/dist; commit it with their sources
	cd web && npm run --silent build

.PHONY: dashboards
dashboards: ## write the dashboards in deploy/grafana from their sources in web/dashboards
	cd web && npm run --silent dashboards -- ../deploy/grafana

.PHONY: screenshots
screenshots: ## take the screenshots in docs/images
	@scripts/setup.sh lab
	@$(MAKE) build
	@scripts/screenshots.sh

.PHONY: check-web
check-web:
	cd web && npm run --silent build -- --outDir ../target/web --emptyOutDir --logLevel warn
	@diff -r web/dist target/web >/dev/null || { echo "check: web/dist is not what its sources make: run make web" >&2; exit 1; }
	@mkdir -p target/dashboards
	cd web && npm run --silent dashboards -- ../target/dashboards
	@diff -r deploy/grafana target/dashboards -x provisioning >/dev/null || { echo "check: deploy/grafana is not what its sources make: run make dashboards" >&2; exit 1; }

.PHONY: package
package: ## a .deb and a tarball in target/package, each tried in a clean Debian
	$(CARGO) build --locked --profile dist -p tidewater
	@scripts/package.sh target/package "$${CARGO_TARGET_DIR:-target}/dist/tidewater"
	@scripts/try-packages.sh target/package

.PHONY: package-dev
package-dev: ## the same with the development build
	@LEVEL=1 scripts/package.sh target/package-dev "$${CARGO_TARGET_DIR:-target}/debug/tidewater"
	@scripts/try-packages.sh target/package-dev

.PHONY: systemd
systemd: ## follow docs/operate/production.md with the .deb on Debian containers that boot systemd (root; 3 minutes)
	@scripts/setup.sh systemd
	@$(MAKE) build
	@LEVEL=1 scripts/package.sh target/package-systemd "$${CARGO_TARGET_DIR:-target}/debug/tidewater"
	@scripts/try-systemd.sh target/package-systemd

.PHONY: check
check: check-other check-rust ## formatting, lints, types, licences, web tests, Prometheus files

.PHONY: check-rust
check-rust:
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings
	$(CARGO) test --locked --quiet --doc

.PHONY: check-other
check-other: check-static test-web

.PHONY: test-web
test-web:
	cd web && npm run --silent test
	cd web && npm run --silent check:package
	node --test --test-reporter=dot docs/examples/backend/server.test.mjs

# The checks that have no time limits.
.PHONY: check-static
check-static: check-web lint
	cd web && npm run --silent check:types
	@scripts/check-deploy.sh
	target/deny/bin/cargo-deny --locked --log-level error check licenses bans sources

.PHONY: lint
lint: ## lint shell, TypeScript, JavaScript and Python
	@scripts/lint.sh

.PHONY: advisories
advisories: setup ## check the Rust dependencies against the RustSec database (needs the internet)
	target/deny/bin/cargo-deny --locked check advisories

.PHONY: quick
quick: ## the tests of `make test` by cargo-nextest, for its filters (ARGS="-E 'package(edge)'")
	@$(CARGO) nextest --version >/dev/null 2>&1 || { echo "quick: needs cargo-nextest: cargo install --locked cargo-nextest" >&2; exit 1; }
	$(if $(QUICK_SEEDS),TIDEWATER_SEEDS=$(QUICK_SEEDS)) $(CARGO) nextest run --locked --profile quick $(ARGS)

.PHONY: test-system
test-system: ## the tests that `make test` leaves to test-all; needs `make setup` (ARGS=NAME selects)
	@$(CARGO) nextest --version >/dev/null 2>&1 || { echo "test-system: cargo-nextest is missing: run make setup" >&2; exit 1; }
	$(CARGO) nextest run $(BUILT) --profile system --run-ignored only --test-threads $(TEST_THREADS) $(ARGS)

.PHONY: simulation
simulation: simulation-control simulation-rooms ## 2,000 seeds of the control plane and 60 of rooms (TIDEWATER_SEEDS, TIDEWATER_FIRST_SEED)

.PHONY: simulation-control
simulation-control:
	TIDEWATER_SEEDS=$${TIDEWATER_SEEDS:-2000} $(CARGO) test --locked --config profile.dev.package.cluster.opt-level=2 --test sim -- --include-ignored

.PHONY: simulation-rooms
simulation-rooms:
	TIDEWATER_SEEDS=$${TIDEWATER_SEEDS:-60} $(CARGO) test --locked --quiet --lib room::sim:: | grep -vE '^$$| 0 tests|ok. 0 passed'

.PHONY: autobahn
autobahn: setup ## Autobahn's cases against the WebSocket code (AUTOBAHN_CASES="1.* 7.*" for some)
	$(CARGO) nextest run --locked --workspace --run-ignored only --no-capture -E 'package(transport) & test(autobahn)'

.PHONY: kubernetes
kubernetes: ## the chart and the commands of docs/operate/kubernetes.md against a real kube-apiserver (root; minutes)
	@$(MAKE) build
	@scripts/kubernetes.sh

.PHONY: schemathesis
schemathesis: setup ## the API against its own OpenAPI document, a minute
	@$(MAKE) build
	@scripts/schemathesis.sh

.PHONY: cuts
cuts: ## cut each pair of six nodes at three sites in turn, and time video, chat, gifts, new rooms and access (7 minutes)
	$(CARGO) nextest run --locked --run-ignored only --no-capture -E 'test(cuts::audit_of_each_pair)'

.PHONY: moves
moves: ## move rooms 200 times between three sites, kill 12 homes, and time the pauses (10 minutes)
	$(CARGO) nextest run --locked --run-ignored only --no-capture --no-fail-fast -E 'test(changes_of_home::audit_of_)'

.PHONY: switches
switches: ## fail main encoders 50 times, and time the switches to the backup and back (2 minutes)
	$(CARGO) nextest run --locked --run-ignored only --no-capture -E 'test(backup::audit_of_)'

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZ_SECONDS (60) each
	@scripts/fuzz.sh $(FUZZ_SECONDS)

.PHONY: bench
bench: ## take every measurement once and record it in bench/ (half an hour; BENCH_ARGS=--headline for RESULTS.md)
	@scripts/compare.sh
	$(CARGO) build --locked --profile dist -p tidewater -p bench
	@"$${CARGO_TARGET_DIR:-target}/dist/bench" measure \
	  --server "$${CARGO_TARGET_DIR:-target}/dist/tidewater" --out bench/RESULTS.md $(BENCH_ARGS)

.PHONY: compare
compare: ## the same load for Tidewater, nginx and others, alternating; prints the ratios (15 minutes)
	@scripts/compare.sh
	$(CARGO) build --locked --profile dist -p tidewater -p bench
	@"$${CARGO_TARGET_DIR:-target}/dist/bench" measure --peers \
	  --server "$${CARGO_TARGET_DIR:-target}/dist/tidewater" $(COMPARE_ARGS)

.PHONY: bench-micro
bench-micro: ## time the pure functions
	$(CARGO) bench --locked -p bench --bench speed

.PHONY: bench-instructions
bench-instructions: ## count the instructions of the pure functions against the baseline (valgrind)
	$(CARGO) bench --locked -p bench --bench instructions -- check

.PHONY: bless-instructions
bless-instructions: ## take today's counts as the baseline
	$(CARGO) bench --locked -p bench --bench instructions -- bless

.PHONY: load
load: ## load a fresh cluster, optimised: 200 FLV and 100 LL-HLS viewers (LOAD_ARGS to change)
	@scripts/load.sh $(LOAD_ARGS)

.PHONY: chaos
chaos: ## combine faults under load and check the history (CHAOS_SECONDS: 300, CHAOS_SEED, CHAOS_STORE, CHAOS_FAULTS)
	$(CARGO) nextest run --locked --workspace --run-ignored only --no-capture -E 'package(tests) & test(chaos::run_from_environment)'

.PHONY: audit
audit: ## make chaos with kills alone, about 100
	@CHAOS_FAULTS=kill CHAOS_SECONDS=$${CHAOS_SECONDS:-800} $(MAKE) chaos

.PHONY: recording-audit
recording-audit: setup ## count a replay's frames after 50 kills, and after ten minutes without the store (15 minutes)
	$(CARGO) nextest run --locked --workspace --run-ignored only --no-capture -E 'package(tests) & test(recordings::faults::audit)'

.PHONY: recording-scale
recording-scale: setup ## store requests, time and memory with RECORDINGS=10000 recordings (minutes; ARGS=--release)
	RECORDINGS=$(or $(RECORDINGS),10000) $(CARGO) nextest run --locked --workspace $(ARGS) --run-ignored only --no-capture -E 'package(tests) & test(recordings::scale)'

.PHONY: analytics-audit
analytics-audit: setup ## exports over 100 kills, their cost, player reports against a browser (minutes; ARGS=--release)
	$(CARGO) nextest run --locked --workspace $(ARGS) --run-ignored only --no-capture -E 'package(tests) & test(/^analytics::.*audit/)'

.PHONY: red-packet
red-packet: ## 1,000 members claim 100 shares while the room's home moves and dies
	$(CARGO) nextest run --locked --workspace --run-ignored only --no-capture -E 'package(tests) & test(red_packet_of)'

.PHONY: revocations
revocations: ## how long revoked tokens are still good at the edges of a cluster (a minute)
	$(CARGO) nextest run --locked --workspace --run-ignored only --no-capture -E 'package(tests) & test(revocations_reach)'

.PHONY: soak
soak: ## changing loads for SOAK_SECONDS (an hour); fails if memory or open files kept growing
	@SOAK_SECONDS=$(SOAK_SECONDS) EDGES=2 scripts/load.sh

.PHONY: upgrade
upgrade: ## upgrade a cluster of the latest release under load, and roll it back; builds the release once
	@scripts/upgrade.sh

.PHONY: state-audit
state-audit: ## make chaos with wiped disks, changed files, kills and nodes of the latest release
	@CHAOS_FAULTS=wipe,changed-file,kill,build scripts/upgrade.sh chaos::run_from_environment

.PHONY: faults
faults: ## measure how long viewers wait after each single failure (root); half an hour
	@scripts/faults.sh $(FAULTS)

.PHONY: bad-networks
bad-networks: ## lose, limit and delay packets on each link (root); prints stalls and latency (12 minutes; ROWS=viewer)
	@scripts/lab.sh network '$(ROWS)'

.PHONY: last-mile
last-mile: ## the watch page on a phone's links (root); prints first frame, freezes and latency (50 minutes; ROWS=^auto)
	@scripts/lab.sh mobile '$(ROWS)'

.PHONY: webrtc
webrtc: ## WHIP and WHEP with 1080p on real links, beside MediaMTX (root); prints frames and freezes (20 minutes; ROWS=loss)
	@scripts/lab.sh webrtc '$(ROWS)'

.PHONY: ffmpeg-audit
ffmpeg-audit: ## ffmpeg 9 over WHIP: a slow start, a failed handshake, and the end of its session (a minute)
	@scripts/setup.sh lab
	$(CARGO) nextest run --locked --run-ignored only -E 'test(ffmpeg_whip::audit_of_)'

.PHONY: backbone
backbone: ## origin to edge over long, lossy and narrow links, beside nginx-rtmp (root; 35 minutes a seed; ROWS=loss)
	@scripts/compare.sh
	$(CARGO) build --locked --profile dist -p tidewater -p bench
	@"$${CARGO_TARGET_DIR:-target}/dist/bench" backbone \
	  --server "$${CARGO_TARGET_DIR:-target}/dist/tidewater" --rows '$(ROWS)' $(BACKBONE_ARGS)

.PHONY: players
players: ## codecs and mid-stream changes × players (root); prints what plays (about 30 minutes; ROWS=Opus)
	@scripts/lab.sh players '$(ROWS)'

.PHONY: scale
scale: ## what a cluster of 1,000 edges, 100,000 rooms and 1,000,000 viewers costs, by the real placement code
	$(CARGO) run --locked --release -p cluster --features sim --example scale

.PHONY: placement-rate
placement-rate: ## placements a second with fsync on, by 1 and 3 voters on this machine's disk (TMPDIR)
	$(CARGO) run --locked --release -p cluster --example rate

.PHONY: clean-web
clean-web:
	rm -rf web/dist web/node_modules
