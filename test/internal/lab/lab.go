//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/manual"
)

// Name is the pair's name, as in the manual.
const Name = "sales"

const (
	awaitTimeout  = 2 * time.Minute
	awaitInterval = 250 * time.Millisecond
)

// Lab is a witness node and a pair whose first host begins as the primary.
type Lab struct {
	*testing.T
	Fleet   *fleet.Fleet
	Pair    *fleet.Pair
	writers *fleet.Clients
}

// Block returns a code block of a guide. The test's directory must be directly below test.
func Block(t *testing.T, guide, heading, language string) string {
	t.Helper()
	page, errRead := manual.Read("../../docs/guides/" + guide)
	block, err := page.Block(heading, language)
	if err := errors.Join(errRead, err); err != nil {
		t.Fatal(err)
	}
	return block
}

// Start returns an armed pair.
func Start(t *testing.T, engine string, setup fleet.Setup) *Lab {
	t.Helper()
	f, err := fleet.Start(t.Context(), fleet.Options{
		Engine: engine, Nodes: 1, Pairs: []string{Name}, Made: map[string]fleet.Setup{Name: setup},
	})
	l := &Lab{T: t, Fleet: f}
	l.Check(err)
	t.Cleanup(func() {
		if t.Failed() {
			shown, _ := f.Ctl(context.WithoutCancel(t.Context()), "pair", "show", Name)
			t.Log(shown, f.AllLogs(25))
		}
		f.Close()
	})
	l.Pair = f.Pairs[0]
	l.AwaitArmed()
	return l
}

// StartWriters inserts rows into the table "acknowledged", on whichever of the hosts accepts them.
func (l *Lab) StartWriters() {
	l.Helper()
	var err error
	l.writers, err = l.Pair.Run(l.Context(), l.Pair.Hosts[0], l.Pair.PerHostWriters())
	l.Check(err)
	l.Cleanup(l.writers.Stop)
}

// Check ends the test on an error.
func (l *Lab) Check(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// Ctl runs witnessctl with arguments that are separated by spaces.
func (l *Lab) Ctl(args string) string {
	l.Helper()
	out, err := l.Fleet.Ctl(l.Context(), strings.Fields(args)...)
	if err != nil {
		l.Fatalf("witnessctl %s: %v\n%s", args, err, out)
	}
	return out
}

// Await polls until done returns nil.
func (l *Lab) Await(what string, done func() error) {
	l.Helper()
	began := time.Now()
	for err := done(); err != nil; err = done() {
		if time.Since(began) > awaitTimeout {
			l.Fatalf("%s: %v", what, err)
		}
		time.Sleep(awaitInterval)
	}
	l.Logf("%s after %v", what, time.Since(began).Round(awaitInterval))
}

// AwaitArmed waits until the pair is ready to fail over.
func (l *Lab) AwaitArmed() {
	l.Helper()
	_, err := l.Fleet.WaitArmed(l.Context(), awaitTimeout)
	l.Check(err)
}

// AwaitReport waits until the pair's state, with its hosts' reports, contains a text or no longer does.
func (l *Lab) AwaitReport(text string, wanted bool) {
	l.Helper()
	l.Await(fmt.Sprintf("%q reported: %v", text, wanted), func() error {
		p, err := l.Fleet.Get(l.Context(), Name)
		if err == nil && strings.Contains(p.String(), text) != wanted {
			return errors.New("timed out")
		}
		return err
	})
}

// AwaitWrites waits until a host acknowledges a new commit of the writers.
func (l *Lab) AwaitWrites(h *fleet.Host) {
	l.Helper()
	began := time.Now()
	l.Await(h.Name+" accepts writes", func() error {
		if _, ok := l.writers.FirstOn(h.Name, began); !ok {
			return errors.New("timed out")
		}
		return nil
	})
}

// StopWriters stops the writers, and waits until the hosts have every acknowledged commit.
func (l *Lab) StopWriters(hosts ...*fleet.Host) {
	l.Helper()
	l.writers.Stop()
	for _, h := range hosts {
		l.Await(fmt.Sprintf("%s has all %d commits", h.Name, len(l.writers.Answers())), func() error {
			lost, err := l.writers.Lost(l.Context(), h)
			if lost > 0 {
				return fmt.Errorf("%d are missing", lost)
			}
			return err
		})
	}
}
