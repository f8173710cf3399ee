# A bare `make` lists the targets. Variables are set on the command line: make run ARGS="--sync os".
# macOS has GNU Make 3.81, bash 3.2 and BSD tools, so this file uses neither .ONESHELL nor .SHELLFLAGS.
.DEFAULT_GOAL := help
SHELL := /bin/bash -euo pipefail
.SUFFIXES:

# Only the race detector needs cgo. Without it, tests use the same allocator and zstd as a release, and link in half the time.
export CGO_ENABLED = 0
race-core race-rest e2e-race bench-once compat: CGO_ENABLED = 1

# All targets compile with the same flags, so they share Go's build cache. Neither traces nor profiles need a debugger's tables, 'make lint'
# runs vet, and the compiler needs a fifth less time if it collects garbage later. GOGC in the environment would reach the tests too.
ifeq ($(findstring -dwarf=false,$(GOFLAGS)),)
override GOFLAGS := $(shell go env GOFLAGS) -trimpath -vet=off -ldflags=-w -gcflags=all=-dwarf=false '-toolexec=env GOGC=400 GOMEMLIMIT=1GiB'
endif
export GOFLAGS

TESTFLAGS = -race -timeout 20m
FUZZTIME  = 2000x
ROUNDS    = 10
BENCH     = .
PKG       = ./...
CRASH     = 200
CHAOS     = 4m30s
SUITE     = compare
ARCHS     = amd64 arm64
PART      =
ARGS      =

# These rigs have targets of their own.
RIGS       = ./internal/e2e ./internal/e2e/contract ./internal/e2e/floods ./server/internal/rigs/modeltest ./tools/packaging
# Go tests packages in the order given. These take longest, so they start first.
SLOWEST    = ./cmd/millrace $(addprefix ./server/internal/,broker cluster frontend/... queue) ./server ./wal
PACKAGES   = $$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(SLOWEST) ./... | grep -v $(patsubst .%,-e '%$$',$(RIGS)))

# Many tests wait for timers or the disk, so more packages and tests run at once than a small machine has CPUs.
AT_ONCE = $(shell cpus=$$(getconf _NPROCESSORS_ONLN); echo $$((cpus > 4 ? cpus : 4)))
OVERLAP = -p $(AT_ONCE) -parallel $(AT_ONCE)

# Tests that start the broker use this binary instead of linking their own. Go's test cache then notices when it changes.
PREBUILT = MILLRACE_TEST_BINARY="$(CURDIR)/bin/millrace"

# .ci/run sets MILLRACE_RESULTS, and the tests then run through a program that notes their results: see internal/dev/gotest/main.go.
# The argument of NOTED_TEST is a flag of that program. STRICT_TEST always uses it, so that a skipped test fails its target.
GOTEST      = go run ./internal/dev/gotest
NOTED_TEST  = $(if $(MILLRACE_RESULTS),$(GOTEST) $(1),go test)
GO_TEST     = $(strip $(call NOTED_TEST,))
STRICT_TEST = $(GOTEST) -no-skips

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

.PHONY: changed
changed: plain-build ## test the packages that differ from BASE (main) and their dependants, and name the other lanes that they need: for every commit
	@$(PREBUILT) go run ./internal/dev/changed -base $(or $(BASE),main) -flags '$(OVERLAP) -timeout 20m' $(PACKAGES)

.PHONY: quick
quick: ## the tests that start no process or load generator, at their smallest sizes
	RAPID_CHECKS=20 go test $(OVERLAP) -short $$(echo "$(PACKAGES)" | grep -v /benchmarks)

# With an empty cache, 'make test' must take at most twice as long as 'make run'. Most of its time goes into compiling and linking
# a broker for each package, so it leaves these packages to 'make unit', 'make models' and 'make lint'. 'make unit' also runs the
# tests that start a process or check old releases' data, which have no small size.
LATER = /benchmarks /internal/dev/ $(addprefix /server/internal/,rigs/chaos rigs/conservation rigs/permtest rigs/powercut rigs/simtest cluster role$$ role/backup role/reception role/relay bridge offsite frontend/clienttest)

.PHONY: test
test: export MILLRACE_QUICK = 1
test: export RAPID_CHECKS = 20
test: plain-build ## the tests of a single broker and its tools at their smallest sizes, and end to end: each protocol, a fail-over, a bridge and a restore; needs only Go
	$(PREBUILT) $(call NOTED_TEST,-note-passed) $(OVERLAP) -short -skip '^TestReleased' $$(echo "$(PACKAGES)" | grep -v $(addprefix -e ,$(LATER)))
	$(PREBUILT) $(GO_TEST) $(OVERLAP) -run '^TestSmoke' ./internal/e2e

.PHONY: lint
lint: ## formatting, vet, staticcheck, and the rules for imports, locks and docs
	@$(MAKE) --no-print-directory --keep-going lint-rules lint-format lint-vet lint-staticcheck

.PHONY: lint-format lint-vet lint-staticcheck lint-rules
lint-format:
	@unformatted=$$(go tool gofumpt -l .); \
	if [ -n "$$unformatted" ]; then echo "not formatted, run make fmt:"; echo "$$unformatted"; exit 1; fi
lint-vet:
	go vet ./...
lint-staticcheck:
	go tool staticcheck ./...
lint-rules:
	$(GO_TEST) ./internal/dev/checks

.PHONY: fmt
fmt: ## format the code
	go tool gofumpt -w .

### More tests

.PHONY: check
check: ## what CI runs for each submission: .ci/run
	.ci/run

# The version is pinned here so that actionlint's dependencies stay out of go.mod.
.PHONY: lint-workflow
lint-workflow: ## check the GitHub Actions workflow with actionlint; needs only Go
	go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12 .github/workflows/*.yml

# Within one .ci/run, this leaves out the tests that have passed in 'make test' and have only one size.
.PHONY: unit
unit: plain-build ## the tests of all packages at their normal sizes, except the rules of 'make lint'; needs only Go
	$(PREBUILT) $(call NOTED_TEST,-omit-passed) $(OVERLAP) -timeout 20m $$(echo "$(PACKAGES)" | grep -v -e /permtest -e /dev/checks)

.PHONY: models
models: plain-build ## the model test, the conservation check and the permission matrix; needs only Go
	$(PREBUILT) $(GO_TEST) $(OVERLAP) -count=1 ./server/internal/rigs/modeltest ./server/internal/rigs/permtest

# Package checks only reads source files, so the race detector has nothing to find in it.
# It slows models down tenfold, so they run at their smallest sizes here; 'make unit' runs their normal sizes.
race-core race-rest: export MILLRACE_QUICK = 1
race-core race-rest: export RAPID_CHECKS = 20

# The packages whose goroutines share most state.
CORE = ./wal ./internal/forward ./server $(addprefix ./server/internal/,broker broker/past broker/topology broker/deadletter state/running store/... frontend/... bridge/... cluster/... group role/...)

.PHONY: race-core
race-core: ## the race detector on the log, the broker, front ends, bridges, the server and the cluster
	$(GO_TEST) $(TESTFLAGS) $(OVERLAP) $(CORE)

.PHONY: race-rest
race-rest: ## the race detector on all other packages, except internal/e2e, the model test and tools/packaging
	$(GO_TEST) $(TESTFLAGS) $(OVERLAP) -count=1 $$(echo "$(PACKAGES)" | grep -v /dev/checks | grep -vxF "$$(go list $(CORE))")

.PHONY: race
race: race-core race-rest ## both

# The fixtures of these packages take their group from grouptest.Lag.
.PHONY: lagging
lagging: ## the quick tests of the broker, AMQP, MQTT's wills and restarts, and the API, with records that become safe a random time after their sync
	MILLRACE_LAG=1 RAPID_CHECKS=50 $(GO_TEST) $(OVERLAP) -short $(addprefix ./server/internal/,broker broker/past broker/topology broker/deadletter state/running frontend/amqp091 admin)
	MILLRACE_LAG=1 $(GO_TEST) -short -run 'Will|Crash|Leader' ./server/internal/frontend/mqtt/sessiontest

# Many of these tests wait for the broker, so more of them run at once than a small machine has CPUs.
.PHONY: e2e
e2e: plain-build ## all black-box tests; ARGS are more flags of go test
	$(PREBUILT) $(GO_TEST) -timeout 25m -count=1 -parallel 4 ./internal/e2e $(ARGS)

.PHONY: e2e-race
e2e-race: ## the same with the race detector
	$(GO_TEST) -race -timeout 28m -count=1 -parallel 4 ./internal/e2e $(ARGS)

# These binaries are never run, and they compile faster without optimisation.
.PHONY: darwin
darwin: ## compile and link the program for macOS on ARCHS, and vet all code for it
	for arch in $(ARCHS); do GOOS=darwin GOARCH=$$arch go build -gcflags=all='-N -l -dwarf=false' -o /dev/null ./cmd/millrace; done
	GOOS=darwin GOARCH=arm64 go vet ./...

# Through GOFLAGS, the tag also reaches the binaries that tests build.
PORTABLE = GOFLAGS="$$(go env GOFLAGS) -tags=portable"

# Package segment, package platform, and the packages that import it or whose tests do.
PLATFORM_USERS = ./segment $$(go list -f '{{.ImportPath}} {{join .Imports " "}} {{join .TestImports " "}} {{join .XTestImports " "}} ' $(PACKAGES) | \
	grep '/internal/sys/platform ' | cut -d ' ' -f 1)

.PHONY: portable portable-tests
portable: ## the packages that import platform, and the smoke tests, with the fallbacks for macOS
	$(PORTABLE) $(MAKE) --keep-going portable-tests e2e ARGS='-run ^TestSmoke'
portable-tests: plain-build
	$(PREBUILT) $(GO_TEST) $(OVERLAP) -timeout 20m $(PLATFORM_USERS)

.PHONY: matrix-cluster
matrix-cluster: ## the permission matrix through a follower, and on several raft groups
	$(STRICT_TEST) -count=1 -timeout 30m -run '^TestMatrix$$' ./server/internal/rigs/permtest -args -matrix.relay
	$(STRICT_TEST) -count=1 -timeout 30m -run '^TestMatrix$$' ./server/internal/rigs/permtest -args -matrix.groups

.PHONY: contract
contract: plain-build ## check that all ways to send, carry or bring back messages keep the same promises; ARGS are more flags of go test
	$(PREBUILT) $(GO_TEST) -count=1 -timeout 20m -parallel 6 ./internal/e2e/contract $(ARGS)

.PHONY: floods
floods: ## flood a broker that has 256 MiB of memory, beside a client that must keep working; ARGS are more flags of go test
	$(GO_TEST) -count=1 -timeout 10m -parallel 2 ./internal/e2e/floods $(ARGS)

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
	for package in $$(grep -rl --include='*_test.go' --exclude-dir=node_modules '^func Fuzz' $(PKG:/...=) | xargs -n 1 dirname | sort -u); do \
		go test -c -gcflags=-d=libfuzzer -o "$$work/test" "$$package"; \
		for target in $$(grep -ho '^func Fuzz[A-Za-z0-9_]*' "$$package"/*_test.go | cut -d ' ' -f 2); do \
			echo "$$package $$target"; \
			(cd "$$package" && "$$work/test" -test.run '^$$' -test.fuzz "^$$target$$" -test.fuzztime 2000x -test.fuzzcachedir "$$work/cache/$$package"); \
		done; \
	done

.PHONY: crash
crash: ## kills, power cuts, flipped bytes, lost files, full disks, uses after release: what was promised must hold; CRASH rounds
	go run ./internal/dev/crash -rounds $(CRASH) $(ARGS)

.PHONY: aged
aged: plain-build ## the aged run on a disk of 500 MB: no message may be missing, and no disk alarm raised; needs root
	$(FIGURES) -only aged -aged-disk 500 -aged-passes 4 -serve=--disk-free-limit=10MB $(ARGS)

SEEDS = 0-299

.PHONY: simulation
simulation: ## random faults and power cuts on a cluster in fake time, for SEEDS
	$(STRICT_TEST) -count=1 -timeout 0 -run '^TestRandomFaults$$' ./server/internal/rigs/simtest $(ARGS) -args -sim.seeds=$(SEEDS)
	MILLRACE_SOAK=1 $(STRICT_TEST) -count=1 -run ColdStream ./server/internal/cluster

.PHONY: simulation-controls
simulation-controls: ## the same with a commit without a majority, an answer before the sync, and a wrong state after a promotion; each must be caught
	go run ./server/internal/rigs/simtest/controls

.PHONY: chaos
chaos: ## 3 nodes, then 5 with 4 groups, under load with kills, faults of network, DNS and disks, and clock jumps for CHAOS; ARGS="-fault DNS -seed 7"
	go run ./server/internal/rigs/chaos -duration $(CHAOS) $(ARGS)

.PHONY: chaos-control
chaos-control: ## the same with a broker that confirms before a majority has synced, which must be caught
	go run ./server/internal/rigs/chaos -control -duration $(CHAOS) $(ARGS)

.PHONY: backups
backups: ## chaos for CHAOS with a backup folder that goes absent and must stay empty, then tests and chaos with a real SeaweedFS; restores must agree
	go run ./server/internal/rigs/chaos -backup-folder -fault target -duration $(CHAOS) $(ARGS)
	$(STRICT_TEST) -count=1 -timeout 20m -run SeaweedFS ./internal/bucket ./server/internal/offsite/shipper ./internal/e2e -args -seaweedfs
	go run ./server/internal/rigs/chaos -backup -duration $(CHAOS) $(ARGS)

# A cluster of RELEASE is upgraded node by node. The running nodes of OLD_RELEASE are refused.
RELEASE     = 40f479cc
OLD_RELEASE = 2a4105cf
RELEASE_DIR = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/millrace
FROM        = $(RELEASE_DIR)/$(RELEASE)/millrace
FROM_OLD    = $(RELEASE_DIR)/$(OLD_RELEASE)/millrace

.PHONY: upgrade
upgrade: $(FROM) $(FROM_OLD) ## upgrade running clusters of the last two releases under load; FROM=path and FROM_OLD=path use those binaries instead of building them
	$(STRICT_TEST) -count=1 -timeout 15m -run '^TestClusterIsUpgraded' ./internal/e2e $(ARGS) -args -upgrade.from $(abspath $(FROM)) -upgrade.old $(abspath $(FROM_OLD))

# The release is compiled as the tests are, so the packages that have not changed since are in Go's build cache already.
$(RELEASE_DIR)/%/millrace:
	@git cat-file -e '$*^{commit}' 2>/dev/null || { \
		echo "this clone lacks commit $*: run 'git fetch --unshallow', or name its binary in FROM or FROM_OLD" >&2; \
		exit 2; \
	}; \
	mkdir -p $(@D)/source; \
	trap 'rm -r $(@D)/source' EXIT; \
	git archive $* | tar -x -C $(@D)/source; \
	go build -C $(@D)/source -pgo=off -buildvcs=false -o $@ ./cmd/millrace

.PHONY: soak
soak: ## the tests at their largest sizes: more seeds, rounds and cut points
	MILLRACE_SOAK=1 go test -count=1 -timeout 4h $(PACKAGES) ./server/internal/rigs/modeltest
	MILLRACE_SOAK=1 go test -count=1 -timeout 4h ./internal/e2e -args -release -torture.rounds 1000 -corpus.all

.PHONY: console-test
console-test: plain-build ## use the console in Chromium; PICTURES=docs/images also takes the screenshots, in 12 minutes
	server/internal/admin/console/ui/verify
	node server/internal/admin/console/ui/test/browser.mjs bin/millrace
	node server/internal/admin/console/ui/test/incident.mjs bin/millrace $(PICTURES)
	node server/internal/admin/console/ui/test/bodies.mjs bin/millrace
	node server/internal/admin/console/ui/test/flood.mjs bin/millrace
	$(if $(PICTURES),node server/internal/admin/console/ui/test/screenshots.mjs bin/millrace $(PICTURES))

### Other clients and brokers

.PHONY: clients
clients: ## stock clients of other languages against a broker; a missing one fails, and ARGS=--install installs it
	internal/dev/clients/run $(ARGS)

.PHONY: pipes
pipes: ## the manual's examples with jq and DuckDB; both must be on the PATH
	$(STRICT_TEST) -count=1 -run '^TestPipesOfTheManual$$' ./internal/e2e -args -duckdb

.PHONY: compat
compat: ## the scenarios of the tests on Millrace and on RabbitMQ, and what differs
	go test $(TESTFLAGS) -count=1 ./internal/e2e ./server/internal/frontend/amqp091
	$(MAKE) compat-rabbitmq

.PHONY: compat-rabbitmq
compat-rabbitmq: ## the second half of compat: the scenarios on RabbitMQ only
	$(STRICT_TEST) -count 1 -timeout 20m -v -run '^TestScenariosOnRabbitMQ$$' ./internal/e2e -args -compat $(ARGS)
	$(STRICT_TEST) -count 1 -run '^TestTranscripts$$/rabbitmq' ./cmd/millrace -args -compat

# In 'make e2e', these tests skip the part that needs RabbitMQ.
COMPARED = AreThoseOfRabbitMQ|AnswersAsRabbitMQ|AsTheyDoToRabbitMQ|FromARunningRabbitMQ|RabbitmqctlIsAsScriptsKnowIt|RabbitMQAdminWorksUnchanged|ComeThroughAnArchiveAsTheyAre

.PHONY: compared
compared: plain-build ## compare logins, events, the API, metrics, rabbitmqctl, a migration and a replay with RabbitMQ 4
	$(PREBUILT) $(STRICT_TEST) -count=1 -timeout 15m -run '$(COMPARED)' ./internal/e2e $(ARGS)

.PHONY: peers
peers: plain-build ## check that every way to carry messages keeps one promise with RabbitMQ 4 and Mosquitto; ARGS are more flags of go test
	$(PREBUILT) $(STRICT_TEST) -count=1 -timeout 15m -parallel 6 -run '^TestCarry$$' ./internal/e2e/contract $(ARGS) -args -peers
	$(PREBUILT) $(STRICT_TEST) -count=1 -timeout 15m -run '^(TestGuideRehearsesProduction|TestGuideLoadsAnExistingSystem|TestBench.*RabbitMQ)$$' ./internal/e2e $(ARGS) -args -rehearse.rabbitmq

.PHONY: provisioning
provisioning: plain-build ## set up a broker with Debian's Puppet and Ansible, and their modules for RabbitMQ
	$(PREBUILT) $(STRICT_TEST) -count=1 -timeout 15m -run 'ProvisionsTheBroker$$' ./internal/e2e $(ARGS) -args -provisioning

.PHONY: bridges
bridges: plain-build ## shovels and federation with RabbitMQ 4, through kills and cut connections; PART=ring runs one part
	$(PREBUILT) $(STRICT_TEST) -count 1 -timeout 1h -v -run '^TestBridgesWithRabbitMQ$$/$(PART)' ./internal/e2e -args -bridges $(ARGS)

### Benchmarks

FIGURES = go run ./benchmarks/figures -commit "$$(git rev-parse --short HEAD)"

.PHONY: bench
bench: ## Go benchmarks of PKG; with BASE=ref the same at that commit too, in turns, compared by benchstat
ifeq ($(BASE),)
	go test -run '^$$' -bench '$(BENCH)' -benchmem $(PKG)
else
	@work=$$(mktemp -d); \
	trap 'git worktree remove --force "$$work/base"; echo "results: $$work"' EXIT; \
	git worktree add --quiet --detach "$$work/base" "$(BASE)"; \
	measure() { go test -run '^$$' -bench '$(BENCH)' -benchmem $(PKG); }; \
	for round in $$(seq $(ROUNDS)); do \
		echo "round $$round of $(ROUNDS)" >&2; \
		(cd "$$work/base" && measure) >>"$$work/base.txt"; \
		measure >>"$$work/head.txt"; \
	done; \
	go tool benchstat base="$$work/base.txt" head="$$work/head.txt"
endif

# Numbers of one run tell nothing, so only what fails is shown. Built as for 'make race', whose packages are in Go's cache then.
.PHONY: bench-once
bench-once: ## every Go benchmark once and with small sizes, so that none rots
	@log=$$(mktemp); \
	trap 'rm "$$log"' EXIT; \
	packages=$$(grep -rl --include='*_test.go' '^func Benchmark' . | xargs -n 1 dirname | sort -u); \
	go test $(TESTFLAGS) -short -run '^$$' -bench . -benchtime 1x $$packages >"$$log" 2>&1 || { cat "$$log"; exit 1; }; \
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

.PHONY: operators
operators: ## what an operator who looks at a busy broker costs it, beside 10,000 queues and 1,000 connections: 3 minutes
	go test -count 1 -timeout 20m -v -run '^TestOperatorsWhoLookCostLittle$$' ./internal/e2e -args -operators $(ARGS)

.PHONY: scrapes
scrapes: ## what Prometheus costs a busy broker with 10,000 queues, and an idle one: 6 minutes on a quiet machine
	go test -count 1 -timeout 20m -v -run '^(TestScrapesCostLittle|TestMetricsWakeNobody)$$' ./internal/e2e -args -scrapes $(ARGS)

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

.PHONY: packaging
packaging: ## build the packages and the image, install them and use them; needs root; ARGS are more flags of go test
	$(STRICT_TEST) -count=1 -timeout 28m ./tools/packaging $(ARGS)

# 'make unit' runs these tests too.
.PHONY: released
released: ## what users of released versions rely on: commands, JSON fields, routes, metrics, data folders, backups
	go test ./cmd/millrace -run '^TestReleased'
