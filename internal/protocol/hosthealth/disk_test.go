package hosthealth

import (
	"testing"
	"time"
)

const ms = time.Millisecond

// second is what a disk does in one second.
type second struct {
	requests, kB  uint64
	busy, latency time.Duration
	probeIsStuck  bool
	sharedKB      uint64
	maxIOPS       uint64
}

type simulatedDisk struct {
	DiskTracker
	r      DiskReading
	shared Work
}

func (d *simulatedDisk) run(seconds int, s second) Disk {
	for range seconds {
		d.shared = Work{d.shared.Requests + s.sharedKB/100, d.shared.Bytes + s.sharedKB*1000}
		d.r = DiskReading{
			At: d.r.At + time.Second, Work: Work{d.r.Requests + s.requests, d.r.Bytes + s.kB*1000},
			Busy: d.r.Busy + s.busy, Waited: d.r.Waited + time.Duration(int64(s.requests)*s.latency.Nanoseconds()),
			InFlight: s.busy == time.Second, Shared: []Work{d.shared}, MaxIOPS: s.maxIOPS,
		}
		if s.probeIsStuck {
			d.r.PendingProbe = 1
		}
		d.Add(d.r)
	}
	return d.State()
}

func healthy() second { return second{requests: 145, kB: 2400, busy: 190 * ms, latency: 2 * ms} }

func tenIOPS() second { return second{requests: 10, kB: 200, busy: time.Second, latency: 300 * ms} }

func wellDisk(t *testing.T) *simulatedDisk {
	t.Helper()
	d := &simulatedDisk{}
	if got := d.run(2, healthy()); got != DiskWell {
		t.Fatalf("a healthy disk is %v", got)
	}
	return d
}

func TestSickDiskDiffersFromBusyOne(t *testing.T) {
	for name, tt := range map[string]struct {
		second
		want Disk
	}{
		"idle":                   {second{}, DiskWell},
		"checkpoint":             {second{requests: 2493, kB: 21000, busy: time.Second, latency: 25 * ms}, DiskWell},
		"bulk load":              {second{requests: 40, kB: 36000, busy: time.Second, latency: 900 * ms}, DiskWell},
		"saturated hard disk":    {second{requests: 120, kB: 1000, busy: time.Second, latency: time.Second}, DiskWell},
		"lightly used hard disk": {second{requests: 4, kB: 30, busy: 120 * ms, latency: 30 * ms}, DiskWell},
		"busy neighbor":          {second{requests: 5, kB: 40, busy: time.Second, latency: 400 * ms, sharedKB: 40000}, DiskWell},
		"miscounting driver":     {second{requests: 5, kB: 40, busy: time.Second, latency: ms}, DiskWell},
		"idle miscounting one":   {second{busy: time.Second}, DiskWell},
		"ordinary cgroup limit":  {second{requests: 200, kB: 1600, busy: 100 * ms, latency: ms, maxIOPS: 200}, DiskWell},
		"10 IOPS":                {tenIOPS(), DiskSlow},
		"20 IOPS and flushes":    {second{requests: 36, kB: 200, busy: 850 * ms, latency: 30 * ms}, DiskSlow},
		"10 IOPS, deep queue":    {second{requests: 10, kB: 900, busy: time.Second, latency: 6 * time.Second}, DiskSlow},
		"100 ms, one client":     {second{requests: 3, kB: 24, busy: 300 * ms, latency: 100 * ms}, DiskSlow},
		"cgroup limit":           {second{requests: 10, kB: 80, busy: 10 * ms, latency: ms, maxIOPS: 10}, DiskSlow},
		"only writes hang":       {second{requests: 3, kB: 24, busy: time.Second, latency: ms, probeIsStuck: true}, DiskSlow},
		"hung":                   {second{busy: time.Second, probeIsStuck: true}, DiskHung},
		"suspended volume":       {second{probeIsStuck: true}, DiskHung},
	} {
		d := wellDisk(t)
		if got := d.run(9, tt.second); got.IsSick() {
			t.Errorf("%s: %v after only 9 s", name, got)
		}
		for _, seconds := range []int{2, 600} {
			if got := d.run(seconds, tt.second); got != tt.want {
				t.Errorf("%s: %v after %d more seconds, want %v", name, got, seconds, tt.want)
			}
		}
	}
}

func TestShortPausesDoNotAddUp(t *testing.T) {
	d := wellDisk(t)
	for range 20 {
		if got := d.run(6, tenIOPS()); got != DiskSuspect {
			t.Fatalf("%v in a pause, want DiskSuspect", got)
		}
		if got := d.run(4, healthy()); got != DiskWell {
			t.Fatalf("%v after it, want DiskWell", got)
		}
	}
}

func TestRecoveryNeedsAnObservation(t *testing.T) {
	d := wellDisk(t)
	d.run(10, tenIOPS())
	if probe := d.ChooseProbe(time.Minute); probe != NoProbe {
		t.Errorf("probe %v takes from a saturated disk", probe)
	}
	if got, probe := d.run(600, second{}), d.ChooseProbe(time.Hour); got != DiskSlow || probe != BurstProbe {
		t.Errorf("idle: %v with probe %v, want a slow disk and a burst", got, probe)
	}
	d.run(14, healthy())
	d.run(1, tenIOPS())
	if got := d.run(14, healthy()); got != DiskSlow {
		t.Errorf("%v soon after a relapse", got)
	}
	if got := d.run(1, healthy()); got != DiskWell {
		t.Errorf("%v after a recovery", got)
	}
}

func TestUnconfirmedSuspicionEnds(t *testing.T) {
	d := wellDisk(t)
	d.run(5, tenIOPS())
	if got := d.run(14, second{}); got != DiskSuspect {
		t.Errorf("%v after a short silence, want DiskSuspect", got)
	}
	if got := d.run(1, second{}); got != DiskUnknown {
		t.Errorf("%v after a long one, want DiskUnknown", got)
	}
}

func TestNewTrackerClaimsNothing(t *testing.T) {
	var d simulatedDisk
	if got, probe := d.run(60, second{}), d.ChooseProbe(time.Hour); got != DiskUnknown || probe != BurstProbe {
		t.Errorf("%v with probe %v, want an unknown disk and a burst", got, probe)
	}
	if got := d.run(2, tenIOPS()); got != DiskUnknown {
		t.Errorf("%v on a disk that was never seen to be well", got)
	}
}

func TestPauseAndResetProveNothing(t *testing.T) {
	d := wellDisk(t)
	d.run(1, second{probeIsStuck: true})
	d.r.At += time.Hour
	if got := d.run(2, second{busy: time.Second, probeIsStuck: true}); got != DiskWell {
		t.Errorf("%v after a pause of the agent", got)
	}
	d.run(10, tenIOPS())
	for range 30 {
		d.r.Requests, d.r.Bytes = d.r.Requests-1, 0
		if got := d.run(1, second{}); got != DiskSlow {
			t.Fatalf("%v after counters went back", got)
		}
	}
}

func TestLimitsApply(t *testing.T) {
	d := simulatedDisk{DiskTracker: DiskTracker{Limits: Limits{DiskMinIOPS: 500, DiskTimeout: 5 * time.Second}}}
	if got := d.run(6, second{requests: 120, kB: 1000, busy: time.Second, latency: time.Second}); got != DiskSlow {
		t.Errorf("got %v, want DiskSlow", got)
	}
}
