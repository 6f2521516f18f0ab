//go:build long

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
)

// edit replaces the only occurrence of a text in a file of the product.
type edit struct{ file, old, replacement string }

// TestPlantedBugs proves the checker on real servers. Each plan must pass as it is, and fail with a bug in the agent.
func TestPlantedBugs(t *testing.T) {
	need.Root(t, "network namespaces")
	defer lab.EnableCache()()
	for _, bug := range []struct {
		name, engine, plan, finding string
		edits                       []edit
	}{
		{
			// The file is then empty, and a host without one does not open by itself, which breaks G4.
			"epoch-file-not-synced", postgres, "+power switchover settle/2s power-cut@nodes power-cut@both/1s commits",
			"progress: .* acknowledges a commit",
			[]edit{{"agent/state/epoch.go", `append(raw, '\n'), true)`, `append(raw, '\n'), false)`}},
		},
		{
			"converted-cluster-not-synced", postgres, "+power +next-major upgrade=continue at=open/30s power-cut@primary/1s",
			"progress: .* until the pair is healthy",
			[]edit{{"agent/engine/postgres/upgrade/convert.go", `"--sync-only"`, `"--version"`}},
		},
		{
			"open-fence", postgres, "agent-down@primary 8s", "safety: split brain",
			[]edit{{"agent/lease.go", "if err := i.writeMark(ctx, r);", "r.Until += 60e9; if err := i.writeMark(ctx, r);"}},
		},
		{
			"promotion-before-replay", mariadb, "hold-replay@mirror 2s power-cut@primary crash@mirror 8s commits",
			"safety: lost acknowledged commits",
			[]edit{
				{"agent/engine/mariadb/relay.go", "err != nil || len(l.Pending) == 0", "true"},
				{"agent/lease/data.go", "sender > s.File.Epoch", "true"}, // otherwise the marks prevent the loss
			},
		},
		{
			"skipped-rewind", postgres, "cut=all@primary 6s", "safety: commits on db1 that the primary lacks",
			[]edit{{"agent/engine/postgres/follow.go", "err = f.rewind(ctx, r, up.History);", "err = f.attach(ctx, r);"}},
		},
		{
			// As in 99bc989, a transaction that spans two files gets its GTID recorded, but not its rows.
			"relay-log-loss", mariadb, "hold-replay@mirror 2s power-cut@primary crash@mirror 8s commits",
			"safety: lost acknowledged commits",
			[]edit{{"agent/engine/mariadb/relay.go", "	start := run[0].Start", `
				for i, t := range run[:len(run)-1] {
					if i > 0 && t.Start.File != t.End.File {
						return errors.Join(e.applyRun(ctx, files, run[:i]), e.applyRun(ctx, files, run[i+1:]))
					}
				}
				start := run[0].Start`}},
		},
	} {
		t.Run(bug.name+"/without", func(t *testing.T) {
			if err := playPlan(t, bug.engine, bug.plan, ""); err != nil {
				t.Error(err)
			}
		})
		t.Run(bug.name+"/planted", func(t *testing.T) {
			got := fmt.Sprint(playPlan(t, bug.engine, bug.plan, buildAgent(t, bug.edits)))
			if t.Log(got); !regexp.MustCompile(bug.finding).MatchString(got) {
				t.Errorf("the checker did not find %q", bug.finding)
			}
		})
	}
}

// buildAgent returns a directory with an edited agent. The source stays as it is.
func buildAgent(t *testing.T, edits []edit) string {
	t.Helper()
	dir, replaced := t.TempDir(), map[string]string{}
	for _, e := range edits {
		source, err := os.ReadFile("../../../" + e.file)
		if n := strings.Count(string(source), e.old); n != 1 {
			t.Fatalf("%s has %q %d times, want once (%v)", e.file, e.old, n, err)
		}
		replaced[e.file] = filepath.Join(dir, filepath.Base(e.file))
		if err := os.WriteFile(replaced[e.file], []byte(strings.Replace(string(source), e.old, e.replacement, 1)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	if err := errors.Join(err, os.WriteFile(dir+"/overlay", overlay, 0o600),
		lab.Build(t.Context(), dir, "-overlay", dir+"/overlay", "./cmd/witness-agent")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// playPlan returns the checker's findings. agent is a directory with another agent, or empty.
func playPlan(t *testing.T, engine, plan, agent string) error {
	t.Helper()
	config := action.Config{Slack: 1}
	if config.Engine = engine; engine == mariadb {
		config.Setup.Lines[1] = []string{"max_relay_log_size=4096"}
	}
	if agent != "" {
		config.Releases = map[string]string{"db1": agent, "db2": agent}
	}
	commits := action.Action{
		Name: "commits", Kind: action.Control, Start: func(c *action.Call) { c.AwaitCommit(nil, time.Now()) },
	}
	steps, errParse := action.Parse(plan, commits)
	config, err := config.Configure(steps)
	if err := errors.Join(errParse, err); err != nil {
		t.Fatal(err)
	}
	r, err := action.Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	r.Play(plan+" settle", commits)
	return errors.Join(r.Check(t.Context()).Err(), r.Close())
}
