package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
)

// This file binds a [GuideLab] to a test that follows a guide of the manual. Every failure ends the test.

const awaitTimeout = 2 * time.Minute

// GuideLab is a witness node and a pair whose first host begins as the primary.
type GuideLab struct {
	*testing.T
	Fleet   *Fleet
	Pair    *Pair
	Writers *Clients
}

// GuideBlock returns a code block of a guide. The test's directory must be directly below test/nightly.
func GuideBlock(t *testing.T, guide, heading, language string) string {
	t.Helper()
	page, errRead := ReadManual("../../../docs/guides/" + guide)
	block, err := page.Block(heading, language)
	if err := errors.Join(errRead, err); err != nil {
		t.Fatal(err)
	}
	return block
}

// StartGuide returns an armed pair.
func StartGuide(t *testing.T, engine string, spec Spec) *GuideLab {
	t.Helper()
	spec.Engine, spec.Nodes = engine, 1
	l, err := StartLab(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			shown, _ := l.Ctl(context.WithoutCancel(t.Context()), "pair", "show", PairName)
			t.Log(shown, l.AllLogs(25))
		}
		if err := l.Finish(); err != nil {
			t.Error(err)
		}
	})
	return &GuideLab{T: t, Fleet: l.Fleet, Pair: l.Pair}
}

// StartWriters runs the workload on whichever of the hosts accepts it.
func (l *GuideLab) StartWriters() {
	l.Helper()
	var err error
	l.Writers, err = l.Pair.Run(l.Context(), l.Pair.Hosts[0], l.Pair.PerHostWriters())
	l.Check(err)
	l.Cleanup(l.Writers.Stop)
	l.Await("the writers commit", func() error { return testenv.Want(len(l.Writers.Answers()) >= 20, "too few commits") })
}

// Verify stops the writers, and has the checker judge their history and the copies on the hosts, by default on all.
func (l *GuideLab) Verify(hosts ...*Host) {
	l.Helper()
	l.Check(l.Writers.Check(l.Context(), hosts...).Err())
}

// Check ends the test on an error.
func (l *GuideLab) Check(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// Ctl runs witnessctl with arguments that are separated by spaces.
func (l *GuideLab) Ctl(args string) string {
	l.Helper()
	out, err := l.Fleet.Ctl(l.Context(), strings.Fields(args)...)
	if err != nil {
		l.Fatalf("witnessctl %s: %v\n%s", args, err, out)
	}
	return out
}

// Await polls until done returns nil.
func (l *GuideLab) Await(what string, done func() error) {
	l.Helper()
	if err := testenv.Poll(l.Context(), awaitTimeout, done); err != nil {
		l.Fatalf("%s: %v", what, err)
	}
}

// AwaitArmed waits until the pair is ready to fail over.
func (l *GuideLab) AwaitArmed() {
	l.Helper()
	_, err := l.Fleet.WaitArmed(l.Context(), awaitTimeout)
	l.Check(err)
}

// AwaitReport waits until the pair's state, with its hosts' reports, contains a text or no longer does.
func (l *GuideLab) AwaitReport(text string, wanted bool) {
	l.Helper()
	l.Await(fmt.Sprintf("%q reported: %v", text, wanted), func() error {
		p, err := l.Fleet.Get(l.Context(), PairName)
		return cmp.Or(err, testenv.Want(strings.Contains(p.String(), text) == wanted, "timed out"))
	})
}

// AwaitWrites waits until a host acknowledges a new commit of the writers.
func (l *GuideLab) AwaitWrites(h *Host) {
	l.Helper()
	_, err := l.Writers.WaitCommit(l.Context(), h, time.Now())
	l.Check(err)
}

// AwaitRows stops the writers, and waits until a host has every acknowledged commit. It is for a copy that Verify
// cannot judge, because it follows no primary.
func (l *GuideLab) AwaitRows(h *Host) {
	l.Helper()
	l.Writers.Stop()
	l.Await(h.Name+" has all commits", func() error {
		lost, err := l.Writers.Lost(l.Context(), h)
		return cmp.Or(err, testenv.Want(lost == 0, "%d are missing", lost))
	})
}

// RetryCtl repeats Ctl until it succeeds.
func (l *GuideLab) RetryCtl(args string) {
	l.Helper()
	l.Await(args, func() error { return l.Fleet.Command(l.Context(), strings.Fields(args)...) })
}

// Query returns the first field of a PostgreSQL server's last result.
func (l *GuideLab) Query(h *Host, sql string) string {
	l.Helper()
	value, err := h.SQL(l.Context(), sql)
	l.Check(err)
	return value
}

// AwaitValue waits until Query returns want.
func (l *GuideLab) AwaitValue(h *Host, sql, want string) {
	l.Helper()
	l.Await("query", func() error { return h.CheckSQL(l.Context(), sql, want) })
}

// FailOver kills the primary's host, and lets it rejoin.
func (l *GuideLab) FailOver(from, to *Host) {
	l.Helper()
	from.Kill()
	l.AwaitWrites(to)
	l.Check(from.Start())
	l.AwaitArmed()
}
