# Bare `make` prints the targets. Everything here is a go command that may as well be typed by hand.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

GO          ?= go
ACTIONLINT  ?= $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
STATICCHECK ?= $(GO) tool -modfile="$(CURDIR)/.ci/tools.mod" staticcheck
TESTFLAGS   ?=
PACKAGES    ?=
RUN         ?= .
COUNT       ?= 10
BENCHFLAGS  ?= -benchmem
BENCH       ?= .
FUZZTIME    ?= 30s
RUNFLAGS    ?=
RESULTS     ?= results
BENCHMARKS  ?= BENCHMARKS.md
ONLY        ?= .
ROUNDS      ?= 5
RESULTFLAGS ?=
SYSTEMFLAGS ?=
CONDITIONS  := systems-one-region.json systems-cloud.json systems-across-regions.json
WORK        := .results/$(shell git rev-parse --short HEAD 2>/dev/null || echo tree)
SIMFLAGS    ?=
SEEDS       ?= 10000
SEED        ?=
FOR         ?= 5m
SEQUENCES   ?= 50
MONKEYFLAGS ?=
BASE        ?=
TIMES       ?= 10
COMPAREFLAGS ?=
TARGETS     ?= linux/arm linux/arm64 linux/386 darwin/amd64 darwin/arm64
SCOPES      ?= elections turns reads fetch gap full back fast contest successor
STATES      ?= 100000000
PEERFLAGS   ?=
GROUPFLAGS  ?=
RATES       := rate:16:300,rate:16:1000,rate:16:3000,rate:16:10000,rate:16:30000,rate:16:100000,rate:16:300000,rate:16:1000000

# The packages with goroutines or shared buffers; the race detector costs them the most and finds the most there.
CORE := ./wire/... ./batching/... ./engine/...

.PHONY: help build cross portable arm64 newcomer test quick long stress pages compat race invariants lint actionlint compare compare-demo fuzz sim search monkey mutants clauses survivors recovery-mutants planted upgrade-test compose-test vm-test explore model bench run check results results-own results-grid results-gains results-wire results-chores results-cloud results-systems results-conditions results-filled report groups peers peers-vet peers-test peers-quick peers-scale peers-failover curve systems systems-vet systems-test tags clean

# Each group of 'make help' has a title and a pattern for its targets. A target belongs to the first group that matches.
HELP := Everyday=help|build|run|quick|test|lint|check|clean
HELP += ;More tests=long|race|invariants|stress|pages|compat|actionlint|.*-test|.*-vet
HELP += ;Other machines=cross|portable|arm64|newcomer
HELP += ;Search for bugs=sim|search|explore|model|fuzz|monkey
HELP += ;Test the tests=planted|.*mutants|clauses|survivors
HELP += ;Measure=bench|compare.*|systems|groups|curve|peers.*
HELP += ;Publish=results.*|report|tags
HELP += ;Other=.*

help: ## this list
	@awk -F ':.*## ' -v help='$(HELP)' 'BEGIN { n = split(help, word, / ;|=/) } \
	  /^[a-z0-9-]+:.*## / { i = 2; while ($$1 !~ "^(" word[i] ")$$") i += 2; \
	    text[i] = text[i] sprintf("  %-18s %s\n", $$1, $$2) } \
	  END { for (i = 2; i <= n; i += 2) if (text[i]) print word[i-1] ":\n" text[i] }' $(MAKEFILE_LIST)

build: ## compile everything; the command becomes ./paxbench
	$(GO) build ./...
	$(GO) build -buildvcs=true -o paxbench ./cmd/paxbench

# These builds are never run, and they take half the time without optimisation.
cross: ## compile library and command for Linux on arm, arm64 and 386, and for macOS (TARGETS=linux/arm for one)
	@for target in $(TARGETS); do \
	  echo "== $$target"; GOOS=$${target%/*} GOARCH=$${target#*/} CGO_ENABLED=0 $(GO) build -gcflags='all=-N -l -dwarf=false' ./... || exit 1; \
	done

portable: ## the code for macOS, on Linux: vet, the tests of its packages, and runs with faults
	@.ci/platform portable

arm64: ## make quick for arm64, emulated; needs qemu-user-static and Linux 6.7
	@.ci/platform arm64

newcomer: ## the README's two commands as the user nobody, from an archive of HEAD in an odd path; needs root
	@.ci/platform newcomer

# gotest runs go test with the arguments $(1), and prints progress and failures (internal/test/testlog, with the flags $(2)).
# It appends the results to the file $TEST_LEDGER, if that is set, for .ci/audit. The command is linked once for all
# packages. 'make lint' vets. The compiler is faster if it collects garbage only when it nears the memory limit. Two runs
# at the same time need different values of TEST_BIN, or one could replace the programs that the other is using.
#
# Go's test cache knows a program that a test has started by its size and time, so an unchanged binary stays untouched.
define gotest
@export TEST_BINARY="$$PWD/$(TEST_BIN)/paxbench"; \
echo 'compiling (up to two minutes the first time)'; \
$(GO) build $(TOOLS) -p 4 -buildvcs=false -ldflags=-w -o $(TEST_BIN)/built/ ./cmd/paxbench ./internal/test/testlog; \
cmp -s $(TEST_BIN)/built/paxbench "$$TEST_BINARY" || install $(TEST_BIN)/built/paxbench "$$TEST_BINARY"; \
env -u GOGC $(GO) test -C $(MODULE) $(TOOLS) -json $(UNCACHED) -vet=off -timeout 20m $(1) $(filter-out -v,$(TESTFLAGS)) 2>&1 | \
  (trap '' INT; tee -a "$${TEST_LEDGER:-/dev/null}") | $(TEST_BIN)/built/testlog $(2) $(filter -v,$(TESTFLAGS))
endef
MODULE := .
TEST_BIN := .test
TOOLS := -toolexec 'env GOGC=off GOMEMLIMIT=768MiB'

# The tests of the other targets build further programs, whose sources the cache does not see.
UNCACHED := -count 1
test quick: UNCACHED :=

# These packages take the longest, so they start first.
SLOWEST := ./cmd/paxbench ./engine/client ./engine/internal/test/...

# Four packages at a time keep two cores busy while some tests wait for timers and disks. The run is then bound by CPU
# time, over half of it for compiling and linking, so more parallelism gains nothing.
test: ## all tests but the long ones, unless their result is cached (TESTFLAGS=-count=1 runs all, -v names each)
	$(call gotest,-p 4 -parallel 4 $(SLOWEST) ./...)

quick: ## what to run while working, under a minute: skips the slow tests and most that start processes
	$(call gotest,-p 5 -short $(SLOWEST) ./...)

# The tests that call testutil.Long or LongEnabled, and their packages. cmd/paxbench takes the longest, so it starts first.
LONG_FILES = $(shell grep -rlE --include='*_test.go' 'testutil\.Long' .)
LONG_TESTS = $(shell awk -F '[ ()]' '/^func /{name=$$2} /testutil\.Long/{print name}' $(LONG_FILES) | paste -sd '|' -)
LONG_PACKAGES = $(filter $(shell $(GO) list $(or $(PACKAGES),./...)),$(shell $(GO) list ./cmd/paxbench $(sort $(dir $(LONG_FILES)))))

long: export TEST_LONG := 1
long: ## the long tests: searches and sweeps at full size, costly cluster scenarios, and upgrades from the last release; needs the repository's history (PACKAGES=./engine/... for some)
	$(call gotest,-p 2 -parallel 3 -timeout 40m -run '^($(LONG_TESTS))$$' \
	  $(or $(LONG_PACKAGES),$(error found no long test in '$(PACKAGES)'; name packages like ./engine)))

# The tests of these packages run in one goroutine and without a clock, so repeating them shows nothing new.
SEQUENTIAL := /(engine/(paxos|sim)|explore|conform|lease)(/|$$)

stress: ## repeat the tests that use goroutines or processes beside a CPU hog, and print their failure rates (COUNT=10, PACKAGES=./engine/..., RUN=regexp, TEST_LONG=1)
	$(call gotest,-p 4 -parallel 4 -count $(COUNT) -timeout $(COUNT)0m -run '$(value RUN)' \
	  $(or $(PACKAGES),$(SLOWEST) $$($(GO) list ./... | grep -vE '$(SEQUENTIAL)')),-stress $$PPID)

pages: ## render every kind of page and every published plot in Chromium, and fail if anything is cut off or collides (CHROMIUM=path if it is not on PATH)
	$(call gotest,-tags pages -run '^TestLayout' ./bench/internal/report)

compat: ## check the Go names, commands, flags, routes, JSON fields and metrics that the last release's manual shows
	TEST_LONG=1 $(GO) test -count 1 ./internal/test/compat

check: ## everything that a change must pass; .ci/run has the list
	@.ci/run

race: ## the tests of 'make test' under the race detector (TEST_LONG=1 adds the long ones, PACKAGES=./engine/... for some)
	$(call gotest,-race $(or $(PACKAGES),./...))

invariants: ## tests of the library with released buffers poisoned and the costly checks on
	$(call gotest,-tags invariants $(CORE))

# vet opens a cgo file at the path that the build cache recorded, which may be in another checkout, or a removed one.
# This flag makes the checkout's path part of the cache key of the one package that uses cgo.
UNSHARED_CGO := -gcflags="./cmd/paxbench=-trimpath '$(CURDIR)'"

lint: ## gofmt, go vet, staticcheck (pinned; fetched on first use)
	@files=$$(gofmt -l .); if [ -n "$$files" ]; then echo "not gofmt'ed:"; echo "$$files"; exit 1; fi
	$(GO) vet $(UNSHARED_CGO) ./...
	$(GO) vet -tags invariants $(CORE)
	$(GO) vet -tags nogroupcommit ./engine/internal/commit
	$(GO) vet -tags pages ./bench/internal/report
	$(GO) vet -tags compose ./deploy
	$(GO) vet -tags vm ./internal/test/vm
	$(STATICCHECK) ./...

peers-vet: ## build and vet the module bench/peers and its nested module
	cd bench/peers && $(GO) build ./... && $(GO) vet ./...
	cd bench/peers/etcdraft37 && $(GO) vet ./...

peers-test: MODULE := bench/peers
peers-test: ## test the module bench/peers with real processes
	$(call gotest,./...)

# bench/systems is a module of its own, because the other systems' clients are not our dependencies. The adapters'
# errors name the same versions. "go install" refuses etcd, whose go.mod has replace directives.
systems: ## install etcd, NATS, ZooKeeper and their adapters, for paxbench run --system; see docs/benchmark/systems.md
	$(GO) install -C bench/systems ./cmd/...
	$(GO) install github.com/nats-io/nats-server/v2@v2.15.4
	@bin=$$($(GO) env GOBIN); bin=$${bin:-$$($(GO) env GOPATH | cut -d: -f1)/bin}; \
	dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; cd "$$dir"; echo "building $$bin/etcd"; \
	{ $(GO) mod init etcd && $(GO) get go.etcd.io/etcd/server/v3@v3.7.5; } >log 2>&1 || { cat log; exit 1; }; \
	$(GO) build -o "$$bin/etcd" go.etcd.io/etcd/server/v3
	@if [ -n "$${ZOOKEEPER_HOME-}" ] || [ -e /usr/share/java/zookeeper.jar ]; then :; \
	elif [ "$$EUID" = 0 ] && command -v apt-get >/dev/null; then \
	  apt-get update -qq; apt-get install -qq -y --no-install-recommends zookeeper >/dev/null; \
	else echo 'ZooKeeper is still missing: run "sudo apt-get install zookeeper", or set ZOOKEEPER_HOME'; fi

systems-vet: ## go vet and staticcheck on the module bench/systems
	$(GO) vet -C bench/systems ./...
	cd bench/systems && $(STATICCHECK) ./...

systems-test: MODULE := bench/systems
systems-test: ## test the adapters against real servers, about four minutes; needs make systems, and root for disk faults
	$(call gotest,./...)

actionlint: ## the workflows of .github (pinned; fetched on first use)
	$(ACTIONLINT)

fuzz: export TEST_LONG := 1
fuzz: ## every fuzz target for FUZZTIME=30s each
	@grep -rHoE --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sort | while IFS=: read -r file decl; do \
	  target=$${decl#func }; \
	  echo "== $$(dirname $$file) $$target"; \
	  $(GO) test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 1s $$(dirname $$file) </dev/null; \
	done

sim: ## simulated clusters with faults: SEEDS=10000 new schedules, or those from SEED=n on, or SEED=n REPLAY=1 one again with its trace; SIMFLAGS=--beyond for losses beyond survival
	$(GO) run ./cmd/paxbench sim $(if $(REPLAY),--trace --seed $(or $(SEED),1),--seeds $(SEEDS) --findings 100 $(if $(SEED),--seed $(SEED),--fresh)) $(SIMFLAGS)

monkey: ## an operator's commands and mistakes against real processes: SEQUENCES=50 new ones, or those from SEED=n on; see internal/test/monkey
	TEST_LONG=1 $(GO) test -count 1 -timeout 0 -parallel 6 -v -run '^TestMonkey$$' ./internal/test/monkey \
	  -args -monkey.sequences=$(SEQUENCES) -monkey.seed=$(or $(SEED),0) $(MONKEYFLAGS) | grep --line-buffered -v '^=== '

PLANTED = $(sort $(dir $(shell grep -rl --include='*_test.go' '^//go:build planted' .)))

planted: ## known bugs, one at a time, that the simulator, the core's schedules and the enumerations of disk faults must find (PACKAGES=./engine/sim, RUN=regexp of bugs)
	$(call gotest,-tags planted -timeout 90m -run '^TestPlanted/($(value RUN))' $(or $(PACKAGES),$(PLANTED)),-logs)

upgrade-test: export TEST_LONG := 1
upgrade-test: ## clusters of the last release in every mode, upgraded node by node under load, and back; needs the repository's history
	$(call gotest,-timeout 30m -run '^TestUpgrade' ./cmd/paxbench -upgrade.long,-v)

compose-test: ## build the image, and follow the manual's recipes for Compose; needs Docker and the repository's history, but pulls no image
	$(call gotest,-timeout 60m -tags compose -run '^TestCompose$$' ./deploy,-logs)

vm-test: .test/vm/root.ext4 ## power cuts, the systemd unit and --cpu-limit on a stock kernel in QEMU, 20 to 30 minutes; needs root, QEMU, mmdebstrap and the repository's history (RUN=regexp)
	$(call gotest,-timeout 90m -tags vm -run '$(value RUN)' ./internal/test/vm,-logs) | tee $(TEST_BIN)/vm.log
	@if grep -q 'no tests to run' $(TEST_BIN)/vm.log; then echo 'RUN matches no test; docs/internals/testing.md has examples'; exit 1; fi

.test/vm/root.ext4: .ci/vm-image
	.ci/vm-image $(@D)

search: ## random inputs to the core alone, in all modes, with new seeds for FOR=5m
	$(GO) test -count 1 -timeout 0 -run '^TestRandomSchedules$$' -v ./engine/paxos -args -paxos.for=$(FOR)

mutants: ## 100 random one-line mistakes, and the test that notices each; an hour or two (SEED=n, ONLY=regexp of file:line)
	ulimit -d 6000000 || true; $(GO) test -count 1 -timeout 0 -v ./internal/test/mutate -args -seed $(or $(SEED),1) -only '$(ONLY)' \
	  -draw engine/paxos=40,engine/internal/replica=20,engine/internal/apply=20,engine/internal/commit=10,engine/internal/forward=10 \
	  -then 'engine/sim internal/explore engine engine/internal/test/... engine/enginetest engine/kv/... engine/client'

clauses: ## each clause of each && and || dropped in turn (PACKAGES='engine/paxos engine/wal', THEN=more packages to test, ONLY=regexp of file:line, BUDGET=2s of tests for each)
	ulimit -d 6000000 || true; $(GO) test -count 1 -timeout 0 -v ./internal/test/mutate -args -only '$(ONLY)' \
	  -clauses '$(or $(PACKAGES),engine/internal/identity)' -then '$(THEN)' -budget $(or $(BUDGET),2s)

survivors: ## like clauses, and then each survivor runs in the simulator (PACKAGES='engine/paxos engine/wal', SCHEDULES=500, SEED=n, ONLY, BUDGET, LIMIT=10m for a random sample)
	ulimit -d 6000000 || true; $(GO) test -count 1 -timeout 0 -v ./internal/test/mutate -args -only '$(ONLY)' \
	  -clauses '$(or $(PACKAGES),engine/paxos engine/wal)' -budget $(or $(BUDGET),5s) \
	  -schedules $(or $(SCHEDULES),500) -seed $(or $(SEED),1) -limit $(or $(LIMIT),0)

# The files that decide who may vote and what is discarded.
RECOVERY := paxos/(doubts|incarnation|recovery_.*|startup|torn_tail|vote_recovery)|remedy/doubt|admission/votes
RECOVERY := $(RECOVERY)|identity/(copy|decide|empty|invitation|registry|starts|state|succession|voter)
RECOVERY := $(RECOVERY)|datadir/(age|diverged|lastrun|load|open|peers|rebuild|rejoin|store|unattended|verdict)
RECOVERY := $(RECOVERY)|wal/(rejoin|suspect|unfinished)|fileutil/access
RECOVERY_PACKAGES := engine/paxos engine/wal internal/remedy internal/fileutil $(addprefix engine/internal/,admission identity datadir)

recovery-mutants: ## like clauses, for each condition, bound and loop of recovery (PACKAGES=engine/paxos for one, THEN, ONLY, BUDGET)
	ulimit -d 6000000 || true; $(GO) test -count 1 -timeout 0 -v ./internal/test/mutate -args -only '$(ONLY)' \
	  -clauses '$(or $(PACKAGES),$(RECOVERY_PACKAGES))' -conditions '/($(RECOVERY))\.go$$' -then '$(THEN)' -budget $(or $(BUDGET),15s)

# These scopes do not fit in memory.
BOUNDED := contest rival

explore: ## every state of the core in the large scopes, or the first STATES=100000000 of the largest, minutes each (SCOPES='full back'; SIMFLAGS=more flags)
	@$(foreach s,$(SCOPES),$(GO) run ./cmd/paxbench sim --explore $s --explore-ends 1000 \
	  $(if $(filter $s,$(BOUNDED)),--explore-states $(STATES)) $(SIMFLAGS);)

model: ## check the model of recovery, with all its rules and without each; needs spin
	internal/explore/check-model

bench: ## Go benchmarks of the library: throughput and allocations (BENCH=regexp, PACKAGES=./wire for some)
	$(GO) test -run '^$$' -bench '$(BENCH)' $(BENCHFLAGS) $(or $(PACKAGES),./wire ./batching ./engine/...)

run: ## a cluster of three processes under load (RUNFLAGS='--nodes 5 ...')
	$(GO) run -buildvcs=true ./cmd/paxbench run $(RUNFLAGS)

# Measurements go to $(WORK) first, so the same command resumes where it stopped. The binary is kept there too: once a
# record has changed the tree, a new build would differ and measure everything again.
#
# Only some cells of bench/peers are published: the smallest and the largest loads, and the reads, where the peers do best.
PUBLISHED_PEERS := --cells do:16:1,do:16:256,block:16:16384,read:16:1,read:16:256 \
  --engines paxbench,etcd-raft,etcd-raft-3.7,hashicorp-raft,dragonboat,dragonboat-pebble

# -j1 keeps the measurements from disturbing each other.
results: ## record everything that is published, about 165 minutes; needs root and 'make systems'; see results/README.md
	$(MAKE) -j1 $(WORK)/paxbench $(WORK)/peers.json $(WORK)/systems.json $(CONDITIONS:%=$(WORK)/%) $(WORK)/systems-filled.json \
	  results-wire results-chores peers results-systems results-conditions results-filled results-own PEERFLAGS='$(PUBLISHED_PEERS) $(PEERFLAGS)'

# record measures the experiments whose names start with the pattern $(1).
record = $(WORK)/paxbench benchmarks $(RESULTS) --record $(WORK) --only '$(1)' --rounds $(ROUNDS) --flags '$(RESULTFLAGS)'

results-own: $(WORK)/paxbench .results/nogroupcommit $(WORK)/example.json ## record results/experiments.txt, about 75 minutes; needs root and 'make systems' (ONLY=regexp of names, ROUNDS=5, RESULTFLAGS=more flags)
	$(call publish,example.json)
	$(call record,$(ONLY))

results-grid: $(WORK)/paxbench ## record only the cluster sizes against the faults, about 12 minutes
	$(call record,grid)

results-gains: $(WORK)/paxbench .results/nogroupcommit ## record only the gains of batching, pipelining and group commit, about 4 minutes
	$(call record,gains)

results-wire: $(WORK)/paxbench ## record the allocations of the wire format, in seconds
	{ echo "commit: $$(git rev-parse --short=12 HEAD)"; $(GO) test -run '^$$' -bench Wire -benchtime 100ms ./wire; } \
	  >$(WORK)/wire.txt
	@cp $(WORK)/wire.txt $(RESULTS)

results-chores: $(WORK)/chores.txt ## record what routine work costs another client, about 8 minutes (ROUNDS=5)
	@cp $< $(RESULTS)

$(WORK)/chores.txt: | $(WORK)/paxbench
	{ echo "commit: $$(git rev-parse --short=12 HEAD)"; TEST_BINARY="$(abspath $(WORK))/paxbench" \
	  $(GO) test ./bench -run '^$$' -bench Chores//rtt=0s -benchtime 1x -count $(ROUNDS); } >$@.new
	@mv $@.new $@

results-systems: $(WORK)/systems.json ## record the comparison with etcd, NATS and ZooKeeper on this machine, about 35 minutes; needs root and 'make systems' (ROUNDS=5, SYSTEMFLAGS=more flags)
	$(call publish,systems.json,$(WITHOUT_LOGS))

results-conditions: $(CONDITIONS:%=$(WORK)/%) ## record that comparison in one region, in a cloud and across regions, about 29 minutes; needs 'make systems' (ROUNDS=5, SYSTEMFLAGS=more flags)
	$(call publish,systems-one-region.json,$(WITHOUT_LOGS))
	$(call publish,systems-cloud.json,$(WITHOUT_LOGS))
	$(call publish,systems-across-regions.json,$(WITHOUT_LOGS))

results-cloud: $(WORK)/systems-cloud.json ## record that comparison only in a cloud, about 10 minutes; needs 'make systems'
	$(call publish,systems-cloud.json,$(WITHOUT_LOGS))

results-filled: $(WORK)/systems-filled.json ## record that comparison with 2 GB in the store, about 14 minutes; needs root, 'make systems', 22 GB of memory and 50 GB of disk (ROUNDS=5, SYSTEMFLAGS=more flags)
	$(call publish,systems-filled.json,$(WITHOUT_LOGS))

# The error of a failed run ends with a node's log and its path on the recording machine, which this script drops.
WITHOUT_LOGS := s/; the end of its log ([^"\\]|\\.)*//g

# Exit codes 1 and 6 with a record mean that some runs failed or are invalid, which the published page shows.
SHOWN = case $$? in 1|6) [ -f $@.new ];; *) rm -f $@.new; false;; esac

$(WORK)/systems.json: CONDITION = --variants reads,packed --long 2m --faults kill,stall-disk --down 15s
$(WORK)/systems-one-region.json: CONDITION = --parts latency --variants none --link-rtt 1ms --link-bandwidth 1Gbit
$(WORK)/systems-cloud.json: CONDITION = --parts latency --variants none --link-rtt 2ms --sync-time 1ms --open-rate 500
$(WORK)/systems-across-regions.json: CONDITION = --parts latency --variants none --link-rtt 50ms --link-bandwidth 100Mbit
$(WORK)/systems.json $(CONDITIONS:%=$(WORK)/%): | $(WORK)/paxbench
	$(WORK)/paxbench systems --rounds $(ROUNDS) --inflight 1,64 --large-values 16KiB --slice 3s $(CONDITION) \
	  -o $@.new $(SYSTEMFLAGS) || $(SHOWN)
	@mv $@.new $@

# NATS's cluster does not fit into memory beside the others. Some virtual machines evict idle pages,
# which would slow etcd down several times without --pin-mapped.
$(WORK)/systems-filled.json: | $(WORK)/paxbench
	$(WORK)/paxbench systems --rounds $(ROUNDS) --parts filled --keys 250000 --value-size 8KiB --slice 2s --overwrites 2 \
	  --apart nats --pin-mapped \
	  -o $@.new $(SYSTEMFLAGS) || $(SHOWN)
	@mv $@.new $@

# Both binaries are built at once, so that they differ only in the tag.
$(WORK)/paxbench:
	$(GO) build -tags nogroupcommit -o $(WORK)/nogroupcommit ./cmd/paxbench
	$(GO) build -buildvcs=true -o $@ ./cmd/paxbench
	@$(GO) version -m $@ | grep vcs.revision >/dev/null || { rm $@; \
	  echo 'the records would name no commit; record in a clone, not in a linked work tree or an archive' >&2; exit 1; }

# experiments.txt needs a path without the commit. The link is always renewed, so it never leads to another commit's build.
.PHONY: .results/nogroupcommit
.results/nogroupcommit: $(WORK)/paxbench
	@ln -sf "$(abspath $(WORK))/nogroupcommit" $@

$(WORK)/example.json: | $(WORK)/paxbench
	$(WORK)/paxbench run --clients 2 --inflight 256 --warmup 1s --duration 3s --seed 1 --allow-disturbed -o $@.new $(RESULTFLAGS) >/dev/null
	@mv $@.new $@

# publish copies a record from $(WORK) to $(RESULTS) without its indentation. An optional sed script then edits it.
publish = @{ sed -E 's/^ *("[a-z0-9_]*":) /\1/; s/^ *//' $(WORK)/$(1) | tr -d '\n'; echo; } | sed -E '$(2)' >$(RESULTS)/$(1)

report: ## BENCHMARKS.md, its plots, and the figures in README.md and docs/, made of the records in results/
	$(GO) run ./cmd/paxbench benchmarks $(RESULTS) -o $(BENCHMARKS) --readme README.md --readme docs/benchmark/report.md \
	  --readme docs/benchmark/comparing-systems.md

# make exits with 2 for any failed recipe, so the message names the real exit code.
compare: ## this tree against BASE=revision: exact counts, then times interleaved (COMPAREFLAGS=more flags); bench/compare/revisions.sh BASE does the same and returns the exit code: 4 is a regression
	@bench/compare/revisions.sh '$(BASE)' $(COMPAREFLAGS) || { code=$$?; \
	  echo "exit code $$code of paxbench compare (4: regression, 5: safety violated, 6: inconclusive, 130: interrupted); for a script: bench/compare/revisions.sh '$(BASE)'" >&2; exit $$code; }

compare-demo: ## a build slower by a tenth must be found TIMES=10 times out of 10, the same build never; 20 comparisons of about two minutes
	@bench/compare/demo.sh $(TIMES) $(COMPAREFLAGS)

groups: $(WORK)/groups.json ## what 1 to 4,096 logs on the same nodes cost, about 5 minutes (GROUPFLAGS=more flags)
	$(call publish,groups.json)

$(WORK)/groups.json: | $(WORK)/paxbench
	$(WORK)/paxbench groups -o $@.new $(GROUPFLAGS)
	@mv $@.new $@

# The pages use only the throughput of each sample, so this script drops the fields that follow it.
THROUGHPUT_ONLY := s/,"latency_ns":[{][^}]*[}][^}]*//g

peers: $(WORK)/peers.json ## the same work on etcd raft, hashicorp raft, dragonboat and here, about 18 minutes; peers-quick: 4; peers-failover: 5 (PEERFLAGS=more flags)
	$(call publish,peers.json,$(THROUGHPUT_ONLY))

peers-failover: $(WORK)/peers-failover.json
	$(call publish,peers-failover.json)

curve: $(WORK)/curve-open.json ## latency at eight rates, with the window that adapts and with fixed ones, about 5 minutes (PEERFLAGS=more flags)
	$(call publish,curve-open.json)

# bench/peers is a module of its own: the peers' dependencies are not ours. See bench/peers/README.md.
$(WORK)/peers.json: PEERS = run --length 500ms --fill 1500ms
$(WORK)/peers-failover.json: PEERS = failover
$(WORK)/curve-open.json: PEERS = curve --cells $(RATES) --length 400ms --sessions 2
$(WORK)/peers.json $(WORK)/peers-failover.json $(WORK)/curve-open.json:
	cd bench/peers && $(GO) run -buildvcs=true . $(PEERS) --output "$(abspath $@).new" $(PEERFLAGS)
	@mv $@.new $@

peers-scale: ## many groups against dragonboat, and many connections against a bare TCP echo, about 8 minutes (PEERFLAGS=more flags)
	cd bench/peers && $(GO) run -buildvcs=true . run --cells scale --fill 500ms --warmup 500ms --length 2s \
		--output "$(abspath $(WORK))/peers-scale.json" $(PEERFLAGS)

peers-quick:
	cd bench/peers && $(GO) run -buildvcs=true . run --quick --output "$(abspath $(WORK))/peers-quick.json" $(PEERFLAGS)

tags: ## create the tag of each release in docs/reference/formats.md, and push none; needs the repository's history
	@releases=$$(sed -nE 's/^\| (v[0-9.]+) \| ([0-9a-f]+) \|$$/\1 \2/p' docs/reference/formats.md); \
	[ -n "$$releases" ] || { echo 'docs/reference/formats.md has no row of the form "| v1.2.3 | commit |"' >&2; exit 1; }; \
	echo "$$releases" | while read -r tag commit; do \
	  commit=$$(git rev-parse --verify "$$commit^{commit}"); \
	  git show-ref --quiet --verify "refs/tags/$$tag" || git tag -a -m "paxbench $$tag" "$$tag" "$$commit"; \
	  [ "$$(git rev-parse "refs/tags/$$tag^{commit}")" = "$$commit" ] || { echo "the tag $$tag exists, but is not $$commit" >&2; exit 1; }; \
	  echo "$$tag is $$commit; publish it with: git push origin $$tag"; \
	done

clean: ## remove what builds and runs leave behind
	rm -rf .results .test paxbench paxbench-data *.test *.prof
