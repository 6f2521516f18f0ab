# buf, its plugins and golangci-lint are Go tools of modules of their own, so that their dependencies never meet ours.
BUF  := go tool -modfile=deploy/tools/buf/go.mod buf
LINT := go tool -modfile=deploy/tools/lint/go.mod golangci-lint

# The schemas of the last release, as `buf build --exclude-source-info -o` writes them: a clone need not have its commit.
AGAINST   ?= proto/released.binpb.gz
# The commit of the last release, which the working tree must be able to replace.
RELEASE   ?= 7b530385
RUNS      ?= 5
SEEDS     ?= 2000
AGENTS    ?= 1000
SQLSERVER ?= 2022
FUZZTIME  ?= 3s

# Everything that make starts, including the builds inside tests, uses the flags of a release. Each package is then
# compiled once, and clones share the build cache. Only the race detector turns cgo on again.
export CGO_ENABLED := 0
export GOFLAGS := $(filter-out -trimpath,$(shell go env GOFLAGS)) -trimpath
# Embed the tag and commit in the binaries, even if GOFLAGS turns that off.
STAMP := -buildvcs=auto

# $(call flag,name,VARIABLE) passes a variable on if it is set.
flag = $(if $(value $(2)),-$(1)='$(value $(2))')
slack = $(call flag,slack,SLACK)
seed = $(call flag,seed,SEED)
# $(call compile,PACKAGES) fills the build cache and shows its progress. The command that follows reports any error.
compile = total=$$(go list -deps -f '{{if .Stale}}.{{end}}' $(1) | wc -l); n=0; go list -v -export $(1) 2>&1 >/dev/null | \
	while read -r _; do [ $$(((n += 1) % 25)) != 0 ] || echo "compiling: $$n of at most $$((total)) packages"; done
GOTEST = go run ./test/tools/gotest $(call flag,run,RUN)
JOBS = go run ./test/tools/jobs $(call flag,engine,ENGINE) $(call flag,skip,SKIP) $(seed) $(slack) $(if $(LIST),-list)
EXPLORE = go run ./test/e2e/explore $(slack)

.DEFAULT_GOAL := help
# No target is a file.
.PHONY: $(shell awk -F: '/^[a-z0-9-]+:/ {print $$1}' Makefile)

help:
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "  %-10s %s\n", $$1, $$2} sub(/^## ?/, "")' Makefile

## Build and try

build: ## the programs, into bin/
	go build $(STAMP) -o bin/ ./cmd/...

# The test lab plays the same faults for the engines that the playground lacks.
demo: ## the playground's tour of five faults (ENGINE=demo|postgres|mariadb)
ifeq ($(filter-out demo postgres,$(ENGINE)),)
	@$(call compile,./cmd/witnessctl)
	go run ./cmd/witnessctl demo --tour $(call flag,-engine,ENGINE) $(call flag,-slack,SLACK)
else
	@$(call compile,./test/e2e/explore ./cmd/...)
	$(EXPLORE) -demo -engine $(ENGINE)
endif

demo-sites: ## a pair with spares in a second site (ENGINE as for demo)
	$(EXPLORE) -demo -run sites -engine $(or $(ENGINE),demo)

# The version is that of internal/version/VERSION. In a clone, the commit's time and hash follow it:
# 1.2.3+20261221175500.0123456789ab. KEY=name signs with GnuPG.
release: ## packages and archives, into bin/release/ (ONLY=linux/amd64 KEY=name)
	go build -C deploy/tools/release -o '$(CURDIR)/bin/make-release' .
	bin/make-release -only '$(ONLY)' -key '$(KEY)'

##
## Test

test: ## the quick tests; needs only Go (RUN=regexp PKG=./agent/... FULL=1)
	@$(GOTEST) $(if $(filter-out 0,$(FULL)),-tier full) $(PKG)

race: ## all tests of concurrent code, with the race detector; needs cc
	@CGO_ENABLED=1 go list -race -export -test $(or $(PKG),./witnessd) >/dev/null # compiles once what several processes need
	@$(GOTEST) -tier race $(PKG)

e2e: ## real servers; needs root (RUN=job|test|row ENGINE= SEED= LIST=1)
	@$(JOBS) $(call flag,run,RUN)

nightly: ## the long suites, for hours; resumes; needs root (RUN=job LIST=1)
	@$(JOBS) -nightly $(call flag,run,RUN)

results: ## write the finished nightly jobs into the pages of results and the README's chart
	@go run ./test/tools/jobs -results

tools: ## install what e2e needs, on Debian 12 (FOR=nightly adds the rest)
	@deploy/ci/install $(FOR)

check: ## all of CI: tools, static, test, searches, race and e2e; needs root
	.ci/run

##
## Change the code

generate: ## write proto/gen from the schemas in proto/
	$(BUF) generate

format: ## write Go and schema files in their standard form
	gofmt -w .
	$(BUF) format --write

lint: ## gofmt, golangci-lint, go mod tidy and buf
	@out=$$(gofmt -l .) && test -z "$$out" || { echo "not formatted: run make format"; echo "$$out"; exit 1; }
	$(LINT) run ./...
	go vet -C deploy/tools/release -tags long .
	go mod tidy -diff
	$(BUF) lint
	$(BUF) format --diff --exit-code

static: generate-check breaking lint lint-containers windows macos alerts ## lint, compatibility, workflows, alert rules, Windows and macOS

sim: ## simulate fresh fault schedules (SEEDS=2000), or trace one (SEED=n)
	go test ./test/sim/protocol -run '^TestExplore$$' -count=1 -timeout 2h -v $(or $(seed),-first $$(date +%s) -seeds $(SEEDS))

mutants: ## plant bugs and check that a test catches each
	go run ./test/tools/mutants $(if $(filter-out 0,$(SHARE)),-share)

##
## On a busy machine, SLACK=3 triples the time limits of demo, e2e and nightly.

# Two parts of check. What test leaves out runs in race or, if the code is not concurrent, in searches.

compile:
	@go list -export -test -f '{{""}}' ./...

searches:
	@$(GOTEST) -tier full -sequential-only $(PKG)

# The parts of static.

generate-check:
	@tmp=$$(mktemp -d) && trap 'rm -rf "$$tmp"' EXIT && $(BUF) generate --output "$$tmp" && \
	diff -r "$$tmp/proto/gen" proto/gen || { echo "proto/gen is stale: run make generate"; exit 1; }

breaking:
	$(BUF) breaking --against '$(AGAINST)'

lint-containers:
	deploy/ci/lint-containers

windows:
	GOOS=windows GOARCH=amd64 go vet ./agent/... ./cmd/... ./internal/...
	GOOS=windows GOARCH=amd64 go build $(STAMP) -o bin/windows/ ./cmd/witnessd ./cmd/witnessctl ./cmd/witness-agent

macos:
	GOOS=darwin GOARCH=arm64 go vet ./...

alerts:
	cd deploy/monitoring && promtool check rules alerts.yaml pairs.yaml && promtool test rules alerts_test.yaml pairs_test.yaml

# The failure matrix. Each needs root and resumes from its file in bin/.

MATRIX = $(EXPLORE) -results bin/$@.jsonl -logs bin/$@-logs

matrix:
	$(MATRIX) -engine postgres -run pairs,states,soaks -runs $(RUNS) -seeds 100

matrix-mariadb:
	$(MATRIX) -engine mariadb -run pairs,states,soaks -runs $(RUNS) -seeds 100

matrix-replicas:
	$(MATRIX) -engine postgres -run sites; postgres=$$?; $(MATRIX) -engine mariadb -run sites && exit $$postgres

matrix-clusters:
	go run ./test/e2e/corosync $(seed) -json bin/$@.jsonl

# Single suites and measurements, which docs/internals/testing.md describes.

apps:
	go run ./test/e2e/apps -results bin/apps.jsonl -logs bin/apps-logs

sweep: ENGINE = postgres
sweep:
	go run ./test/e2e/sweep -engine $(ENGINE) $(slack) $(seed) -results bin/sweep-$(ENGINE).jsonl \
		-logs bin/sweep-$(ENGINE)-logs $(SWEEP)

systemd:
	$(MAKE) --no-print-directory release ONLY=linux/amd64
	go run ./test/platform/machine $(slack) $(MACHINE)

compat:
	go run ./test/e2e/compat $(RELEASE)

model:
	go run ./test/sim/model

fuzz:
	go run ./test/tools/fuzz -each $(FUZZTIME)

sites:
	$(EXPLORE) -run distant -runs 3
	$(EXPLORE) -run distant -runs 3 -with +profile=patient

bench-scale:
	go run ./test/bench/scale -agents $(AGENTS)

sqlserver-conformance:
	deploy/sqlserver/conformance.sh $(SQLSERVER)
