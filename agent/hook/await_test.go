package hook

import (
	"context"
	"testing"
	"time"
)

// Await returns when the hooks finish or its context ends; in the latter case they keep running. Only hooks that
// list the event run, because catch-all hooks predate it.
func TestAwait(t *testing.T) {
	script := "touch $0/asked; " + waitScript("go") + "touch $0/told"
	releasing := Hook{On: []Name{Releasing}, Command: []string{"/bin/sh", "-c", script, "DIR"}}
	b := newFixtureWithHooks(t, releasing, Hook{Command: []string{"/bin/sh", "-c", "touch $0/all", "DIR"}})
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.Await(t.Context(), newEvent("main", Releasing, 7))
	}()
	b.awaitFile("asked")
	select {
	case <-done:
		t.Fatal("the hook was not waited for")
	default:
	}
	b.createFile("go")
	<-done
	b.awaitFile("told")
	if got := b.awaitResults(1); len(got) != 1 || !got[0].OK || got[0].Event != Releasing {
		t.Errorf("results %+v", got)
	}
	short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	newFixtureWithHooks(t, Hook{On: []Name{Releasing}, Command: []string{"/bin/sleep", "60"}}).Await(short, newEvent("main", Releasing, 7))
	b.Await(t.Context(), newEvent("main", Primary, 8)) // an event that matches only the other hook
	b.awaitFile("all")
}
