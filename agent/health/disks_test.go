package health

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

func TestStartOnHungDisk(t *testing.T) {
	w := diskWatcher{search: func(ctx context.Context) searchResult {
		<-ctx.Done()
		return searchResult{}
	}}
	for i := range 12 {
		w.sample(t.Context(), lease.Instant(0).Add(time.Duration(i)*time.Second), nil)
	}
	if got := w.findWorst(); got.state != hosthealth.DiskHung || got.isEssential {
		t.Errorf("got %+v, want a hung disk that may be only a tablespace's", got)
	}
}

func TestWorstDisk(t *testing.T) {
	found := searchResult{disks: []DiskCounters{{Number: "0:1", Dir: "/data"}, {Number: "0:2", Dir: "/space"}}, essential: 1}
	w := diskWatcher{host: HostCounters{Root: t.TempDir()}}
	w.adopt(found)
	check := func(when string, want diskFinding) {
		t.Helper()
		if got := w.findWorst(); got != want {
			t.Errorf("%s: got %+v, want %+v", when, got, want)
		}
	}
	w.disks[0].tracker.Add(hosthealth.DiskReading{})
	w.disks[0].tracker.Add(hosthealth.DiskReading{At: time.Second, Work: hosthealth.Work{Requests: 1}})
	check("one disk was not observed", diskFinding{})
	for i := range 11 {
		w.disks[1].tracker.Add(hosthealth.DiskReading{At: time.Duration(i) * time.Second, PendingProbe: 1})
	}
	hung := diskFinding{state: hosthealth.DiskHung, dir: "/space"}
	check("it hangs", hung)
	w.adopt(found)
	check("it is found again", hung)
	w.adopt(searchResult{disks: found.disks[:1], essential: 1, isPartial: true})
	check("it fails the search", hung)
	w.adopt(searchResult{disks: found.disks[:1], essential: 1})
	check("its tablespace is dropped", diskFinding{state: hosthealth.DiskWell})
}

func TestSickDiskBlocksOnlyTheWayToIt(t *testing.T) {
	for _, state := range []hosthealth.Disk{hosthealth.DiskSlow, hosthealth.DiskHung} {
		st := lease.State{Self: "a", File: lease.File{Name: "sales", Epoch: 1, Primary: "a", Mirror: "b"}}
		w := describeDisk(diskFinding{state: state}, &st)
		if w.NotReady || w.BlocksSwitchover || !strings.Contains(w.Remedy, "pair set sales --leave-sick") {
			t.Errorf("on the primary: %+v", w)
		}
		st.Self = "b"
		if w := describeDisk(diskFinding{state: state}, &st); !w.BlocksSwitchover {
			t.Errorf("on the mirror: %+v", w)
		}
	}
}
