package health

import (
	"context"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

const (
	// An idle disk is probed after idleProbeInterval. Without counters probes are all the evidence, and are more frequent.
	idleProbeInterval      = 12 * time.Second
	uncountedProbeInterval = 3 * time.Second
	// The database's disks are searched for again after minSearchInterval. A search that reads many directories is
	// repeated less often, so that it takes one part in searchCostRatio of the time.
	minSearchInterval, maxSearchInterval = 15 * time.Second, 10 * time.Minute
	searchCostRatio                      = 10_000
)

// watchedDisk is a disk under the database.
type watchedDisk struct {
	meter       *Meter
	tracker     hosthealth.DiskTracker
	isEssential bool
}

// searchResult is where the database was found.
type searchResult struct {
	disks     []DiskCounters
	essential int // how many of them, from the first, are essential
	pid       int
	isPartial bool
	took      time.Duration
}

// diskWatcher samples the disks under a database without ever waiting for one.
type diskWatcher struct {
	host   HostCounters
	limits hosthealth.Limits
	search func(context.Context) searchResult // blocks if a disk hangs

	disks      []*watchedDisk
	pid        int               // of the database at the last search; 0: not running
	searching  chan searchResult // nil unless a search is running
	searchedAt lease.Instant
	nextSearch lease.Instant
	// firstSearch judges the search until one has succeeded. If the agent starts on a hung disk, there is nothing else.
	firstSearch hosthealth.DiskTracker
}

// searchDisks finds the disks under an engine's directories.
func searchDisks(
	ctx context.Context, host HostCounters, lister engine.DirLister, clock func() lease.Instant,
) searchResult {
	var found searchResult
	began := clock()
	dirs := lister.ListDirs(ctx)
	for i, dir := range slices.Concat(dirs.Essential, dirs.Tablespaces) {
		disk, err := host.FindDisk(dir)
		switch {
		case err != nil:
			found.isPartial = true
		case !slices.ContainsFunc(found.disks, func(d DiskCounters) bool { return d.Number == disk.Number }):
			found.disks = append(found.disks, disk)
		}
		if i < len(dirs.Essential) {
			found.essential = len(found.disks)
		}
	}
	if placer, ok := lister.(engine.Placer); ok {
		placement, _ := placer.Placement()
		found.pid = placement.PID
	}
	found.took = clock().Sub(began)
	return found
}

// sample reads each disk's counters, and starts the probes and the search that are due.
func (w *diskWatcher) sample(ctx context.Context, now lease.Instant, limits map[string]IOLimit) {
	w.advanceSearch(ctx, now)
	for _, d := range w.disks {
		r := d.meter.Read()
		limit := d.meter.SelectLimit(limits)
		r.At = now.Sub(0)
		r.MaxIOPS = limit.IOPS
		r.MaxBytesPerSecond = limit.BytesPerSecond
		if d.tracker.IsInDoubt() {
			r.Shared = d.meter.ReadShared()
		}
		d.tracker.Add(r)
		interval := idleProbeInterval
		if !d.meter.HasCounters() {
			interval = uncountedProbeInterval
		}
		d.meter.StartProbe(d.tracker.ChooseProbe(interval))
	}
}

func (w *diskWatcher) advanceSearch(ctx context.Context, now lease.Instant) {
	select {
	case found := <-w.searching:
		w.searching = nil
		w.searchedAt = now
		w.firstSearch = hosthealth.DiskTracker{}
		w.nextSearch = now.Add(min(max(searchCostRatio*found.took, minSearchInterval), maxSearchInterval))
		w.adopt(found)
	default:
	}
	switch {
	case w.searching == nil && now >= w.nextSearch:
		result := make(chan searchResult, 1)
		w.searching = result
		go func() { result <- w.search(ctx) }() // Nothing may wait for it when the agent stops.
	case w.searching != nil && len(w.disks) == 0:
		w.firstSearch.Limits = w.limits
		w.firstSearch.Add(hosthealth.DiskReading{At: now.Sub(0), PendingProbe: 1})
	}
}

// hastenSearch makes the next search due after the shortest interval.
func (w *diskWatcher) hastenSearch() {
	w.nextSearch = min(w.nextSearch, w.searchedAt.Add(minSearchInterval))
}

// adopt keeps what is known of the disks that are still in use, or may be.
func (w *diskWatcher) adopt(found searchResult) {
	old := w.disks
	w.disks = nil
	w.pid = found.pid
	for n, disk := range found.disks {
		var d *watchedDisk
		if i := slices.IndexFunc(old, func(d *watchedDisk) bool { return d.meter.Number == disk.Number }); i >= 0 {
			d = old[i]
			old = slices.Delete(old, i, i+1)
		} else {
			d = &watchedDisk{meter: w.host.OpenMeter(disk), tracker: hosthealth.DiskTracker{Limits: w.limits}}
		}
		d.meter.DiskCounters = disk
		d.isEssential = n < found.essential
		w.disks = append(w.disks, d)
	}
	for _, d := range old {
		if found.isPartial {
			w.disks = append(w.disks, d)
		} else {
			d.meter.Close()
		}
	}
}

func (w *diskWatcher) close() {
	for _, d := range w.disks {
		d.meter.Close()
	}
}

// diskFinding is the condition of the worst disk.
type diskFinding struct {
	state       hosthealth.Disk
	dir, device string // of a sick disk, if known
	isEssential bool
	isCapped    bool
}

// findWorst returns DiskWell only if every disk was seen to be well. Of equally sick disks it returns the first, so an
// essential one if there is any.
func (w *diskWatcher) findWorst() diskFinding {
	if len(w.disks) == 0 {
		return diskFinding{state: w.firstSearch.State()}
	}
	worst := diskFinding{state: hosthealth.DiskWell}
	for _, d := range w.disks {
		switch state := d.tracker.State(); {
		case state.IsSick() && state > worst.state:
			worst = diskFinding{state, d.meter.Dir, d.meter.Name, d.isEssential, d.tracker.IsCapped()}
		case state > worst.state && state != hosthealth.DiskWell,
			state == hosthealth.DiskUnknown && worst.state == hosthealth.DiskWell:
			worst.state = state
		}
	}
	return worst
}

// isSaturated reports whether a disk under the data or the WAL is saturated.
func (w *diskWatcher) isSaturated() bool {
	for _, d := range w.disks {
		if d.isEssential && d.tracker.IsSaturated() {
			return true
		}
	}
	return false
}
