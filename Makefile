# People and CI use the same targets. `make` lists the everyday targets, whose comments start with ###, and
# `make help-all` lists the others too. This file must work with GNU Make 3.81, which macOS ships.
GO        ?= go
# All targets compile with the same settings. The user's own flags come last, so they take precedence.
export GO
export CGO_ENABLED := 0
SETTINGS  := $(shell BUILD_CPUS='$(BUILD_CPUS)' BUILD_MEMORY_MIB='$(BUILD_MEMORY_MIB)' sh tools/goflags.sh)
override GOFLAGS := $(or $(SETTINGS),$(error tools/goflags.sh failed)) $(or $(GOFLAGS),$(shell $(GO) env GOFLAGS))
export GOFLAGS
LINT      := bin/golangci-lint
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
COMMIT    := $(if $(wildcard .git),$(shell git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null))
LINKFLAGS := -s -w -X moldau.dev/moldau/internal/base/version.linkedCommit=$(COMMIT)
# All build tags that hide tests. Keep .golangci.yml in step.
TAGS      := e2e,planted,synctests
# The directories with tests that need the tag synctests. The tag changes franz-go, so most packages are compiled again.
SIMULATED  = $(sort $(dir $(shell grep -rl --include='*.go' '^//go:build synctests' ./broker ./internal ./streams)))
# How long `make fuzz` runs each target: a number of inputs, or a duration such as 1h. Go 1.26 sometimes reports the end
# of a duration as a failure (golang/go#75804).
FUZZTIME  ?= 10000x
# Apache Kafka's jars, for the tests that run it. They are downloaded unless KAFKA_LIBS names a directory.
JARS      := bin/kafka/complete
NEEDJARS  := $(if $(KAFKA_LIBS),,$(JARS))
WITHJARS  := KAFKA_LIBS=$(or $(KAFKA_LIBS),$(CURDIR)/$(dir $(JARS)))
# The connectors' servers are outside the clone, because they run as another user if the tests run as root.
export CONNECT_SERVERS ?= /var/tmp/moldau-test-servers
DATABASES   := $(patsubst %,$(CONNECT_SERVERS)/%/complete,postgresql mariadb)
ALL_SERVERS := $(DATABASES) $(patsubst %,$(CONNECT_SERVERS)/%/complete,mysql mongodb mosquitto opensearch)
# Tests must not use the contexts of the user who runs them.
export MOLDAU_CONTEXT_DIR := $(CURDIR)/bin/contexts
unexport MOLDAU_CONTEXT
# SKIP is a pattern of the tests to leave out, as in go test -skip.
GOTEST    := $(GO) test$(if $(SKIP), -skip '$(SKIP)')
# The go command and most tests allocate a lot of short-lived memory, so they save CPU time if they collect garbage less
# often. The targets that run the binary do not use this, because Moldau must run with its default settings.
LESS_GC   := GOGC=400 GOMEMLIMIT=600MiB
# Tests of the binary have the build tag e2e and receive the binary through a flag, so their results are never cached.
E2E       := $(GOTEST) -tags e2e
SYNCTEST  := $(GOTEST) -tags synctests
RACETEST  := CGO_ENABLED=1 $(GOTEST) -race
BINARY    := -binary '$(CURDIR)/bin/moldau'
# $(call tagged,TAG,DIRS) expands to the arguments of go test that select only the tests that need the build tag. The
# other tests in those directories already run in `make test`.
tagged     = $(2) -run '^($(shell grep -l '^//go:build $(1)' $(2:%=%/*_test.go) | \
  xargs sed -n 's/^func \(Test[A-Za-z0-9]*\).*/\1/p' | paste -sd '|' -))$$'

.PHONY: help build test test-full race e2e nightly sim sim-large sim-planted lint fmt generate console console-test \
  console-bench screenshots man cross fuzz exchange mixed compat scripts ecosystem schemas bench crash cluster \
  cluster-secured sasl hostile sql-faults overload soak bench-micro clients client-examples docs docs-serve docs-test \
  dist dist-test vulncheck lint-workflows clean kubernetes helm-test upgrade-test store-test lake-test sql-conformance \
  pgo ci-downloads database-test connect-test connect-java-test streams-test sql-test platform platform-long \
  platform-soak analysts-test arm64-test kafka-tests kafka-tests-quick kafka-tests-diskless run check budgets help-all \
  race-compile recovery recovery-long sick values-test flink-test sql-search fixtures-test testcontainers-test \
  console-smoke

# $(call list,MARK) prints the targets whose comments start with MARK.
list = grep -hE '^[a-z0-9-]+:.*$(1) ' $(MAKEFILE_LIST) | awk -F ':.*$(1) ' '{printf "  %-20s %s\n", $$1, $$2}'

help:
	@$(call list,###)

run: build ### build Moldau and start a node; ARGS holds further arguments of 'moldau start'
	@ln -sf bin/moldau moldau
	@exec ./moldau start $(ARGS)

# The linker leaves its output in large pages of Linux's page cache, which stay resident as a whole. A node that runs
# from a copy keeps about 10 MiB less resident, like an installed one.
build: ### build the static binary bin/moldau
	@echo 'Building bin/moldau'
	@[ -e bin/moldau ] || echo 'The first build compiles about 1,150 packages, and takes 2 to 5 minutes on two cores.'
	@$(LESS_GC) sh tools/build.sh ./cmd/moldau -ldflags '$(LINKFLAGS)' -o bin/moldau
	@cp bin/moldau bin/moldau.$$$$ && mv -f bin/moldau.$$$$ bin/moldau

test: $(if $(PACKAGES),,build) ### test every package, or those in PACKAGES
	@$(if $(PACKAGES),,echo 'Testing every package. The first run takes 4 to 10 minutes on two cores.')
	$(LESS_GC) $(GOTEST) $(or $(PACKAGES),./...)

# Go's test cache knows the code and the files that each test uses, so it runs only the affected tests again. The loop
# hides the other packages. test/affected selects the packages to lint.
check: $(LINT) ### test and lint the packages that your change affects; BASE is the commit to compare with
	@echo 'Testing the packages that have changed since their tests last passed'
	@{ $(LESS_GC) $(GOTEST) ./... && echo 'All tests pass'; } | { while IFS= read -r line; do \
	  case $$line in ok*'(cached)'* | *'[no test files]') ;; *) printf '%s\n' "$$line" ;; esac; last=$$line; done; \
	  [ "$$last" = 'All tests pass' ]; }
	@packages=$$($(GO) run ./test/affected $(BASE)) && \
	  if [ -n "$$packages" ]; then echo Linting $$(echo $$packages | wc -w) packages; $(LINT) run $$packages; fi

budgets: build ### print the budgets of speed, size and build time beside their values (Linux)
	@$(GO) run ./test/budgets $(MEASURE)

# The flags equal those of the quick tier, so Go reuses the results of packages that never read MOLDAU_TESTS.
test-full: ## run the full tier, which adds slow tests and more seeds (needs only Go)
	MOLDAU_TESTS=full $(GO) test ./...

# Without GORACE, every command that a test script runs would sleep for a second when it exits. The examples call
# synctest.Test directly, which can crash the race detector on several CPUs: see internal/base/bubble. test/arch is left
# out, because it only reads source files.
race: ## run the quick tier, or the tests in PACKAGES, with the race detector; add MOLDAU_TESTS=full for the full tier (needs a C compiler)
	GORACE=atexit_sleep_ms=0 $(RACETEST) -timeout 30m \
	  $(or $(PACKAGES),$$($(GO) list ./... | grep -v -e /moldau/examples -e /test/arch))
	$(if $(PACKAGES),,$(RACETEST) -cpu 1 ./examples/...)

# CI compiles these packages ahead of time, while its other tests are waiting.
race-compile:
	CGO_ENABLED=1 $(GO) list -race -test -export $(PACKAGES)

e2e: build ## test the binary as a process, with short runs of the crash, hostile and soak tests (needs only Go)
	$(E2E) -timeout 20m ./test/e2e/process ./test/faults/crash ./test/faults/hostile ./test/faults/soak $(BINARY)

# PREVIOUS is the binary of the last release. By default it is built from the Git history, so the clone must be complete.
RELEASED := 3e2791de
PREVIOUS ?= bin/moldau-$(RELEASED)

bin/moldau-$(RELEASED):
	rm -rf $@.src && mkdir -p $@.src
	git archive -o $@.src/source.tar $(@:bin/moldau-%=%)
	cd $@.src && tar -xf source.tar && $(GO) build -buildvcs=false -o $(CURDIR)/$@ ./cmd/moldau
	rm -rf $@.src

upgrade-test: build $(PREVIOUS) ## roll a loaded cluster from the last release to this code and back (needs Go and Git)
	$(E2E) -timeout 20m -v ./test/e2e/process -run TestUpgradeAndRollback $(BINARY) -previous $(abspath $(PREVIOUS))

docs-test: build ## run the commands in the documentation, or in one PAGE, and check their output (Linux, iproute2, curl, jq, psql)
	$(E2E) -timeout 30m -parallel 3 $(call tagged,e2e,./test/e2e/docs) \
	  $(if $(PAGE),-v -run 'TestPages/$(subst /,_,$(PAGE))') $(BINARY)

FLINK := test/harness/flink

bin/flink/complete: $(wildcard $(FLINK)/*)
	rm -rf $(@D)
	mvn -q -B -f $(FLINK)/pom.xml dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	javac -proc:none -cp '$(@D)/*' -d $(@D) $(FLINK)/FlinkSql.java
	cp $(FLINK)/flink-sql $(@D)
	@touch $@

flink-test: build bin/flink/complete ## run the guide to Flink SQL with Apache Flink (Linux, iproute2, Java 25, Maven)
	$(E2E) -v ./test/e2e/docs -run TestPages/docs_guides_flink-sql $(BINARY) -flink $(CURDIR)/bin/flink

# TARGETS can be an input of a GitHub workflow. It is read from the environment, so that it is never parsed as code.
nightly: ## run the checks that are too slow for .ci/run, or the targets in TARGETS
	.ci/nightly $$TARGETS

# The duration of a chosen range of seeds is unknown, so it has no time limit.
SIM_TIMEOUT ?= $(if $(NODES)$(MIRRORS)$(DISKLESS)$(DELAYS)$(SICK),0,10m)

sim: ## simulate clusters under faults; CORES, NODES, MIRRORS, DISKLESS, DELAYS and SICK are ranges of seeds, as first:end, and STREAMS_SEEDS is a count
	cd broker/internal/sim/cores && $(GO) test -timeout 0 -run TestSeeds -seeds $(or $(CORES),0:3000)
	cd broker/internal/sim/nodes && $(SYNCTEST) -timeout $(SIM_TIMEOUT) -seeds $(or $(NODES),0:6) \
		-mirror-seeds $(or $(MIRRORS),0:3) -diskless-seeds $(or $(DISKLESS),0:3) -delay-seeds $(or $(DELAYS),0:6) \
		-sick-seeds $(or $(SICK),0:6)
	$(SYNCTEST) -timeout $(SIM_TIMEOUT) $(call tagged,synctests,./internal/integration ./internal/connect/worker)
	$(SYNCTEST) -timeout 0 $(call tagged,synctests,./internal/streams/instance) -seeds $(or $(STREAMS_SEEDS),6)

sim-large: ## simulate 1,000 brokers through the loss of a rack and a full outage; LARGE is a range of seeds
	cd broker/internal/sim/cores && MOLDAU_TESTS=full $(GO) test -timeout 0 -v -run TestLargeCluster \
		-large-brokers 1000 -large-seeds $(or $(LARGE),0:10)

sim-planted: ## plant bugs one at a time, and check that the simulations catch them
	$(GO) test -count 1 -timeout 1h -v -tags planted ./broker/internal/sim

$(LINT): tools/lint/go.mod
	cd tools/lint && $(GO) build -o ../../$(LINT) github.com/golangci/golangci-lint/v2/cmd/golangci-lint

lint: $(LINT) ### run the linters
	$(LINT) run ./...
	$(LINT) run --build-tags $(TAGS) $(SIMULATED)
	cd tools && ../$(LINT) run ./...

fmt: $(LINT) ### format the code
	$(LINT) fmt ./...
	cd tools && ../$(LINT) fmt ./...

generate: ### regenerate the protocol schemas and the reference pages in docs/
	$(GO) generate ./...

# The variables turn off a notice about MkDocs 2, which is not used, and keep __pycache__ out of the source tree.
MKDOCS := NO_MKDOCS_2_WARNING=1 PYTHONDONTWRITEBYTECODE=1 bin/docs-venv/bin/mkdocs

bin/docs-venv/complete: tools/docs/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q -r $<
	@touch $@

docs: bin/docs-venv/complete ## build the documentation site into bin/site; a broken link is an error (needs Python 3.15)
	$(MKDOCS) build

docs-serve: bin/docs-venv/complete ## serve the documentation on localhost:8000 and rebuild it after each edit (needs Python 3.15)
	$(MKDOCS) serve --no-strict

# The built pages of the console are committed, so only people who change them need Node.
UI    := internal/service/console/ui
PAGES := $(sort $(shell find $(UI)/src -type f ! -name '.*'))
DIST  := $(CURDIR)/internal/service/console/dist

# The packages whose code is in the built pages.
BUNDLED := preact uplot @codemirror/* @lezer/* @marijn/find-cluster-break crelt style-mod w3c-keyname

$(UI)/node_modules: $(UI)/package.json
	cd $(UI) && npm install --no-audit --no-fund --ignore-scripts && touch node_modules

bin/esbuild: tools/go.mod
	cd tools && $(GO) build -o ../$@ github.com/evanw/esbuild/cmd/esbuild

console: $(UI)/node_modules bin/esbuild ## build the pages of the console (needs Node)
	cd $(UI) && npx tsc
	rm -rf $(DIST)
	cd $(UI) && $(CURDIR)/bin/esbuild src/app.tsx src/app.css --outdir=$(DIST) --bundle --splitting \
	  --chunk-names=[name] --format=esm --minify --target=es2023 --loader:.svg=dataurl --log-level=warning
	cp $(UI)/src/index.html $(UI)/src/icon.svg $(DIST)
	cd $(UI)/node_modules && tail -n +1 $(BUNDLED:%=%/LICENSE) >$(DIST)/licenses.txt
	@cat $(UI)/package.json $(PAGES) | node -p 'require("crypto").hash("sha256", fs.readFileSync(0))' \
	  >$(DIST)/sources.sha256

# Set CHROMIUM if the browser is not Debian's chromium-headless-shell.
console-smoke: build $(UI)/node_modules ## open every page of the console in a browser, and use the main ones (needs Node and Chromium)
	$(E2E) -v ./test/e2e/console -run TestConsoleSmoke $(BINARY)

console-test: build $(UI)/node_modules ## test the console in a browser; screenshots go to bin/console (needs Node and Chromium)
	$(E2E) -timeout 20m -v ./test/e2e/console -run TestConsoleWalkthrough $(BINARY) -pictures $(CURDIR)/bin/console

console-bench: build $(UI)/node_modules ## measure the console with 10,000 partitions and 1,000 groups (needs Node and Chromium)
	$(E2E) -timeout 20m -v ./test/e2e/console -run TestConsolePerformance $(BINARY)

# The pictures show the default ports, which must be free. The fonts Inter and JetBrains Mono are used if installed.
screenshots: build $(UI)/node_modules ## take the pictures in docs/images after FILL of load (Linux, Node, Chromium; 16 minutes)
	$(E2E) -timeout 30m -v ./test/e2e/console -run TestScreenshots $(BINARY) -images $(CURDIR)/docs/images \
	  -fill $(or $(FILL),15m)

man: ## write manual pages and shell completions to bin/share
	$(GO) run ./internal/cli/manual bin/share

# The container image is built from Debian's packages, so it is left out on systems without APT.
FORMATS ?= archive deb rpm $(if $(shell command -v apt-get),image)

dist: ## write the release files for PLATFORMS to dist/; FORMATS selects from archive, deb, rpm and image
	cd tools && $(GO) build -o ../bin/dist ./dist
	bin/dist -platforms '$(PLATFORMS)' -formats '$(FORMATS)' -- -ldflags '$(LINKFLAGS)' -pgo $(PGO)

# Only releases use profile-guided optimization, because each new profile makes Go compile every package again.
# pprof gets the binary as an argument, so that the profile names it by a relative path.
PGO := tools/dist/release.pgo

pgo: ## record the CPU profile of the production load, with which 'make dist' optimizes the binary (Linux; 4 minutes)
	rm -rf bin/pgo
	$(MAKE) bench BENCH='-skip-kafka -results bin/pgo -profiles bin/pgo production'
	$(GO) tool pprof -symbolize=none -proto bin/moldau bin/pgo/*.pprof >$(PGO)

dist-test: ## install the packages under systemd, and run the image and compose.yaml (root on Debian; see CONTRIBUTING.md)
	cd tools && $(GO) test ./dist
	$(MAKE) dist PLATFORMS=linux/$$($(GO) env GOARCH)
	$(E2E) -timeout 20m ./test/e2e/dist -skip Testcontainers -dist $(CURDIR)/dist

# The tests run in a copy of the examples, which also holds their libraries.
FIXTURES        := bin/testing
FIXTURE_SOURCES := examples/testing test/e2e/dist/testdata/variants

$(FIXTURES)/complete: $(shell git ls-files $(FIXTURE_SOURCES) 2>/dev/null)
	mkdir -p $(@D) && cp -R $(FIXTURE_SOURCES:%=%/.) $(@D)
	cd $(@D)/python && python3 -m venv .venv && .venv/bin/pip install -q -r requirements.txt
	cd $(@D)/node && npm install --no-audit --no-fund --ignore-scripts --loglevel error
	@touch $@

fixtures-test: build $(FIXTURES)/complete ## run the fixtures in examples/testing (needs Java 25, Maven, Python 3.15 and Node)
	cd $(FIXTURES)/python && PATH="$(CURDIR)/bin:$$PATH" .venv/bin/pytest -q test_orders.py
	cd $(FIXTURES)/node && PATH="$(CURDIR)/bin:$$PATH" node --test orders.test.js
	cd $(FIXTURES)/java && PATH="$(CURDIR)/bin:$$PATH" mvn -q -B test -Dtest=OrdersTest

# The API of Debian 12's Podman is too old for Testcontainers. Only these two programs replace Debian's.
bin/podman/complete:
	rm -rf $(@D)
	micromamba create -q -y -p $(CURDIR)/$(@D)/env -c conda-forge podman=5.8.2 crun
	ln -s env/bin/podman env/bin/crun $(@D)
	@touch $@

# The containers run without a network, so Maven must have run a test before.
testcontainers-test: fixtures-test bin/podman/complete ## also run the image in the Kafka modules of Testcontainers (root on Debian; see CONTRIBUTING.md)
	cd $(FIXTURES)/go && $(GO) test -c
	$(MAKE) dist PLATFORMS=linux/$$($(GO) env GOARCH) FORMATS='archive image'
	PATH="$(CURDIR)/bin/podman:$$PATH" $(E2E) -timeout 30m -v ./test/e2e/dist -run Testcontainers \
	  -dist $(CURDIR)/dist -examples $(CURDIR)/$(FIXTURES)

bin/govulncheck: tools/go.mod
	cd tools && $(GO) build -o ../$@ golang.org/x/vuln/cmd/govulncheck

vulncheck: bin/govulncheck ## report known vulnerabilities in the code that Moldau calls (needs the internet)
	bin/govulncheck ./...

bin/actionlint: tools/lint/go.mod
	cd tools/lint && $(GO) build -o ../../$@ github.com/rhysd/actionlint/cmd/actionlint

lint-workflows: bin/actionlint ## check the GitHub workflows
	bin/actionlint .github/workflows/*.yml

# Source files differ by operating system but not by architecture, so one macOS target is enough to vet the tests.
cross: ## compile for every platform in PLATFORMS
	@for p in $(PLATFORMS); do \
	  echo "build $$p"; \
	  GOOS=$${p%/*} GOARCH=$${p#*/} $(GO) build -o /dev/null ./cmd/moldau || exit 1; done
	GOOS=darwin GOARCH=arm64 $(GO) vet -tags $(TAGS) ./...

# These guides cover storage, replication, TLS, groups, transactions, schemas, Iceberg, and the child processes of
# Connect and SQL.
ARM64_PAGES ?= operations_production|guides_(cli|groups|queues|transactions|schemas|tables|connectors|sql)

arm64-test: ## run the commands of several guides with the arm64 binary (needs Linux 6.7, QEMU, iproute2, curl, jq, psql)
	GOARCH=arm64 $(GO) build -ldflags '$(LINKFLAGS)' -o bin/arm64/moldau ./cmd/moldau
	$(E2E) -timeout 30m -parallel 2 -v ./test/e2e/docs -run 'TestPages/docs_($(ARM64_PAGES))$$' \
	  -binary $(CURDIR)/bin/arm64/moldau

fuzz: ## run every fuzz target, or those below the directories in FUZZED, for FUZZTIME
	@for t in $$(grep -roE '^func Fuzz[A-Za-z0-9]+' --include='*_test.go' $(or $(FUZZED),broker internal) | \
	    sed 's/:func /:/'); do \
	  echo "fuzz $$t for $(FUZZTIME)"; \
	  $(GO) test -run '^$$' -fuzz "^$${t#*:}\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 2s "./$$(dirname $$t)" || \
	    exit 1; done

$(JARS): test/harness/apachekafka/pom.xml test/harness/apachekafka/tools/pom.xml
	rm -rf $(dir $(JARS))
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(dir $(JARS))
	mvn -q -B -f $(word 2,$^) dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(dir $(JARS))tools
	@touch $(JARS)

exchange: build $(NEEDJARS) bin/clients/python/complete ## move data directories and applications between Apache Kafka and Moldau (needs Java 25, Maven and Python 3.15)
	$(WITHJARS) $(E2E) -timeout 20m ./test/interop/exchange $(BINARY) -python $(CURDIR)/bin/clients/python/bin/python

mixed: build $(NEEDJARS) ## run mixed clusters and migrate them in both directions under load (needs Java 25 and Maven)
	$(WITHJARS) $(E2E) -timeout 40m ./test/interop/mixed $(BINARY)

compat: build $(NEEDJARS) ## compare responses with Apache Kafka's; writes docs/internals/kafka-comparison.md (needs Java 25 and Maven)
	$(WITHJARS) $(E2E) -timeout 20m ./test/interop/compat $(BINARY) -answers $(CURDIR)/docs/internals/kafka-comparison.md
	$(WITHJARS) $(GOTEST) -count 1 -timeout 20m ./broker/internal/node -run 'ACLsLikeApacheKafka|AuthorizationMatrix'

scripts: build $(NEEDJARS) ## compare kafka-topics and the other scripts with the Java tools (needs Java 25 and Maven)
	$(WITHJARS) $(E2E) -timeout 20m ./test/interop/scripts $(BINARY)

ecosystem: build $(NEEDJARS) ## run Kafka Streams, Connect and a schema registry (REGISTRY) on both brokers (needs Java 25 and Maven)
	mvn -q -B -f test/interop/ecosystem/pom.xml dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/bin/ecosystem
	javac -proc:none -cp 'bin/ecosystem/*' -d bin/ecosystem test/interop/ecosystem/testdata/*.java
	$(WITHJARS) $(E2E) -timeout 40m -v ./test/interop/ecosystem $(BINARY) -jars $(CURDIR)/bin/ecosystem \
	  -registry '$(REGISTRY)'

schemas: build $(NEEDJARS) ## test the schema registry against Apache Avro, on Apache Kafka and during failovers (needs Java 25 and Maven)
	mvn -q -B -f internal/schema/testdata/avro/pom.xml dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/bin/avro
	AVRO_LIBS=$(CURDIR)/bin/avro $(GO) test -count 1 -run ApacheAvro ./internal/schema
	$(WITHJARS) $(E2E) -run TestRegistr ./test/e2e/process $(BINARY) -registry-faults 6

# Some benchmark groups need further downloads or binaries.
BENCH_NEEDS := $(if $(filter streams -all,$(BENCH)),bin/streams/complete) \
  $(if $(filter connect -all,$(BENCH)),$(ALL_SERVERS) bin/connect/debezium/complete) \
  $(if $(filter mirror -all,$(BENCH)),bin/mirrormaker/complete) \
  $(if $(filter nexmark -all,$(BENCH)),bin/flink/complete bin/values/complete) \
  $(if $(filter frozen -all,$(BENCH)),bin/clients/python/complete)

bin/mirrormaker/complete: test/perf/pom.xml
	rm -rf $(@D)
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	@touch $@

bin/clients/python/complete: test/interop/clients/python/requirements.txt
	test/interop/clients/run install python
	@touch $@

# BENCH holds flags of the runner and the names of benchmark groups (default: those of the table in README.md).
# ROUNDS is the number of repetitions.
bench: build $(NEEDJARS) $(BENCH_NEEDS) ## benchmark Moldau and Apache Kafka; writes docs/performance.md (Linux, Java 25, Maven; 15 minutes)
	$(WITHJARS) $(GO) run ./test/perf $(if $(ROUNDS),-rounds $(ROUNDS)) $(BENCH)

crash: build $(NEEDJARS) ## inject ROUNDS kills and power failures under load; writes docs/internals/reliability/crash.md (needs Java 25 and Maven)
	$(WITHJARS) $(E2E) -timeout 2h ./test/faults/crash $(BINARY) -rounds $(or $(ROUNDS),50) \
	  -report $(CURDIR)/docs/internals/reliability/crash.md

cluster: build ## inject every fault ROUNDS times into clusters; writes docs/internals/reliability/cluster.md (root on Linux; see CONTRIBUTING.md)
	test/interop/clients/run install java
	test/interop/clients/run install python
	$(E2E) -timeout 2h -parallel 3 ./test/faults/cluster -skip TestSickNode $(BINARY) -clients $(CURDIR)/bin/clients \
	  -rounds $(or $(ROUNDS),1) -report $(CURDIR)/docs/internals/reliability/cluster.md $(CLUSTER)

sick: build $(NEEDJARS) ## hang, cut off and slow down one node ROUNDS times, beside Apache Kafka; writes docs/internals/reliability/sick-brokers.md (root on Linux; see CONTRIBUTING.md)
	test/interop/clients/run install java
	test/interop/clients/run install python
	$(WITHJARS) $(E2E) -timeout 2h -v ./test/faults/cluster -run TestSickNode $(BINARY) -clients $(CURDIR)/bin/clients \
	  -rounds $(or $(ROUNDS),1) -sick-report $(CURDIR)/docs/internals/reliability/sick-brokers.md $(CLUSTER)

cluster-secured: ## run the cluster test on three nodes with SASL_SSL, and then with mutual TLS
	$(MAKE) cluster CLUSTER='-report= -run /3_nodes -security SASL_SSL $(CLUSTER)'
	$(MAKE) cluster CLUSTER='-report= -run /3_nodes -security SSL $(CLUSTER)'

bin/kubernetes/complete: test/faults/kubernetes/install.sh
	$< $(CURDIR)/$(@D)
	@touch $@

kubernetes: bin/kubernetes/complete ## operate the Helm chart on a real Kubernetes under load (root on Debian; see CONTRIBUTING.md)
	$(MAKE) dist FORMATS=image PLATFORMS=linux/$$($(GO) env GOARCH)
	KUBERNETES_DIR=$(CURDIR)/bin/kubernetes KUBERNETES_IMAGE=$$(echo $(CURDIR)/dist/*.image.tar) \
	  $(E2E) -count 1 -v -timeout 1h -exec '$(CURDIR)/test/faults/kubernetes/cluster.sh run' ./test/faults/kubernetes \
	  $(KUBERNETES)

helm-test: ## lint the Helm chart, and check what it renders (needs helm)
	$(E2E) -count 1 ./test/e2e/helm

store-test: build ## test tiered storage and backups against S3 and Azure servers (needs minio and azurite-blob)
	$(E2E) ./test/e2e/stores $(BINARY)

LAKE := test/interop/lake

bin/lake/venv/complete: $(LAKE)/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile -r $<
	@touch $@

bin/lake/jars/complete: $(LAKE)/pom.xml $(wildcard $(LAKE)/testdata/*.java)
	rm -rf $(@D)
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	javac -proc:none -cp '$(@D)/*' -d $(@D) $(filter %.java,$^)
	@touch $@

lake-test: build bin/lake/venv/complete bin/lake/jars/complete ## read Iceberg tables with three engines, also after KILLS kills (needs Java 25, Maven, Python 3.15 and minio)
	$(E2E) -timeout 30m -v ./$(LAKE) $(BINARY) -tools $(CURDIR)/bin/lake $(if $(KILLS),-kills $(KILLS))

CONNECT := test/interop/connect

$(CONNECT_SERVERS)/%/complete: test/harness/dataserver/install.sh
	$< $(CONNECT_SERVERS) $*
	@touch $@

bin/connect/%/complete: $(CONNECT)/%/pom.xml
	rm -rf $(@D)
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	@touch $@

bin/connect/otlp-venv/complete: $(CONNECT)/otlp/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile -r $<
	@touch $@

database-test: $(DATABASES) ## test the database connectors and the PostgreSQL dialect against real servers (needs micromamba and APT)
	$(E2E) -count 1 $(call tagged,e2e,$(addprefix ./internal/connect/connectors/,postgres mysql jdbc) ./$(CONNECT)/values ./internal/sql/pgwire) -skip '^Test(MySQL|Slow)'

connect-test: build $(ALL_SERVERS) bin/connect/otlp-venv/complete ## test connectors against real servers, with faults (needs micromamba, APT, Java 25, Python 3.15 and minio)
	MOLDAU_TESTS=full $(E2E) -count 1 -timeout 20m ./internal/connect/connectors/... ./$(CONNECT)/values
	$(E2E) -count 1 ./$(CONNECT)/otlp -venv $(CURDIR)/bin/connect/otlp-venv
	$(E2E) -timeout 20m ./$(CONNECT)/process ./examples/cdc $(BINARY)
	$(E2E) -timeout 1h ./$(CONNECT)/pipeline $(BINARY) $(if $(KILLS),-kills $(KILLS))

connect-java-test: $(NEEDJARS) $(ALL_SERVERS) $(patsubst %,bin/connect/%/complete,worker debezium databases) ## compare Connect with a Java worker and Java's connectors (needs Java 25, Maven, micromamba and APT)
	$(WITHJARS) $(E2E) -timeout 20m ./$(CONNECT)/worker -jars $(CURDIR)/bin/connect/worker
	$(E2E) -timeout 20m ./$(CONNECT)/data ./$(CONNECT)/debezium -jars $(CURDIR)/bin/connect/debezium
	$(E2E) -timeout 20m ./$(CONNECT)/databases -jars $(CURDIR)/bin/connect/databases

SQL := test/interop/sql

bin/sql/venv/complete: $(SQL)/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile -r $<
	@touch $@

bin/sql/jars/complete: $(SQL)/pom.xml $(wildcard $(SQL)/testdata/*.java)
	rm -rf $(@D)
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	javac -proc:none -cp '$(@D)/*' -d $(@D) $(filter %.java,$^)
	@touch $@

bin/sql/node/complete: $(SQL)/package.json
	mkdir -p $(@D) && cp $< $(@D)
	cd $(@D) && npm install --no-audit --no-fund --ignore-scripts
	@touch $@

SQL_CLIENTS := bin/sql/node/complete bin/sql/venv/complete bin/sql/jars/complete

sql-test: build $(NEEDJARS) $(SQL_CLIENTS) ## test the SQL service with real clients (needs psql, Java 25, Maven, Python 3.15 and Node)
	$(WITHJARS) $(E2E) ./$(SQL) $(BINARY) -tools $(CURDIR)/bin/sql -skip '^TestAnalysts'

ANALYSTS_TOOLS := bin/sql/pandas/complete bin/sql/superset/complete

# Superset's dependencies do not install on a current Python.
bin/sql/pandas/complete: PYTHON = python3
bin/sql/superset/complete: PYTHON = python3.11
$(ANALYSTS_TOOLS): bin/sql/%/complete: $(SQL)/%-requirements.txt
	$(PYTHON) -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile -r $<
	@touch $@

analysts-test: build $(ANALYSTS_TOOLS) ## run pandas and Superset against the PostgreSQL listener (needs Python 3.15, Python 3.11 and libpq)
	$(E2E) -timeout 20m ./$(SQL) $(BINARY) -tools $(CURDIR)/bin/sql -run '^TestAnalysts'

VALUES := test/interop/values

bin/values/complete: $(VALUES)/requirements.txt $(LAKE)/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile -r $<
	@touch $@

# TYPES is a regular expression for the names of types. UPDATE=1 writes the table in docs/reference/values.md.
values-test: build bin/values/complete $(CONNECT_SERVERS)/postgresql/complete ## send every type, or those in TYPES, through every writer and reader (needs Python 3.15 and micromamba)
	$(E2E) -timeout 30m ./$(VALUES) $(BINARY) -python $(CURDIR)/bin/values/bin/python -types '$(TYPES)' \
	  $(if $(UPDATE),-update)

SEARCH       = -count 1 -timeout 2h -v -search.python $(CURDIR)/bin/values/bin/python
SEARCH_SEED  = $(or $(FIRST_CASE),1000)
SEARCH_CASES = $(or $(CASES),400)

# The engine gets a tenth as many queries as the sandbox, and other seeds.
sql-search: bin/values/complete ## compare CASES random continuous queries with pull queries and DuckDB (needs Python 3.15)
	$(GOTEST) ./internal/sql/sqlfuzz -run SearchInSandbox $(SEARCH) \
	  -search.seed $(SEARCH_SEED) -search.queries $(SEARCH_CASES)
	$(GOTEST) ./internal/sql/engine -run SearchWithBroker $(SEARCH) \
	  -search.seed $$(($(SEARCH_SEED) + $(SEARCH_CASES))) -search.queries $$(($(SEARCH_CASES) / 10))

STREAMS := test/interop/streams

bin/streams/complete: $(STREAMS)/pom.xml $(wildcard $(STREAMS)/testdata/*.java)
	rm -rf $(@D)
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	javac -proc:none -cp '$(@D)/*' -d $(@D) $(filter %.java,$^)
	@touch $@

streams-test: build $(NEEDJARS) bin/streams/complete ## compare package streams with Kafka Streams on CASES random topologies, and test handovers (needs Java 25 and Maven)
	$(WITHJARS) $(E2E) -timeout 2h -parallel 8 ./$(STREAMS) $(BINARY) -jars $(CURDIR)/bin/streams \
	  $(if $(CASES),-cases $(CASES)) $(if $(FIRST_CASE),-seed $(FIRST_CASE))

KAFKA_TESTS    := test/interop/kafkatests
KAFKA_VERSIONS := $(patsubst $(KAFKA_TESTS)/%/pom.xml,%,$(wildcard $(KAFKA_TESTS)/*/pom.xml))
KAFKA_JARS     := $(KAFKA_VERSIONS:%=bin/kafka-tests/%/jars/complete)
KAFKA_ADAPTERS := $(KAFKA_VERSIONS:%=bin/kafka-tests/%/adapter/complete)
# These JVMs end before the optimizing compiler would pay off.
SHORT_JVM      := -XX:TieredStopAtLevel=1 -XX:+UseSerialGC

$(KAFKA_JARS): bin/kafka-tests/%/jars/complete: $(KAFKA_TESTS)/%/pom.xml $(KAFKA_TESTS)/pom.xml
	rm -rf $(@D)
	MAVEN_OPTS='$(SHORT_JVM)' mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	@touch $@

$(KAFKA_ADAPTERS): bin/kafka-tests/%/adapter/complete: bin/kafka-tests/%/jars/complete \
  $(wildcard $(KAFKA_TESTS)/adapter/*) docs/reference/metrics.md
	rm -rf $(@D)
	javac $(SHORT_JVM:%=-J%) -proc:none -cp '$(<D)/*' -d $(@D)/classes $(KAFKA_TESTS)/adapter/*.java
	cp $(KAFKA_TESTS)/adapter/log4j2.properties docs/reference/metrics.md $(@D)/classes
	for target in moldau kafka; do \
	  java $(SHORT_JVM) -cp '$(@D)/classes:$(<D)/*' kafkatests.Patch $$target $(@D)/$$target || exit 1; done
	@touch $@

# TESTS holds flags and patterns: see test/interop/kafkatests/README.md.
kafka-tests: build $(KAFKA_ADAPTERS) ## run Apache Kafka's own integration tests, or those in TESTS (Linux, iproute2, Java 25, Maven; takes hours)
	$(GO) run ./$(KAFKA_TESTS) $(TESTS)

kafka-tests-quick: ## run a selection of Apache Kafka's integration tests (Linux, iproute2, Java 25, Maven; 5 minutes)
	$(MAKE) kafka-tests TESTS='-parallel 1 @$(KAFKA_TESTS)/quick.txt'

kafka-tests-diskless: ## run Apache Kafka's tests of clients and transactions on diskless topics (Linux, iproute2, Java 25, Maven; 30 minutes)
	$(MAKE) kafka-tests TESTS='-diskless @$(KAFKA_TESTS)/diskless.txt'

ci-downloads: $(KAFKA_JARS) $(NEEDJARS) $(DATABASES) $(SQL_CLIENTS) bin/streams/complete bin/docs-venv/complete \
  bin/clients/python/complete bin/values/complete
	cd tools && $(GO) mod download
	cd tools/lint && $(GO) mod download

sql-conformance: ## run ksqlDB's query validation tests in the directory KSQL_TESTS; writes docs/internals/ksqldb-comparison.md
	$(GO) test -count 1 ./test/interop/ksql \
	  $(if $(KSQL_TESTS),-tests $(abspath $(KSQL_TESTS)) -report $(CURDIR)/docs/internals/ksqldb-comparison.md)

sasl: build $(NEEDJARS) ## test every SASL mechanism with real clients (needs Java, Python and Kerberos; see CONTRIBUTING.md)
	test/interop/clients/run install python
	$(WITHJARS) $(E2E) -v ./test/e2e/sasl $(BINARY) -clients $(CURDIR)/bin/clients

hostile: build ## run hostile clients for DURATION; writes docs/internals/reliability/hostile.md
	$(E2E) -timeout 2h ./test/faults/hostile $(BINARY) -duration $(or $(DURATION),5m) \
	  -report $(CURDIR)/docs/internals/reliability/hostile.md

sql-faults: build ## kill, pause and add nodes under 50 SQL queries, with each fault ROUNDS times, and check the results
	$(E2E) -v -timeout 1h ./test/faults/sql $(BINARY) -rounds $(or $(ROUNDS),2)

# PLATFORM holds further flags of the test. The two seeds of the short run together have every kind of fault.
PLATFORM_TEST = $(E2E) -v -timeout 0 -parallel 2 ./test/faults/platform $(BINARY)

platform: build $(CONNECT_SERVERS)/postgresql/complete ## check a pipeline of all features under every kind of fault (needs micromamba)
	$(PLATFORM_TEST) -skip 'SteadyLoad|Recovery' -seeds $(or $(SEEDS),1-2) -all-faults $(PLATFORM)

platform-long: build $(CONNECT_SERVERS)/postgresql/complete ## run the platform test with many SEEDS, such as 1-100 (needs micromamba and minio)
	$(PLATFORM_TEST) -run Outputs -seeds $(or $(SEEDS),1-50) -s3 $(PLATFORM)

recovery: build ## check one cycle of failover and failback between two clusters, under load and faults
	$(PLATFORM_TEST) -run Recovery -seeds $(or $(SEEDS),1) -cycles 1 $(PLATFORM)

recovery-long: build ## check three such cycles for each of many SEEDS, such as 1-50 (needs minio)
	$(PLATFORM_TEST) -run Recovery -seeds $(or $(SEEDS),1-50) -s3 $(PLATFORM)

platform-soak: build $(CONNECT_SERVERS)/postgresql/complete ## check that pipeline for leaks for DURATION; writes docs/internals/reliability/platform-soak.md (Linux)
	$(E2E) -v -timeout 0 -run SteadyLoad ./test/faults/platform $(BINARY) -duration $(or $(DURATION),2h) \
	  -report $(CURDIR)/docs/internals/reliability $(PLATFORM)

overload: build ## check for DURATION that saturated CPUs and overload cause no broker to be fenced or demoted (Linux)
	$(E2E) -v -timeout 0 ./test/faults/overload $(BINARY) -duration $(or $(DURATION),1h)

soak: build ## run a mixed load for DURATION; writes docs/internals/reliability/soak.md
	$(E2E) -timeout 0 ./test/faults/soak $(BINARY) -duration $(or $(DURATION),1h) -report $(CURDIR)/docs/internals/reliability

bench-micro: ## run the Go benchmarks of all packages
	$(GO) test -run '^$$' -bench . -benchmem ./...

# Both brokers are tested and the page is written even if a case fails. KAFKA_LIBS is cleared for Moldau's run, because
# make passes variables from its command line to every recipe.
clients: build $(NEEDJARS) ## test real Kafka clients; writes docs/reference/clients.md (uses mvn, pip, npm and go if present)
	test/interop/clients/run install
	KAFKA_LIBS= test/interop/clients/run >bin/clients/moldau; status=$$?; cat bin/clients/moldau; \
	$(WITHJARS) test/interop/clients/run >bin/clients/kafka; \
	test/interop/clients/run report bin/clients/moldau bin/clients/kafka >docs/reference/clients.md; exit $$status

client-examples: build ## run the programs in examples/clients (needs Java 25, Maven, Python 3.15 and Node)
	KAFKA_LIBS= test/interop/clients/run examples

clean: ### remove the build output
	rm -rf bin dist moldau

help-all: ### list all targets, including the slow tests and the benchmarks
	@$(call list,##)
