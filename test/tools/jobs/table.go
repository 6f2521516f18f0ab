package main

import (
	"slices"
	"strings"
	"time"
)

// prelude precedes every script. Its function run is `go run` for a program below test/, but keeps the exit code.
// In gotest, a missing prerequisite is a failure. build_release builds the programs of a commit in $OUT-release.
const prelude = `run() { go build -o "$OUT.bin" "./test/$1"; "$OUT.bin" "${@:2}"; }
gotest() { CI=true WITNESSD_E2E=1 go test -count=1 -timeout=0 "$@"; }
build_release() (
	source=$(mktemp -d); trap 'rm -r "$source"' EXIT
	git archive "$1" | tar -xC "$source"
	cd "$source"; go build -buildvcs=false -o "$OUT-release/" ./cmd/...
)
`

// job is a bash script that depends on no other job. It exits with 0, with 3 if it is inconclusive, or has failed.
// Its variables are SEED, SLACK, ENGINE, and OUT, the prefix of the files that it may write.
type job struct {
	name    string
	budget  time.Duration
	engines [][]string // it runs once for each; those of an inner list run side by side
	script  string
}

func (j job) runName(engine string) string { return strings.TrimSuffix(j.name+"."+engine, ".") }

var (
	once       = [][]string{{""}}
	postgres   = [][]string{{"postgres"}}
	mariadb    = [][]string{{"mariadb"}}
	inTurn     = slices.Concat(postgres, mariadb)
	sideBySide = [][]string{{"postgres", "mariadb"}}
)

const (
	explore = `run e2e/explore -engine $ENGINE -slack $SLACK -results "$OUT.jsonl" -logs "$OUT-logs" `
	sweep   = `run e2e/sweep -engine $ENGINE -slack $SLACK -logs "$OUT-logs" `
	layouts = `run e2e/layouts -engine $ENGINE -slack $SLACK -seed $SEED -results "$OUT.jsonl" -logs "$OUT-logs" `
	sim     = "gotest ./test/sim/protocol -v -first $SEED -seeds 10000 -run "
	e2e     = "run tools/gotest -tier e2e "
	long    = "run tools/gotest -tier long "
	minute  = time.Minute
)

// e2eJobs have budgets that only a hang exceeds, even with an empty build cache.
var e2eJobs = []job{
	{"faults", 20 * minute, sideBySide, explore + "-run short"},
	{"explore", 20 * minute, sideBySide, explore + "-seed $SEED -seeds 1"},
	{"damage-sample", 10 * minute, postgres, explore + "-actions damage -seed 2"},
	{"sick-sample", 10 * minute, postgres, explore + "-steps '+hardware +leave-sick hang-disk@mirror prove-sick'"},
	{"layout", 10 * minute, sideBySide, layouts},
	{"site", 10 * minute, postgres, explore + "-run site-forced"},
	{"demo", 10 * minute, [][]string{{"demo"}}, "make demo"},
	{"release", 10 * minute, once, "go test -C deploy/tools/release -count=1 ."},
	{"tests", 35 * minute, once, e2e + "-except './agent/engine/postgres ./agent/engine/mariadb'"},
	{"corosync", 10 * minute, once, `run e2e/corosync -rows 'short*' -seed $SEED -logs "$OUT-logs"`},
	{"sweep-sample", 15 * minute, sideBySide, sweep + "-sample -seed 1"}, // the seed whose outcomes are recorded
	{"engine", 35 * minute, inTurn, e2e + "./agent/engine/$ENGINE"},
}

// nightlyJobs are sized for about nine hours on two cores, and a budget is about twice what its job should take.
// They write nothing that git tracks: results resume only while the checkout is unchanged.
var nightlyJobs = []job{
	{"exploration", 80 * minute, sideBySide,
		"build_release 7b530385; " + explore + `-seed $SEED -for 1h -release "$OUT-release"`},
	{"properties", 10 * minute, once, "RAPID_SEED=$SEED RAPID_CHECKS=3000 " +
		"gotest ./agent/lease ./agent/link ./witnessd/ledger ./witnessd/pair"},
	{"planted-bugs", 30 * minute, once, long + "./test/e2e/explore"},
	{"matrix", 75 * minute, sideBySide, explore + "-run pairs,states"},
	{"matrix-sites", 30 * minute, sideBySide, explore + "-run sites"},
	{"matrix-soaks", 25 * minute, sideBySide, explore + "-run soaks -soak 5m"},
	{"damage", 60 * minute, sideBySide, explore + "-actions damage -seed $SEED -seeds 60"},
	{"surroundings", 45 * minute, [][]string{{"demo"}}, explore + "-actions surroundings -seed $SEED -for 30m"},
	{"false-alarms", 75 * minute, inTurn, explore + "-actions load -seed $SEED -seeds 8"}, // 32 minutes of load
	{"sick-hosts", 50 * minute, inTurn, explore + "-actions sick -seed $SEED -seeds 12"},
	{"clusters", 50 * minute, once, `run e2e/corosync -seed $SEED -random 40 -json "$OUT.jsonl" -logs "$OUT-logs"`},
	{"sweep", 25 * minute, inTurn, sweep + `-seed $SEED -results "$OUT.jsonl"`},
	{"layouts", 30 * minute, sideBySide, layouts + "-seeds 30"},
	{"versions", 45 * minute, postgres,
		"for v in 16 17 18 19; do POSTGRES_MAJOR=$v " + e2e + "./agent/engine/postgres; done\n" +
			"POSTGRES_MAJOR=19 " + explore + "-run short"},
	{"versions", 20 * minute, mariadb, "MARIADB_VERSION=11.8 " + e2e + "./agent/engine/mariadb"},
	{"demos", 5 * minute, slices.Concat(inTurn, [][]string{{"sqlserver-mirroring"}, {"sqlserver-ag"}}), "make demo"},
	{"demo-sites", 5 * minute, [][]string{{"demo"}}, "make demo-sites"},
	{"drivers", 5 * minute, inTurn, "run e2e/drivers -engine $ENGINE -slack $SLACK"},
	{"apps", 35 * minute, once, `run e2e/apps -slack $SLACK -results "$OUT.jsonl" -logs "$OUT-logs"`},
	{"timeouts", 15 * minute, sideBySide, `run e2e/drivers -engine $ENGINE -partitions 20
		[ $ENGINE != mariadb ] || run e2e/drivers -engine $ENGINE -partitions 4 -gate-fence`},
	{"compat", 15 * minute, once, "make compat"},
	{"power-cuts", 10 * minute, once, "gotest -tags long ./test/lab -v -run '^TestPowerCuts$' -all-power-cuts"},
	{"backups", 15 * minute, postgres, long + "./test/nightly/backups"},
	{"upgrades", 20 * minute, postgres, long + "./test/nightly/upgrade"},
	{"upgrades", 10 * minute, mariadb, long + "./test/nightly/mariadbupgrade"},
	{"logical", 10 * minute, postgres, long + "./test/nightly/logical"},
	{"patroni", 10 * minute, postgres, long + "./test/e2e/movein"},
	{"ansible", 25 * minute, once, long + "./test/platform/ansible"},
	{"long", 35 * minute, once, long + `-except './test/nightly/backups ./test/nightly/upgrade
		./test/nightly/mariadbupgrade ./test/nightly/logical ./test/e2e/explore ./test/e2e/movein ./test/platform/ansible'`},

	{"scale", 30 * minute, once, "run bench/scale -agents 4000"},
	{"scale-rest", 20 * minute, once, "GOGC=100 run bench/scale -agents 10000 -steady 2m " +
		"-without return,screens,storm,storm-kill,site,site-kill,return-kill"},
	{"idle", 5 * minute, inTurn, "run bench idle -engine $ENGINE -for 40s"},
	{"busy-host", 25 * minute, once, `run bench busy -logs "$OUT-logs"`},
	{"sick-disk", 60 * minute, once, `run bench sick -logs "$OUT-logs"`},
	{"armed-cost", 70 * minute, once, "run e2e/movein -throughput -runs 230 -seconds 3"},

	{"model", 50 * minute, once, "run sim/model"},
	{"sim", 60 * minute, once, sim + "'^TestExplore$'"},
	{"sim-focused", 60 * minute, once, sim + "'^Test(Random.*|.*Predictions|CampaignsAndDrills|SafeDrains)$'"},
	{"sim-clusters", 20 * minute, once, "gotest ./witnessd/cluster -depth 3 -seeds 20000 -seed $SEED"},
	{"whole", 30 * minute, once, "gotest ./test/sim/whole -hours 6 -pairs 1000 -drain 30 -seed $SEED"},
	{"histories", 15 * minute, once, `gotest ./witnessd -run TestHistories -histories 200 -history-seed $SEED
		CGO_ENABLED=1 gotest -race ./witnessd -run TestHistories -histories 10 -history-seed $SEED`},
	{"kills", 15 * minute, once, "gotest ./test/e2e/crash -v -run TestKills -kills 400 -live 2 -seed $SEED"},
	{"damaged-log", 10 * minute, once, "gotest ./raftstore -run TestDamagedLog -flips 20000"},
	{"branches", 15 * minute, once, "run tools/branches"},
	{"mutants", 50 * minute, once, "run tools/mutants"},
	{"fuzz", 40 * minute, once, "run tools/fuzz -each 15s"},

	{"replay", 10 * minute, once,
		"gotest ./test/fake/sqlservertest/transcripttest -run '^TestReplayConformance$' -all-checks"},
	{"browser", 5 * minute, once, "go test -C test/platform/browser -count=1 -v ."},
	{"repositories", 10 * minute, once, "go test -C deploy/tools/release -tags long -count=1 ."},
	{"systemd", 35 * minute, postgres, "make systemd"},
	{"systemd-mariadb", 35 * minute, once, "make systemd MACHINE=-engine=mariadb"},
	{"systemd-trixie", 35 * minute, once, "make systemd MACHINE=-suite=trixie"},
	{"systemd-trixie-mariadb", 35 * minute, once, "make systemd MACHINE='-suite=trixie -engine=mariadb'"},
	{"compose", 40 * minute, inTurn, "run platform/compose -engine $ENGINE -slack $SLACK"},
	{"sqlserver-systemd", 5 * minute, once, "deploy/ci/test-sqlserver-systemd"},
	{"reproducible", 20 * minute, once, `make release; cp bin/release/SHA256SUMS "$OUT.sums"
		make release; cmp bin/release/SHA256SUMS "$OUT.sums"`},
	{"wine", 10 * minute, once, "run platform/wine"},
}
