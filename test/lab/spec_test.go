package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

func TestHealthWithoutSiteFailover(t *testing.T) {
	p := &witnessv1.Pair{
		Right: witnessv1.Right_RIGHT_LEASED, FailoverReady: true, Policy: &witnessv1.Policy{SiteFailover: durationpb.New(time.Minute)},
	}
	if CheckHealth(p) == nil {
		t.Error("a pair is healthy without the site failover that its policy asks for")
	}
}

// TestLabFollowsSpec starts a lab with sites, replicas and a policy, replaces a node and shuts the primary down.
func TestLabFollowsSpec(t *testing.T) {
	need.Time(t)
	t.Parallel()
	spec, ctx := Layout{}.Spec(Options{Engine: "demo"}), t.Context()
	spec.Hosts[3].Spare, spec.Policy = false, []string{"--spare-after", "47s"}
	l := startLab(t, spec)
	p, err := l.Get(ctx, PairName)
	must(t, err)
	if r := p.GetReplicas(); len(r) != 2 || r[0].GetReplica().GetSpare() == r[1].GetReplica().GetSpare() ||
		p.GetPolicy().GetSpareAfter().AsDuration() != 47*time.Second || l.Sites["south"].Hosts[1] != l.Host("south2") {
		t.Fatalf("%+v gave the sites %v and the pair %v", spec, l.Sites, p)
	}
	clients := startWriters(t, l)
	n := l.Nodes[1]
	must(t, l.Command(ctx, "node", "remove", n.ID))
	n.Kill()
	must(t, n.Empty())
	must(t, n.Start())
	await(t, "the new node", func() bool {
		return l.Command(ctx, "node", "add", n.ID, "--raft", n.Raft, "--api", n.API) == nil
	})
	must(t, n.Lead(ctx))
	awaitHealthy(t, l)
	must(t, l.Host("north1").ShutDown(ctx))
	if _, ok := l.Host("north1").LogTime(time.Time{}, "the host can shut down"); !ok {
		t.Error("the shutdown was not orderly")
	}
	awaitCommit(t, clients, l.Host("north2"))
	must(t, l.Host("north1").Start())
	must(t, clients.Check(ctx).Err())
}

// TestCrashesFailTheRun installs releases that exit, panic and race.
func TestCrashesFailTheRun(t *testing.T) {
	need.Time(t)
	t.Parallel()
	l, ctx := startLab(t, Spec{Options: Options{Engine: "demo"}}), t.Context()
	clients, node, mirror := startWriters(t, l), l.Nodes[2], l.Pair.Hosts[1]
	install := func(name, program, script string) {
		dir := t.TempDir()
		syscall.ForkLock.RLock() // A child of another test would keep the file open for writing.
		defer syscall.ForkLock.RUnlock()
		must(t, os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/sh\n"+script), 0o755))
		l.SetPrograms(name, dir)
	}
	want := func(err error, text string) {
		t.Helper()
		if (err == nil) != (text == "") || !strings.Contains(fmt.Sprint(err), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	must(t, syscall.Kill(node.Pid(), syscall.SIGKILL))
	node.process.wait()
	want(clients.Check(ctx).Err(), "safety: w3: witnessd exited unexpectedly (signal: killed)")

	l.Nodes[1].Stop()
	mirror.KillAgent()
	want(l.TakeCrashes(nil), "")
	l.ExpectExit(mirror.Name, "declared")
	l.ExpectExit(mirror.Name, "withdrawn")()
	for script, text := range map[string]string{
		"exit 0": "db2: witness-agent exited unexpectedly", "echo declared; exit 1": "", "echo withdrawn; exit 1": "status 1",
		"echo panic: declared; exit 2": "db2: panic: declared", "echo WARNING: DATA RACE declared": "DATA RACE",
	} {
		install(mirror.Name, "witness-agent", script)
		must(t, mirror.Start())
		mirror.process.wait()
		want(l.TakeCrashes(l.Pair), text)
	}

	install("witnessctl", "witnessctl", "echo panic: ignored; exit 2")
	_, _ = l.Ctl(ctx, "status")
	defer func() { want(fmt.Errorf("%v", recover()), "witnessctl: panic: ignored") }()
	l.Close()
}
