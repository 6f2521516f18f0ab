package view_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// lyncPool returns a pair with the databases of a Lync pool, one of which is out of step with the others.
func lyncPool(changes ...func(*witnessv1.Pair)) *witnessv1.Pair {
	databases := func(role, status string) []*witnessv1.DatabaseState {
		var list []*witnessv1.DatabaseState
		for _, d := range []struct{ name, set string }{{"rtcab", "User"}, {"rtcxds", "User"}, {"xds", "CMS"}} {
			list = append(list, &witnessv1.DatabaseState{
				Name: d.name, Sets: []string{d.set}, Role: role, Status: status,
			})
		}
		return list
	}
	return nodetest.ServedPair("pool1", append([]func(*witnessv1.Pair){func(p *witnessv1.Pair) {
		for _, m := range p.GetMembers() {
			m.Engine = "sqlserver-mirroring"
		}
		a, b := p.GetHosts()[0].GetReport().GetEngine(), p.GetHosts()[1].GetReport().GetEngine()
		a.Databases, b.Databases = databases("Principal", "Synchronized"), databases("Mirror", "Synchronized")
		a.GetDatabases()[2].Role, b.GetDatabases()[2].Role = "Mirror", "Principal"
		b.GetDatabases()[2].Detail = "redo queue 12 MB"
		b.LossBound, b.ServeIn = durationpb.New(3500*time.Millisecond), durationpb.New(42*time.Second)
	}}, changes...)...)
}

func TestDatabases(t *testing.T) {
	nodetest.Golden(t, "databases", plain(140).Show(lyncPool()))
	nodetest.Golden(t, "databases-silent", plain(140).Databases(lyncPool(nodetest.Silent("db2", time.Minute)), view.Choice{}))
	nodetest.Golden(t, "databases-only", plain(140).DatabasesOnly(lyncPool()))
}

func TestChoiceOfDatabases(t *testing.T) {
	for _, test := range []struct {
		choice view.Choice
		want   string
	}{
		{view.Choice{}, "rtcab rtcxds xds"},
		{view.Choice{Sets: []string{"User"}}, "rtcab rtcxds"},
		{view.Choice{Sets: []string{"User", "CMS"}, Exclude: []string{"rtcab"}}, "rtcxds xds"},
		{view.Choice{Sets: []string{"Archiving"}}, ""},
	} {
		var names []string
		for _, d := range view.DatabasesOf(lyncPool(), test.choice) {
			names = append(names, d.Name)
		}
		if got := strings.Join(names, " "); got != test.want {
			t.Errorf("%+v: got %q, want %q", test.choice, got, test.want)
		}
	}
}

// TestDatabasesFit: both hosts' columns and the detail fit a page.
func TestDatabasesFit(t *testing.T) {
	for line := range strings.Lines(plain(100).Databases(lyncPool(), view.Choice{})) {
		if len(line) > 101 {
			t.Errorf("%d characters: %s", len(line)-1, line)
		}
	}
}

// TestDatabaseOnOneHost checks that an inaccessible database is shown as by Get-CsDatabaseMirrorState.
func TestDatabaseOnOneHost(t *testing.T) {
	p := lyncPool(func(p *witnessv1.Pair) { p.GetHosts()[1].GetReport().GetEngine().Databases = nil })
	d := view.DatabasesOf(p, view.Choice{})[0]
	if d.StateOnPrimary != "Principal" || d.StateOnMirror != "DatabaseInaccessibleOrMirroringNotEnabled" {
		t.Errorf("got %+v", d)
	}
}

func TestWatched(t *testing.T) {
	watched := func(p *witnessv1.Pair) {
		p.Stage = witnessv1.Stage_STAGE_FORMING
		for _, h := range p.GetHosts() {
			h.GetReport().GetEngine().Watched = true
		}
	}
	if s := view.StateOf(nodetest.ServedPair("pool1", watched)); s.Word != "watched" || s.Level != view.Fine {
		t.Errorf("got %+v", s)
	}
	s := view.StateOf(nodetest.ServedPair("pool1", watched, func(p *witnessv1.Pair) {
		p.GetHosts()[0].GetReport().GetEngine().Warnings = []*witnessv1.Warning{{
			Host: "db1", Code: "other", Severity: witnessv1.Severity_SEVERITY_WARNING,
			Text: "SQL Server's witness is disconnected",
		}}
	}))
	if s.Word != "watched" || s.Level != view.Attention || !strings.Contains(s.Note, "disconnected") {
		t.Errorf("got %+v", s)
	}
	one := func(p *witnessv1.Pair) { watched(p); p.GetHosts()[1].GetReport().GetEngine().Watched = false }
	if s := view.StateOf(nodetest.ServedPair("pool1", one)); s.Word != "forming" {
		t.Errorf("one host only: %+v", s)
	}
}

func TestMoves(t *testing.T) {
	want := "would make db2 primary instead of db1, with all databases, in this order: rtcab, rtcxds, xds; nothing was changed"
	if got := strings.TrimSpace(plain(200).Moves(lyncPool())); got != want {
		t.Errorf("got %q", got)
	}
}
