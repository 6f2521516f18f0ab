# Everything here needs Go, make and a C compiler (for -race), nothing else: buf, its plugins and
# golangci-lint are Go tools of modules of their own, so that their dependencies never meet ours.
BUF  := go tool -modfile=deploy/tools/buf/go.mod buf
LINT := go tool -modfile=deploy/tools/lint/go.mod golangci-lint

# The packages that share memory between goroutines: tested with the race detector. The tests of the first two keep every
# core busy with database servers, so each runs alone.
SERVERS := ./agent/engine/postgres ./agent/engine/mariadb
RACE := $(SERVERS) ./client ./raftstore/... ./witnessd/... ./agent/... ./cmd/witnessctl/... ./internal/cli/... \
	./internal/console ./internal/clock ./internal/safefile ./test/virtualtime
# The packages whose tests compute for long, in virtual time. Most others wait for real time, so CI runs the two kinds
# side by side.
VIRTUAL := ./test/protocol ./test/whole ./test/sim/model
VIRTUAL_RACE := ./witnessd ./raftstore ./witnessd/ledger ./witnessd/internal/cluster ./agent/hold

# $(call except,A,B) lists the packages that match the patterns A but not B.
except = $$(go list $(1) | grep -vxF "$$(go list $(2))")

ENGINE   ?= demo
RUNS     ?= 5
ROWS     ?= short
# The schemas of the last release, as `buf build --exclude-source-info -o` writes them: a clone need not have its commit.
AGAINST  ?= proto/released.binpb.gz
# The commits of the releases that the working tree must be able to replace.
RELEASES ?= a9c8f81 99bc989 a78fe27b
SEEDS    ?= 20000
# The matrix resumes from this file. Its name is a hash of the source, so that a page never mixes in results of older code.
RESULTS  ?= bin/failure-matrix-$(shell git ls-files '*.go' go.mod | xargs cat | cksum | cut -d' ' -f1).json
SEED     ?=
AGENTS   ?= 1000
SQLSERVER ?= 2022
# Multiplies the downtime limits of the demo and the fault tests, for a busy machine.
SLACK    ?= 1

# Embed the tag and commit in the binaries, even if GOFLAGS turns that off.
STAMP := -buildvcs=auto
FUZZTIME ?= 3s

.DEFAULT_GOAL := help
.PHONY: help generate generate-check breaking go-api lint format test build release systemd alerts faults matrix matrix-mariadb sweep sweep-sample demo \
	sites drivers timeouts compat model sim mutants fuzz browser nightly check windows wine tools bench-scale lint-containers \
	sqlserver-conformance sqlserver-systemd demo-sites matrix-replicas matrix-clusters \
	test-virtual test-realtime test-servers repositories backups upgrades logical patroni power-cuts ansible

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "  %-21s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

generate: ## write proto/gen from the schemas in proto/
	$(BUF) generate

generate-check: ## fail unless proto/gen is what `make generate` writes
	@tmp=$$(mktemp -d) && trap 'rm -rf "$$tmp"' EXIT && $(BUF) generate --output "$$tmp" && \
	diff -r "$$tmp/proto/gen" proto/gen || { echo "proto/gen is stale: run make generate"; exit 1; }

breaking: ## compare the schemas with the released ones, or a commit's (AGAINST=.git#branch=main)
	$(BUF) breaking --against '$(AGAINST)'

go-api: ## compare the exported Go API with the last release's
	go run ./test/static/goapi

lint: ## gofmt, golangci-lint (go vet included), go mod tidy, buf lint and buf format
	@out=$$(gofmt -l .) && test -z "$$out" || { echo "not formatted: run make format"; echo "$$out"; exit 1; }
	$(LINT) run ./...
	go vet -C deploy/tools/release -tags long .
	go mod tidy -diff
	$(BUF) lint
	$(BUF) format --diff --exit-code

lint-containers: ## actionlint, shellcheck and docker-compose config on the SQL Server workflow and what it runs
	deploy/ci/lint-containers

format: ## write Go and schema files in their standard form
	gofmt -w .
	$(BUF) format --write

# Without root, tests that need root or a missing program are left out and say so.
tools:
	@test "$$(id -u)" != 0 || { deploy/ci/install-postgres && deploy/ci/unpack-postgres 17 18 && \
	deploy/ci/install-mariadb && deploy/ci/unpack-mariadb 11.8 && deploy/ci/install-tools; }

test: test-virtual test-realtime test-servers ## all tests, those of the concurrent packages with the race detector

# One package at a time, which leaves a core for the tests in real time.
test-virtual: tools
	go test -p 1 -timeout 30m $(VIRTUAL)
	go test -race -p 1 -timeout 30m $(VIRTUAL_RACE)

# The slowest packages come first, so that the others run beside them. TestIdle measures memory, which the race detector
# distorts.
test-realtime: tools
	@echo "left to make nightly: TestLaboratory, about clocks, disks and links that only make matrix uses"
	go test -p 3 -skip '^TestLaboratory$$' -timeout 30m ./test/fleet ./test/crash ./test/secrets \
		$(call except,./...,$(RACE) $(VIRTUAL))
	go test -C deploy/tools/release .
	go test -run '^TestIdle$$' ./agent/gate
	go test -race -p 3 -timeout 30m ./agent/engine/sqlserver/... $(call except,$(RACE),$(SERVERS) $(VIRTUAL_RACE))

test-servers: tools
	go test -race -p 1 -timeout 30m $(SERVERS)

alerts: tools ## check the alert rules and run their unit tests
	cd deploy/monitoring && promtool check rules alerts.yaml pairs.yaml && promtool test rules pairs_test.yaml

windows: ## build and vet everything for Windows, into bin/windows/
	GOOS=windows GOARCH=amd64 CGO_ENABLED=0 go vet -trimpath ./agent/... ./cmd/... ./internal/...
	GOOS=windows GOARCH=amd64 CGO_ENABLED=0 go build $(STAMP) -trimpath -o bin/windows/ ./cmd/witnessd ./cmd/witnessctl ./cmd/witness-agent

wine: ## run the Windows programs under Debian's Wine, as far as it can (deploy/ci/install-wine)
	go run ./test/platform/wine

sqlserver-conformance: ## witness-agent conformance on Microsoft's containers (Docker; ACCEPT_EULA=Y SQLSERVER=2019|2022|2025)
	deploy/sqlserver/conformance.sh $(SQLSERVER)

sqlserver-systemd: ## the control of SQL Server's unit under Debian's systemd, with a stand-in for SQL Server (root; about 30 s)
	deploy/ci/test-sqlserver-systemd

browser: ## the console in Debian's Chromium, with 5,000 pairs (apt-get install chromium; about 30 s)
	go test -C test/platform/browser -count=1 -v .

build: ## the programs, into bin/
	CGO_ENABLED=0 go build $(STAMP) -trimpath -o bin/ ./cmd/...

# The version is that of the commit's tag. Without one it is the last release's with the commit's time and name behind it,
# 1.2.3+20261221175500.0123456789ab, and 0.0.0+... before the first. KEY=name signs with GnuPG.
release: ## packages as an apt and a yum repository, archives, SBOMs and checksums, into bin/release/ (ONLY=linux/amd64, KEY=name)
	go build -C deploy/tools/release -o '$(CURDIR)/bin/make-release' .
	bin/make-release -only '$(ONLY)' -key '$(KEY)'

repositories: ## install a signed release with apt and dnf, over HTTP into empty root directories (root; about 1 min)
	deploy/ci/install-tools --repositories
	go test -C deploy/tools/release -tags long -count=1 -timeout 30m .

systemd: ## the packages on five machines with Debian's systemd: quick start, upgrade, reboots, removal (root; about 10 min; MACHINE="-rows shutdown" for reboots only)
	$(MAKE) --no-print-directory release ONLY=linux/amd64
	go run ./test/platform/machine -slack $(SLACK) $(MACHINE)

faults: ENGINE = postgres
faults: ## the faults that matter most (ROWS=crash,host,...), once, hosts as network namespaces (root; ENGINE=postgres|mariadb; about 2 min)
	go run ./test/matrix -engine $(ENGINE) -rows $(ROWS) -runs 1 -slack $(SLACK)

# A limit missed with busy cores must not prevent the page; the last command checks that part again.
matrix: ## the whole failure matrix, RUNS=5 times, 100 drawn combinations, 100 random faults, a soak of 30 min (root; hours; resumes); writes docs/reference/failure-matrix.md
	mkdir -p $(dir $(RESULTS))
	-go run ./test/matrix -busy -runs=$(RUNS) -json $(RESULTS)
	go run ./test/matrix -runs=$(RUNS) -states known -draws 100 -random 100 -soak 30m -json $(RESULTS) -doc docs/reference/failure-matrix.md
	go run ./test/matrix -busy -runs=$(RUNS) -json $(RESULTS) -doc docs/reference/failure-matrix.md

matrix-mariadb: ## the same on MariaDB, without drawn combinations (root; hours); writes docs/reference/failure-matrix-mariadb.md
	mkdir -p $(dir $(RESULTS))
	go run ./test/matrix -engine mariadb -runs=$(RUNS) -random 100 -soak 30m -json $(RESULTS:.json=-mariadb.json) \
		-doc docs/reference/failure-matrix-mariadb.md

REPLICAS = go run ./test/matrix replicas -random 100 -slack $(SLACK) $(if $(SEED),-seed $(SEED)) -logs bin/replicas-logs \
	-json $(RESULTS:.json=-replicas.json) -doc docs/reference/failure-matrix-replicas.md
matrix-replicas: ## spares and a second site: every row and 100 random faults on both engines (root; over an hour; resumes); writes docs/reference/failure-matrix-replicas.md
	mkdir -p $(dir $(RESULTS))
	$(REPLICAS) -engine postgres; postgres=$$?; $(REPLICAS) -engine mariadb && exit $$postgres

matrix-clusters: tools ## corosync and Pacemaker clusters, beside corosync-qnetd: every row and 100 random runs (root; about 40 min; resumes); writes docs/reference/failure-matrix-clusters.md
	mkdir -p $(dir $(RESULTS))
	go run ./test/e2e/corosync $(if $(SEED),-seed $(SEED)) -json $(RESULTS:.json=-clusters.json) \
		-doc docs/reference/failure-matrix-clusters.md

# Delete the results to start again. SWEEP takes more flags, such as -retry-failed or -parts steps.
sweep: ENGINE = postgres
sweep: ## every setting's values, broken directories and failing steps; resumes from bin/sweep-ENGINE.jsonl (root; ENGINE=postgres|mariadb; 15 min)
	go run ./test/e2e/sweep -engine $(ENGINE) -slack $(SLACK) $(if $(SEED),-seed $(SEED)) -results bin/sweep-$(ENGINE).jsonl \
		-logs bin/sweep-$(ENGINE)-logs $(SWEEP)

sweep-sample: ## a sample of the sweep on both engines, side by side (root; about 1 min)
	go run ./test/e2e/sweep -engine postgres -sample -slack $(SLACK) & postgres=$$!; \
	go run ./test/e2e/sweep -engine mariadb -sample -slack $(SLACK); mariadb=$$?; wait $$postgres && exit $$mariadb

demo: ## three nodes, two pairs, five faults, one after the other (ENGINE=demo|postgres|mariadb|sqlserver-mirroring|sqlserver-ag)
	go run ./test/matrix -demo $(ENGINE) -slack $(SLACK)

demo-sites: ## five hosts in two sites: a spare steps in, a site is lost and comes back (ENGINE=demo|postgres|mariadb)
	go run ./test/matrix replicas -demo -engine $(ENGINE) -slack $(SLACK)

sites: ## a witness and a pair over sites that are 50, 100 and 200 ms apart: latency and failover times (root; 40 min)
	go run ./test/bench sites

drivers: ## the connection strings of docs/guides/clients.md, with the real drivers and a pulled cable (root; about 2 min)
	deploy/ci/install-postgres && deploy/ci/install-mariadb && deploy/ci/install-tools --drivers
	go run ./test/e2e/drivers -engine postgres -slack $(SLACK)
	go run ./test/e2e/drivers -engine mariadb -slack $(SLACK)

timeouts: ## query timeouts of real drivers in 20 partitions for each engine, and the loss without withholding (root; about 15 min)
	deploy/ci/install-postgres && deploy/ci/install-mariadb && deploy/ci/install-tools --drivers
	go run ./test/e2e/drivers -engine postgres -partitions 2 -withhold=false
	go run ./test/e2e/drivers -engine postgres -partitions 20
	go run ./test/e2e/drivers -engine mariadb -partitions 4 -withhold=false
	go run ./test/e2e/drivers -engine mariadb -partitions 20
	go run ./test/e2e/drivers -engine mariadb -partitions 4 -gate-fence

power-cuts: tools ## power cuts that drop unsynced pages, and hosts that boot from snapshots, on both engines (root; about 5 min)
	go test -count=1 -timeout 30m ./test/fleet -run '^TestPowerCuts$$' -all-power-cuts

ansible: ## the Ansible role on local targets: reruns, and a second checkout (root)
	deploy/ci/install-tools --ansible
	go test -tags long -count=1 -timeout 30m ./test/platform/ansible

backups: tools ## clones, archives and restores with pgBackRest and Barman, under writes (root)
	deploy/ci/install-tools --backups
	go test -tags long -count=1 -timeout 30m ./test/backups

upgrades: tools ## major upgrades of PostgreSQL and MariaDB pairs, under writes (root)
	go test -tags long -count=1 -p 1 -timeout 30m ./test/upgrade ./test/mariadbupgrade

logical: tools ## logical replication across failovers (root)
	go test -tags long -count=1 -timeout 30m ./test/logical

patroni: tools ## take over a Patroni cluster under writes; recognize repmgr and pg_auto_failover (root)
	deploy/ci/install-tools --patroni
	go test -tags long -count=1 -timeout 30m ./test/e2e/movein

compat: tools ## compare commands, flags, keys and metrics with RELEASES, and upgrade from each under writes (root; about 5 min)
	go run ./test/e2e/compat $(RELEASES)

model: ## model-check a pair under every sequence of a few faults (over 10 min on two cores)
	go run ./test/sim/model

sim: ## random schedules of faults over several pairs (SEEDS=20000), or one of them with its trace (SEED=n); about 3 min
	go test ./test/protocol -run '^Test(RandomFaults|RandomReverts|Predictions|CampaignsAndDrills|SafeDrains|RandomSiteFaults|SitePredictions)$$' -count=1 -timeout 2h -v $(if $(SEED),-seed $(SEED),-seeds $(SEEDS))

bench-scale: ## CPU, memory and latency with many hosts: agents with TLS, three nodes, on loopback (AGENTS=1000; about 5 min)
	go run ./test/bench/scale -agents $(AGENTS)

mutants: ## plant bugs and check that a test catches each (about 10 min)
	go run ./test/tools/mutants

fuzz: ## every fuzz target, one after the other (FUZZTIME=3s each; about 4 min)
	go run ./test/tools/fuzz -each $(FUZZTIME)

nightly: tools ## the full versions of the suites that CI samples (hours)
	go run ./test/sim/model -more 1 -states 20000000
	go test ./test/protocol -run '^Test(RandomFaults|RandomReverts|Predictions|CampaignsAndDrills|SafeDrains|RandomSiteFaults|SitePredictions)$$' -timeout 5h -seeds 200000
	go test ./witnessd/internal/cluster -timeout 1h -depth 3 -seeds 20000
	go test ./test/fleet -run '^TestLaboratory$$' -timeout 30m
	go test ./test/fleet -run '^Test(RefusedSQLServerLogin|SQLServerLogDiskFails)$$' -refused-for 20s -fail-log-disk -timeout 30m
	go test ./internal/sqlserver/transcript/transcripttest -run '^TestReplayConformance$$' -all-checks -timeout 30m
	$(MAKE) --no-print-directory browser
	$(MAKE) --no-print-directory drivers timeouts compat SLACK=2
	$(MAKE) --no-print-directory backups upgrades logical patroni power-cuts ansible
	go run ./test/tools/mutants -all
	go run ./test/tools/fuzz -each 2m
	go test ./test/whole -hours 6 -pairs 1000 -timeout 1h
	go test ./witnessd -run TestHistories -histories 1000 -timeout 30m
	go test -race ./witnessd -run TestHistories -histories 10 -timeout 30m
	go test ./test/crash -run TestKills -kills 1000 -live 2 -timeout 3h -v
	go test ./raftstore -run TestDamagedLog -flips 100000 -timeout 2h
	$(MAKE) --no-print-directory repositories systemd sqlserver-systemd
	$(MAKE) --no-print-directory release && cp bin/release/SHA256SUMS bin/
	$(MAKE) --no-print-directory release && cmp bin/release/SHA256SUMS bin/SHA256SUMS # the same commit, the same bytes
	go test ./deploy/sqlserver -run OnFakes -fakes -timeout 30m
	deploy/ci/install-wine && $(MAKE) --no-print-directory wine
	for e in postgres mariadb sqlserver-mirroring sqlserver-ag; do $(MAKE) --no-print-directory demo ENGINE=$$e || exit 1; done
	$(MAKE) --no-print-directory demo-sites SLACK=2
	deploy/ci/unpack-postgres 16 # not in tools, so that make test needs no micromamba
	for v in 16 17 18; do POSTGRES_MAJOR=$$v go test -timeout 30m ./agent/engine/postgres || exit 1; done
	MARIADB_VERSION=11.8 go test -timeout 30m ./agent/engine/mariadb
	rm -f bin/sweep-*.jsonl
	for e in postgres mariadb; do $(MAKE) --no-print-directory sweep ENGINE=$$e SLACK=2 SEED=$$(date +%Y%m%d) || exit 1; done
	$(MAKE) --no-print-directory matrix matrix-mariadb matrix-replicas matrix-clusters

check: ## everything CI does, in the same order
	.ci/run
