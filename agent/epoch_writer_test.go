package agent

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

func TestEpochWriterOnASlowDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var background sync.WaitGroup
		defer background.Wait()
		var disk []protocol.Revision
		var failure error
		changed := make(chan struct{}, 3)
		w := epochWriter{spawn: background.Go, changed: func() { changed <- struct{}{} }, write: func(f lease.File) error {
			time.Sleep(time.Minute / time.Duration(f.Revision)) // a later write would overtake an earlier one
			disk = append(disk, f.Revision)
			return failure
		}}
		file := func(r protocol.Revision) lease.File { return lease.File{Revision: r} }

		began := time.Now()
		first := w.saveAhead(file(1))
		if first || w.saveAhead(file(1)) || w.saveAhead(file(2)) || time.Since(began) != saveAheadTimeout {
			t.Fatalf("an unsaved file counted as saved, or the loop was blocked for %v", time.Since(began))
		}
		<-changed
		if !w.saveAhead(file(1)) || w.save(file(1)) != nil {
			t.Fatal("the saved file did not count")
		}
		w.saveAhead(file(2))
		if err := w.save(file(3)); err != nil || !slices.Equal(disk, []protocol.Revision{1, 2, 3}) {
			t.Fatalf("wrote %v: %v", disk, err)
		}
		failure = errors.New("I/O error")
		w.saveAhead(file(4))
		if err := w.save(file(4)); !errors.Is(err, failure) {
			t.Errorf("a write that failed in the background returned %v", err)
		}
	})
}
