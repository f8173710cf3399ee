# A bare `make` lists the targets. Variables are set on the command line: make run ARGS="--sync os".
# macOS has GNU Make 3.81, bash 3.2 and BSD tools, so this file uses neither .ONESHELL nor .SHELLFLAGS.
.DEFAULT_GOAL := help
SHELL := /bin/bash -euo pipefail
.SUFFIXES:

# Only the race detector needs cgo. Without it, tests use the same allocator and zstd as a release, and link in half the time.
export CGO_ENABLED = 0

# All targets compile with the same flags, so they share Go's build cache. Neither traces nor profiles need a debugger's tables, 'make lint'
# runs vet, and the compiler needs a fifth less time if it collects garbage later. GOGC in the environment would reach the tests too.
ifeq ($(findstring -dwarf=false,$(GOFLAGS)),)
override GOFLAGS := $(shell go env GOFLAGS) -trimpath -vet=off -ldflags=-w -gcflags=all=-dwarf=false '-toolexec=env GOGC=400 GOMEMLIMIT=1GiB'
endif
export GOFLAGS

SIZE     = quick
RUN      =
ARGS     =
BINARY   = bin/millrace
FUZZTIME = 2000x
ROUNDS   = 10
BENCH    = .
CHAOS    = 4m30s
SUITE    = compare
ARCHS    = amd64 arm64

# Go tests packages in the order given, and each only once. These take longest, so they start first.
SLOWEST = ./internal/e2e/contract ./internal/e2e ./cmd/millrace $(addprefix ./server/internal/,rigs/permtest frontend/protocoltest broker rigs/modeltest)
PKG     = $(SLOWEST) ./...

# Many tests wait for timers or the disk, so more packages and tests run at once than a small machine has CPUs.
AT_ONCE = $(shell cpus=$$(getconf _NPROCESSORS_ONLN); echo $$((cpus > 4 ? cpus : 4)))

# Every target that runs tests uses this command, and so takes PKG, RUN, SIZE and ARGS. Tests that start the broker use BINARY instead of
# linking their own. Go's test cache cannot see what such a process reads, so it is turned off. $(value) keeps the $ of a pattern.
TEST = MILLRACE_TEST_BINARY="$(CURDIR)/$(BINARY)" MILLRACE_TEST_SIZE=$(SIZE) $(if $(filter quick,$(SIZE)),RAPID_CHECKS=20) \
	go run ./internal/dev/gotest $(PKG) -count=1 -p $(AT_ONCE) -parallel $(AT_ONCE) -timeout $(if $(filter quick,$(SIZE)),80m,8h) \
	$(if $(RUN),-run '$(value RUN)') $(1) $(value ARGS)

### Every day

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' 'sub(/^### /, "") {print gap $$0; gap = "\n"} /^[a-z0-9-]+:.*## / {printf "  make %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: build
build: ## build ./bin/millrace as a release is built, with profile-guided optimisation
	go build -pgo cmd/millrace/broker.pgo -o bin/millrace ./cmd/millrace

# A profile changes how every package is compiled, so a build with one shares nothing with the tests.
.PHONY: plain-build
plain-build: ## build ./bin/millrace from the packages that the tests use
	go build -o bin/millrace ./cmd/millrace

.PHONY: run
run: plain-build ## build and start the broker on ./millrace-data; ARGS are more flags of millrace serve
	@exec ./bin/millrace serve --data ./millrace-data $(ARGS)

.PHONY: cluster
cluster: plain-build ## build and start three nodes on this machine, with data in ./millrace-cluster; ARGS are more flags of millrace serve
	@exec tools/packaging/local-cluster bin/millrace millrace-cluster $(ARGS)

# After an edit, the program takes longer to build than most packages to test. Only brokertest starts it.
.PHONY: test
test: ## the tests of every package; needs only Go. PKG=./router RUN=Topic picks some, SIZE=nightly enlarges them, ARGS are flags of go test
	@imports=$$(go list -e -test -deps $(PKG)); if grep -q '/brokertest$$' <<<"$$imports"; then $(MAKE) --no-print-directory plain-build; fi
	@$(call TEST)

.PHONY: changed
changed: PKG = $$packages
changed: plain-build ## the tests of the packages that differ from BASE (main), and of their dependants
	@packages=$$(go run ./internal/dev/changed $(or $(BASE),main)); $(call TEST)

.PHONY: lint
lint: ## formatting, vet, staticcheck, actionlint, and the console's types and built files; that last part needs Node.js 26
	@$(MAKE) --no-print-directory --keep-going lint-format lint-vet lint-staticcheck lint-workflow lint-console

.PHONY: lint-format lint-vet lint-staticcheck lint-workflow lint-console
lint-format:
	@unformatted=$$(go tool gofumpt -l .); \
	if [ -n "$$unformatted" ]; then echo "not formatted, run make fmt:"; echo "$$unformatted"; exit 1; fi
lint-vet:
	go vet ./...
lint-staticcheck:
	GOGC=400 GOMEMLIMIT=3GiB go tool staticcheck ./...
# The version is pinned here so that actionlint's dependencies stay out of go.mod.
lint-workflow:
	go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12 .github/workflows/*.yml
lint-console:
	server/internal/admin/console/ui/verify

.PHONY: fmt
fmt: ## format the code
	go tool gofumpt -w .

### More tests

# The packages whose goroutines share most state, slowest first.
CORE = $(addprefix ./server/internal/,broker frontend/protocoltest cluster broker/partstest) ./wal ./server ./internal/forward ./internal/logquery \
	$(addprefix ./server/internal/,broker/past store/... frontend/... bridge/... cluster/... group role/...)

.PHONY: race
race: PKG = $(CORE)
race: plain-build ## the race detector on the log, the broker, front ends, bridges, the server and the cluster
	@$(call TEST,-race)

.PHONY: race-compile
race-compile:
	CGO_ENABLED=1 go list -race -test -export $(CORE) >/dev/null

# The manual's examples find the program on the PATH, so it keeps its name.
.PHONY: race-all
race-all: BINARY = bin/race/millrace
race-all: ## the race detector on all packages, and in the processes that their tests start
	CGO_ENABLED=1 go build -race -o $(BINARY) ./cmd/millrace
	@$(call TEST,-race -timeout 4h)

# The fixtures of these packages take their group from grouptest.Lag.
.PHONY: lagging
lagging: PKG = $(addprefix ./server/internal/,broker broker/past broker/partstest frontend/amqp091 frontend/protocoltest admin)
lagging: plain-build ## the tests of the broker, AMQP, MQTT and the API, with records that become safe a random time after their sync
	@MILLRACE_LAG=1 $(call TEST)

# That build never reuses the addresses of a file, which also keeps a deleted file's space. So it cannot test full disks.
.PHONY: leases
leases: PKG = ./wal $(addprefix ./server/internal/,broker frontend/amqp091)
leases: plain-build ## the tests of the log, the broker and AMQP, in a build that crashes if a record is used after its release
	@$(call TEST,-tags leases -skip FullDisk)

.PHONY: matrix-cluster
matrix-cluster: PKG = ./server/internal/rigs/permtest
matrix-cluster: RUN = ^TestMatrix\b
matrix-cluster: plain-build ## the permission matrix through a follower, and on several raft groups
	@$(call TEST,-matrix.relay)
	@$(call TEST,-matrix.groups)

# These binaries are never run, and they compile faster without optimisation.
.PHONY: darwin
darwin: ## compile and link the program for macOS on ARCHS, and vet all code for it
	for arch in $(ARCHS); do GOOS=darwin GOARCH=$$arch go build -gcflags=all='-N -l -dwarf=false' -o /dev/null ./cmd/millrace; done
	GOOS=darwin GOARCH=arm64 go vet ./...

# Package segment, package platform, and the packages that import it or whose tests do.
PLATFORM_USERS = ./segment $$(go list -f '{{.ImportPath}} {{join .Imports " "}} {{join .TestImports " "}} {{join .XTestImports " "}} ' ./... | \
	grep '/internal/sys/platform ' | cut -d ' ' -f 1 | grep -v /e2e)

# Through GOFLAGS, the tag also reaches the binaries that tests build.
.PHONY: portable
portable: PKG = $(PLATFORM_USERS)
portable: override GOFLAGS += -tags=portable
portable: plain-build ## the packages that import platform, and the smoke tests, with the fallbacks for macOS
	@$(call TEST)
	@$(MAKE) --no-print-directory test PKG=./internal/e2e RUN=^TestSmoke

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME
	@grep -ro --include='*_test.go' --exclude-dir=node_modules '^func Fuzz[A-Za-z0-9_]*' . | sed 's|/[^/]*:func | |' | sort | \
	while read -r package target; do \
		go test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) "$$package" </dev/null; \
	done

# 'go test -fuzz' compiles all dependencies again to see their coverage, and links once for each target. That takes longer than a short run.
.PHONY: fuzz-once
fuzz-once: ## 2,000 inputs for every fuzz target, guided only by the coverage of its own package
	@work=$$(mktemp -d); \
	trap 'rm -r "$$work"' EXIT; \
	for package in $$(grep -rl --include='*_test.go' --exclude-dir=node_modules '^func Fuzz' . | xargs -n 1 dirname | sort -u); do \
		go test -c -gcflags=-d=libfuzzer -o "$$work/test" "$$package"; \
		for target in $$(grep -ho '^func Fuzz[A-Za-z0-9_]*' "$$package"/*_test.go | cut -d ' ' -f 2); do \
			echo "$$package $$target"; \
			(cd "$$package" && "$$work/test" -test.run '^$$' -test.fuzz "^$$target$$" -test.fuzztime 2000x -test.fuzzcachedir "$$work/cache/$$package"); \
		done; \
	done

.PHONY: aged
aged: plain-build ## the aged run on a disk of 500 MB: no message may be missing, and no disk alarm raised; needs root
	$(FIGURES) -only aged -aged-disk 500 -aged-passes 4 -serve=--disk-free-limit=10MB $(ARGS)

.PHONY: simulation-controls
simulation-controls: ## the simulated cluster with a commit without a majority, an answer before the sync, and a wrong state after a promotion; each must be caught
	go run ./server/internal/rigs/simtest/controls

.PHONY: chaos
chaos: ## 3 nodes, then 5 with 4 groups, under load with kills, faults of network, DNS and disks, and clock jumps for CHAOS; ARGS="-fault DNS -seed 7"
	go run ./server/internal/rigs/chaos -duration $(CHAOS) $(ARGS)

.PHONY: chaos-control
chaos-control: ## the same with a broker that confirms before a majority has synced, which must be caught
	go run ./server/internal/rigs/chaos -control -duration $(CHAOS) $(ARGS)

.PHONY: backups
backups: ## chaos for CHAOS with a backup folder that goes absent and must stay empty, then with a real SeaweedFS; restores must agree
	go run ./server/internal/rigs/chaos -backup-folder -fault target -duration $(CHAOS) $(ARGS)
	go run ./server/internal/rigs/chaos -backup -duration $(CHAOS) $(ARGS)

.PHONY: console-test
console-test: plain-build lint-console ## use the console in Chromium; PICTURES=docs/images also takes the screenshots, in 12 minutes
	node server/internal/admin/console/ui/test/browser.mjs bin/millrace
	node server/internal/admin/console/ui/test/incident.mjs bin/millrace $(PICTURES)
	node server/internal/admin/console/ui/test/bodies.mjs bin/millrace
	node server/internal/admin/console/ui/test/flood.mjs bin/millrace
	$(if $(PICTURES),node server/internal/admin/console/ui/test/screenshots.mjs bin/millrace $(PICTURES))

.PHONY: clients
clients: ## stock clients of other languages against a broker; a missing one fails, and ARGS=--install installs it
	internal/dev/clients/run $(ARGS)

### Benchmarks

FIGURES = go run ./benchmarks/figures -commit "$$(git rev-parse --short HEAD)"

.PHONY: bench
bench: PKG = ./...
bench: ## Go benchmarks of PKG; with BASE=ref the same at that commit too, in turns, compared by benchstat
ifeq ($(BASE),)
	go test -run '^$$' -bench '$(BENCH)' -benchmem $(PKG) $(ARGS)
else
	@work=$$(mktemp -d); \
	trap 'git worktree remove --force "$$work/base"; echo "results: $$work"' EXIT; \
	git worktree add --quiet --detach "$$work/base" "$(BASE)"; \
	measure() { go test -run '^$$' -bench '$(BENCH)' -benchmem $(PKG) $(ARGS); }; \
	for round in $$(seq $(ROUNDS)); do \
		echo "round $$round of $(ROUNDS)" >&2; \
		(cd "$$work/base" && measure) >>"$$work/base.txt"; \
		measure >>"$$work/head.txt"; \
	done; \
	go tool benchstat base="$$work/base.txt" head="$$work/head.txt"
endif

# Numbers of one run tell nothing, so only what fails is shown.
.PHONY: bench-once
bench-once: ## every Go benchmark once and with small sizes, so that none rots
	@log=$$(mktemp); \
	trap 'rm "$$log"' EXIT; \
	packages=$$(grep -rl --include='*_test.go' '^func Benchmark' . | xargs -n 1 dirname | sort -u); \
	go test -timeout 20m -short -run '^$$' -bench . -benchtime 1x $$packages >"$$log" 2>&1 || { cat "$$log"; exit 1; }; \
	echo "$$(grep -c 'ns/op' "$$log") benchmarks run"

# Both brokers and the load generator are built before anything is measured; the generator is that of this checkout.
.PHONY: bench-workloads
bench-workloads: build ## CPU time of five workloads beside commit BASE, in up to 10 minutes; fails if one is 2% slower or undecided; ARGS="-only all" before a release
	@[ -n "$(BASE)" ] || { echo 'say what to compare with: make bench-workloads BASE=main'; exit 2; }
	work=$$(mktemp -d); \
	trap 'git worktree remove --force "$$work/tree"; rm -rf "$$work"' EXIT; \
	git worktree add --quiet --detach "$$work/tree" "$(BASE)"; \
	$(MAKE) -s -C "$$work/tree" build; \
	mv "$$work/tree/bin/millrace" "$$work/base"; \
	go build -o "$$work/regression" ./benchmarks/regression; \
	"$$work/regression" -base "$$work/base" -head bin/millrace $(ARGS)

.PHONY: bench-compare
bench-compare: build ## the workloads of SUITE on Millrace, and on RabbitMQ and LavinMQ if installed, in turns; ARGS="-rounds 1 -match W3,W9"
	$(FIGURES) -only $(SUITE) $(ARGS)

# Data is below TMPDIR, which must not be a memory file system and needs 12 GiB.
.PHONY: bench-cluster
bench-cluster: build ## clusters on this machine: throughput beside RabbitMQ, serial time, fail-over, groups and shards; ARGS="-only failover"
	$(FIGURES) -only throughput,serial,failover,failover-sessions,disruptions,groups,shards $(ARGS)

.PHONY: bench-backup
bench-backup: build ## compression of cold backlogs; a continuous backup's seconds at risk, cost and restore speed; ARGS="-to s3://bucket/prefix"
	go test -run '^$$' -bench ColdBacklog -benchtime 1x ./server/internal/broker
	$(FIGURES) -only backup $(ARGS)

.PHONY: bench-aged
bench-aged: build ## pass 100 GB through a 10 GB disk that is 70% live, then the streams alone beside RabbitMQ 4, then the mix; needs root; ARGS="-only aged -aged-passes 4"
	$(FIGURES) -only aged,aged-streams $(ARGS)
	$(if $(findstring -only,$(ARGS)),,$(FIGURES) -only aged-mix -aged-disk 1000 -serve=--disk-free-limit=10MB -aged-passes 20 $(ARGS))

.PHONY: bench-volume
bench-volume: build ## backlogs, publishers and their neighbours on a disk like a cloud volume, beside RabbitMQ 4: 17 minutes; needs root; ARGS="-volume-rows drain,bulk"
	$(FIGURES) -only volume $(ARGS)

.PHONY: bench-cold
bench-cold: build ## streams with local-bytes: uploads from the throttled disk, and the cost of S1 to S4; needs root; ARGS="-only cold-cost"
	$(FIGURES) -only cold-uploads,cold-backlog,cold-cost $(ARGS)

.PHONY: bench-monitoring
bench-monitoring: ## what Prometheus, and an operator who looks, cost a busy broker with 10,000 queues, and an idle one: 9 minutes on a quiet machine
	go test ./internal/e2e -timeout 30m -run '^$$' -bench 'Operators|Scrapes' -benchtime 1x -release $(ARGS)

# Data is below TMPDIR, which must not be a memory file system.
.PHONY: figures
figures: build ## measure, store the results in docs/results, and render the manual's figures; needs root and a quiet machine; ARGS="-only compare,volume"
	$(FIGURES) -store $(ARGS)

### Generated files and releases

# The file is not named default.pgo: then 'go test' would compile everything twice.
.PHONY: profile
profile: ## record the CPU profile that guides the compiler: cmd/millrace/broker.pgo
	go test ./benchmarks/load -run '^$$' -bench WholePath -benchtime 1000000x -cpuprofile $(CURDIR)/cmd/millrace/broker.pgo -o "$$(mktemp -d)/load.test"

.PHONY: console
console: ## build the web console's files from server/internal/admin/console/ui; needs Node.js 26
	cd server/internal/admin/console/ui && npm ci --ignore-scripts && npm run build

.PHONY: man
man: build ## write the manual pages to ./bin/man
	./bin/millrace man --dir bin/man

.PHONY: deb
deb: ## build a Debian package into ./bin/release; VERSION=1.2.3 names its version
	tools/packaging/build deb

.PHONY: release
release: ## build Debian packages and tarballs for Linux and macOS, for amd64 and arm64, with checksums, into ./bin/release
	tools/packaging/build deb tar darwin amd64 arm64
