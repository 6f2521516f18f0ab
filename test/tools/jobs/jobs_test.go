package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestResume interrupts a run in its last job, resumes it, and starts the next one.
func TestResume(t *testing.T) {
	need.Time(t)
	t.Chdir(t.TempDir())
	jobs := []job{
		{"bad-and-slow", 2 * time.Second, once, `echo '{"findings":[{"class":"safety"}]}' >"$OUT.jsonl"; exec sleep 600`},
		{"bad", minute, once, "false; true"},
		{"slow", time.Second / 10, once, "exec sleep 600"},
		{"unsure", minute, once, "exit 3"},
		{"good", minute, postgres, "echo $SEED >>$ENGINE"},
		{"last", minute, once, "echo $SEED; [ -e started ] || exec sleep 600 >started"},
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	go func() {
		defer interrupt()
		_ = testenv.Poll(t.Context(), minute, func() error { _, err := os.Stat("started"); return err })
	}()
	run := func(ctx context.Context, last string, seeds int) {
		t.Helper()
		var out strings.Builder
		verdict, err := options{nightly: true, dir: "bin/night"}.runJobs(ctx, jobs, &out)
		want := "\nbad-and-slow +failed.*\nbad +failed.*" +
			"\nslow +inconclusive.*cut off.*\nunsure +inconclusive.*\ngood.postgres +passed.*\nlast +" + last
		if err != nil || verdict != report.Failed || !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("got %v, %v:\n%s", verdict, err, &out)
		}
		if got, _ := os.ReadFile("postgres"); len(slices.Compact(strings.Fields(string(got)))) != seeds {
			t.Errorf("got the seeds %q, want %d different ones", got, seeds)
		}
	}
	run(interrupted, "inconclusive", 1)
	run(t.Context(), "passed", 1)
	log, _ := os.ReadFile("bin/night/last.log")
	if seeds := strings.Fields(string(log)); len(seeds) != 2 || seeds[0] != seeds[1] {
		t.Errorf("the resumed job has logged the seeds %q, want the same one twice", seeds)
	}
	run(t.Context(), "passed", 2)
}

func TestPlainGoTestCannotSkip(t *testing.T) {
	const script = `go() { [ "$CI $WITNESSD_E2E" = "true 1" ]; }; gotest`
	if err := runScript(t.Context(), script, t.TempDir()+"/job", "CI=", "WITNESSD_E2E="); err != nil {
		t.Errorf("gotest lets package need skip: %v", err)
	}
}

func TestSelection(t *testing.T) {
	for o, want := range map[options]string{
		{engine: "mariadb", skip: "explore,sweep-sample"}: "faults[[mariadb]]layout[[mariadb]]engine[[mariadb]]",
		{run: "upgrades,wine", engine: "mariadb"}:         "upgrades[[mariadb]]wine[[]]",
		{run: "crash,TestA/b,faults,host"}:                "TestA-b[[]]faults[[postgres mariadb]]rows[[postgres]]",
		{run: "wine,misspelled", nightly: true}:           "",
		{engine: "oracle"}:                                "",
	} {
		jobs, err := o.selectJobs()
		var got strings.Builder
		for _, j := range jobs {
			fmt.Fprint(&got, j.name, j.engines)
		}
		if got.String() != want || (err != nil) != (want == "") {
			t.Errorf("%+v: got %q, %v; want %q", o, &got, err, want)
		}
	}
}

// TestPathsExist finds a suite that has moved, before the night does.
func TestPathsExist(t *testing.T) {
	for _, j := range slices.Concat(e2eJobs, nightlyJobs) {
		script := strings.NewReplacer("-run ", "", "run ", "./test/", "-C ", "./").Replace(j.script)
		for _, path := range regexp.MustCompile(`\./[\w/]+`).FindAllString(script, -1) {
			if _, err := os.Stat("../../../" + path); err != nil {
				t.Errorf("job %s: %v", j.name, err)
			}
		}
	}
}
