# Targets are the same for people and for CI. `make` alone lists them.
GO        ?= go
LINT      := bin/golangci-lint
PLATFORMS := linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
# How long `make fuzz` tries each target: a number of inputs, or a time such as 1h (whose end Go 1.26 now and then reports as a failure:
# golang/go#75804).
FUZZTIME  ?= 10000x
# Apache Kafka's jars, for the tests that run it: fetched unless KAFKA_LIBS names a folder.
JARS      := bin/kafka/complete
WITHJARS  := KAFKA_LIBS=$(or $(KAFKA_LIBS),$(CURDIR)/$(dir $(JARS)))

.PHONY: help build test race sim sim-planted lint fmt generate man cross fuzz exchange compat mixed ecosystem crash cluster cluster-secured sasl hostile soak bench-micro clients clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  %-12s %s\n", $$1, $$2}'

build: ## bin/moldau, static
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-s -w' -o bin/moldau ./cmd/moldau

test: ## the tests; needs only Go
	$(GO) vet ./...
	$(GO) test ./...

# Without GORACE, every command that a test script runs would sleep for a second when it exits. The examples call
# synctest.Test as users do, so they must run on one CPU: see internal/base/bubble.
race: ## the tests under the race detector (needs a C compiler on some systems)
	GORACE=atexit_sleep_ms=0 $(GO) test -race -timeout 30m $$($(GO) list ./... | grep -v '/moldau/examples/')
	$(GO) test -race -cpu 1 ./examples/...

sim: ## simulated clusters under faults; CORES and NODES are seeds, as first:end
	cd broker/internal/sim/cores && $(GO) test -timeout 0 -run TestSeeds -seeds $(or $(CORES),0:3000)
	cd broker/internal/sim/nodes && $(GO) test -tags synctests -timeout $(if $(NODES),0,10m) -seeds $(or $(NODES),0:6)
	$(GO) test -tags synctests -run TestEachCauseOfLagIsNamed ./internal/cli/admin

sim-planted: ## plant bugs, one by one, and see the simulations catch them
	$(GO) test -count 1 -timeout 1h -v -tags planted ./broker/internal/sim

$(LINT): tools/go.mod
	cd tools && $(GO) build -o ../$(LINT) github.com/golangci/golangci-lint/v2/cmd/golangci-lint

lint: $(LINT) ## the linters
	$(LINT) run ./...

fmt: $(LINT) ## format the code
	$(LINT) fmt ./...

generate: ## write what is generated: schemas, pages of docs/compat
	$(GO) generate ./...

# The console's pages are committed as they are built, so that only those who change them need Node.
PAGES := $(sort $(shell find internal/service/console/ui/src -type f ! -name '.*'))
DIST  := $(CURDIR)/internal/service/console/dist

.PHONY: console console-test console-bench

internal/service/console/ui/node_modules: internal/service/console/ui/package.json
	cd internal/service/console/ui && npm install --no-audit --no-fund --ignore-scripts && touch node_modules

bin/esbuild: tools/go.mod
	cd tools && $(GO) build -o ../$@ github.com/evanw/esbuild/cmd/esbuild

console: internal/service/console/ui/node_modules bin/esbuild ## build the console's pages into internal/service/console/dist (needs Node)
	cd internal/service/console/ui && npx tsc
	rm -rf $(DIST)
	cd internal/service/console/ui && $(CURDIR)/bin/esbuild src/app.tsx src/app.css --outdir=$(DIST) --bundle --splitting --chunk-names=[name] --format=esm \
	  --minify --target=es2023 --loader:.svg=dataurl --log-level=warning
	cd internal/service/console/ui && cp src/index.html src/icon.svg $(DIST) && cd node_modules && tail -n +1 preact/LICENSE uplot/LICENSE >$(DIST)/licenses.txt
	@cat internal/service/console/ui/package.json $(PAGES) | node -p 'require("crypto").hash("sha256", fs.readFileSync(0))' >$(DIST)/sources.sha256

# CHROMIUM names the browser, if it is not Debian's chromium-headless-shell.
console-test: build internal/service/console/ui/node_modules ## a real browser walks the console; pictures into bin/console (needs Node and Chromium)
	$(GO) test -count 1 -timeout 20m -v ./test/e2e/console -run TestWalk -binary $(CURDIR)/bin/moldau -pictures $(CURDIR)/bin/console

console-bench: build internal/service/console/ui/node_modules ## the console's size and speed with 10,000 partitions and 1,000 groups (needs the same)
	$(GO) test -count 1 -timeout 20m -v ./test/e2e/console -run TestNumbers -binary $(CURDIR)/bin/moldau

man: ## manual pages and shell completions, into bin/share
	$(GO) run ./internal/cli/manual bin/share

# Files differ by system, none by processor: so the tests are vetted for one of the other system's.
cross: ## compile for every platform
	@for p in $(PLATFORMS); do \
	  echo "build $$p"; CGO_ENABLED=0 GOOS=$${p%/*} GOARCH=$${p#*/} $(GO) build -trimpath -o /dev/null ./cmd/moldau || exit 1; done
	CGO_ENABLED=0 GOOS=darwin GOARCH=arm64 $(GO) vet -trimpath ./...

fuzz: ## every fuzz target, or those below the folders FUZZED, for FUZZTIME
	@for t in $$(grep -roE '^func Fuzz[A-Za-z0-9]+' --include='*_test.go' $(or $(FUZZED),broker internal) | sed 's/:func /:/'); do \
	  echo "fuzz $$t for $(FUZZTIME)"; \
	  $(GO) test -run '^$$' -fuzz "^$${t#*:}\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 2s "./$$(dirname $$t)" || exit 1; done

$(JARS): test/harness/apachekafka/pom.xml test/harness/apachekafka/tools/pom.xml
	rm -rf $(dir $(JARS))
	mvn -q -B -f test/harness/apachekafka/pom.xml dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(dir $(JARS))
	mvn -q -B -f test/harness/apachekafka/tools/pom.xml dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(dir $(JARS))tools
	@touch $(JARS)

exchange: $(if $(KAFKA_LIBS),,$(JARS)) ## data folders between Apache Kafka and Moldau (needs Java 17 and Maven)
	$(WITHJARS) $(GO) test -count 1 -timeout 20m ./test/interop/exchange

mixed: $(if $(KAFKA_LIBS),,$(JARS)) ## clusters with Apache Kafka, moved over and back under load (needs Java 17 and Maven)
	$(WITHJARS) $(GO) test -count 1 -timeout 40m ./test/interop/mixed

compat: $(if $(KAFKA_LIBS),,$(JARS)) ## answers compared with Apache Kafka's, into docs/compat/answers.md (needs the same)
	$(WITHJARS) $(GO) test -count 1 -timeout 20m ./test/interop/compat -answers $(CURDIR)/docs/compat/answers.md
	$(WITHJARS) $(GO) test -count 1 -timeout 20m ./test/interop/acls -run ApacheKafka

ecosystem: build $(if $(KAFKA_LIBS),,$(JARS)) ## Kafka Streams, Kafka Connect and a schema registry (REGISTRY) on both brokers (needs the same)
	mvn -q -B -f test/interop/ecosystem/pom.xml dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/bin/ecosystem
	javac -proc:none -cp 'bin/ecosystem/*' -d bin/ecosystem test/interop/ecosystem/testdata/*.java
	$(WITHJARS) $(GO) test -count 1 -timeout 40m -v ./test/interop/ecosystem -binary $(CURDIR)/bin/moldau -jars $(CURDIR)/bin/ecosystem -registry '$(REGISTRY)'

.PHONY: schemas
schemas: $(if $(KAFKA_LIBS),,$(JARS)) ## the schema registry against Apache Avro, on Apache Kafka, and while leaders fail (needs the same)
	mvn -q -B -f internal/schema/testdata/avro/pom.xml dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/bin/avro
	AVRO_LIBS=$(CURDIR)/bin/avro $(GO) test -count 1 -run ApacheAvro ./internal/schema
	$(WITHJARS) $(GO) test -count 1 -run TestRegistr ./test/e2e/process -registry-faults 6

# BENCH names groups of rows (all unless given) and flags of the runner, ROUNDS how often each is measured.
bench: build $(if $(KAFKA_LIBS),,$(JARS)) ## Moldau beside Apache Kafka, into docs/performance.md (Linux; the same; half an hour)
	$(WITHJARS) $(GO) run ./test/perf $(if $(ROUNDS),-rounds $(ROUNDS)) $(BENCH)

crash: build $(if $(KAFKA_LIBS),,$(JARS)) ## ROUNDS kills and power failures under load, into docs/reliability/crash.md (needs the same)
	$(WITHJARS) $(GO) test -count 1 -timeout 2h ./test/faults/crash -binary $(CURDIR)/bin/moldau -rounds $(or $(ROUNDS),50) -report $(CURDIR)/docs/reliability/crash.md

cluster: build ## ROUNDS of every fault for three and five nodes, into docs/reliability/cluster.md (root on Linux; see CONTRIBUTING.md)
	test/interop/clients/run install java
	test/interop/clients/run install python
	$(GO) test -count 1 -timeout 2h -parallel 3 ./test/faults/cluster -binary $(CURDIR)/bin/moldau -clients $(CURDIR)/bin/clients \
	  -rounds $(or $(ROUNDS),1) -report $(CURDIR)/docs/reliability/cluster.md $(CLUSTER)

cluster-secured: ## the same for three nodes, with TLS and SASL and then with certificates, between nodes and for clients
	$(MAKE) cluster CLUSTER='-report= -run /3_nodes -security SASL_SSL $(CLUSTER)'
	$(MAKE) cluster CLUSTER='-report= -run /3_nodes -security SSL $(CLUSTER)'

sasl: build $(if $(KAFKA_LIBS),,$(JARS)) ## every SASL mechanism with real clients (needs Java, Python, and Debian's krb5-kdc krb5-admin-server libsasl2-modules-gssapi-mit kcat)
	test/interop/clients/run install python
	$(WITHJARS) $(GO) test -count 1 -v ./test/e2e/sasl -binary $(CURDIR)/bin/moldau -clients $(CURDIR)/bin/clients

hostile: build ## hostile clients for DURATION, into docs/reliability/hostile.md
	$(GO) test -count 1 -timeout 2h ./test/faults/hostile -binary $(CURDIR)/bin/moldau -duration $(or $(DURATION),5m) -report $(CURDIR)/docs/reliability/hostile.md

soak: build ## mixed load for DURATION, into docs/reliability/soak.md
	$(GO) test -count 1 -timeout 0 ./test/faults/soak -binary $(CURDIR)/bin/moldau -duration $(or $(DURATION),1h) -report $(CURDIR)/docs/reliability

bench-micro: ## the benchmarks beside the code
	$(GO) test -run '^$$' -bench . -benchmem ./...

# Both run whatever fails, and the page is written in any case. KAFKA_LIBS on make's command line is in everybody's environment.
clients: build $(if $(KAFKA_LIBS),,$(JARS)) ## real clients of Kafka, into docs/compat/clients.md: fetches those it can (mvn, pip, npm, go)
	test/interop/clients/run install
	KAFKA_LIBS= test/interop/clients/run >bin/clients/moldau; status=$$?; cat bin/clients/moldau; \
	$(WITHJARS) test/interop/clients/run >bin/clients/kafka; \
	test/interop/clients/run report bin/clients/moldau bin/clients/kafka >docs/compat/clients.md; exit $$status

clean: ## remove what was built
	rm -rf bin
