//go:build linux

package upgrade

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/cmd/witness-agent/agentcmd"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// pairLab is a pair on PostgreSQL 15 whose hosts also have versions 17 and 18.
type pairLab struct {
	*lab.GuideLab
	a, b *lab.Host // the first primary and its mirror
	dir  string    // belongs to the server's user
}

func debianLayout() lab.Spec { return lab.Spec{Setup: lab.Setup{Version: "15", Outside: true}} }

func startPair(t *testing.T, spec lab.Spec, initdbArgs ...string) *pairLab {
	t.Helper()
	need.E2E(t)
	setup := &spec.Setup
	dir, err := os.MkdirTemp("", "upgrade") //nolint:usetesting // The server's user cannot enter t.TempDir.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	err = postgrestest.OwnDir(dir, postgrestest.OSUser())
	for _, version := range []string{"15", "17", "18"} {
		err = errors.Join(err, os.Symlink(postgrestest.RequireMajor(t, version), filepath.Join(dir, "bin-"+version)))
	}
	setup.BinDir, setup.SmallSegments = filepath.Join(dir, "bin-15"), true
	if err == nil && initdbArgs != nil {
		setup.Template = filepath.Join(dir, "template")
		err = postgrestest.InitPrimary(t.Context(),
			postgrestest.Options{BinDir: setup.BinDir, DataDir: setup.Template, InitArgs: initdbArgs})
	}
	if err != nil {
		t.Fatal(err)
	}
	l := lab.StartGuide(t, "postgres", spec)
	return &pairLab{GuideLab: l, a: l.Pair.Hosts[0], b: l.Pair.Hosts[1], dir: dir}
}

// readCommands returns the arguments of the commands in a section of the guide.
func (l *pairLab) readCommands(heading string) []string {
	block := lab.GuideBlock(l.T, "postgresql-upgrade.md", heading, "sh")
	return strings.Split(strings.ReplaceAll(block, "witnessctl ", ""), "\n")
}

// cleanUp runs the guide's command that deletes a host's old data.
func (l *pairLab) cleanUp(h *lab.Host) {
	l.Helper()
	args := append(strings.Fields(l.readCommands("Delete the old data")[0])[1:],
		"--config", filepath.Join(l.Fleet.Dir(), h.Name, "witness-agent.yaml"))
	l.Await("the old data is deleted", func() error { // The agent finishes the upgrade in the background.
		cmd := agentcmd.Command()
		cmd.SetArgs(args)
		cmd.SetOut(l.Output())
		return cmd.ExecuteContext(l.Context())
	})
}

// awaitVersion waits until the pair is armed on a version and accepts writes.
func (l *pairLab) awaitVersion(version string) {
	l.Helper()
	for _, h := range l.Pair.Hosts {
		l.AwaitValue(h, "select current_setting('server_version_num')::int / 10000", version)
	}
	l.AwaitArmed()
	l.AwaitWrites(l.a)
}

// awaitFiles waits until a pattern has that many matches.
func (l *pairLab) awaitFiles(pattern string, want int) {
	l.Helper()
	l.Await(fmt.Sprint(want, " of ", pattern), func() error {
		if found, _ := filepath.Glob(pattern); len(found) != want {
			return fmt.Errorf("found %q", found)
		}
		return nil
	})
}

func (l *pairLab) wantFailure(args string, texts ...string) {
	l.Helper()
	out, err := l.Fleet.Ctl(l.Context(), strings.Fields(args)...)
	l.Log(out)
	for _, text := range texts {
		if err == nil || !strings.Contains(strings.Join(strings.Fields(out+err.Error()), " "), text) {
			l.Fatalf("witnessctl %s: %v; want a failure with %q", args, err, text)
		}
	}
}

func (l *pairLab) restartAgent(h *lab.Host) {
	l.Helper()
	h.KillAgent()
	l.Check(h.Start())
}
