package health

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// The least times between two samples. They are taken when a health check has woken the agent anyway.
const (
	diskSampleInterval = 900 * time.Millisecond
	hostSampleInterval = 4 * time.Second // of the link, the CPUs and the cgroups
)

// hostFindings are the faults of a host that have lasted.
type hostFindings struct {
	disk        diskFinding
	isLinkLossy bool
	isStolen    bool
	isThrottled bool
}

// hostSampler collects the evidence about the machine under a database: its disks, its replication link and its CPUs.
// It does nothing for an engine that is no [engine.DirLister].
type hostSampler struct {
	isSaturated atomic.Bool // health checks read it

	host     HostCounters
	address  string // of the database
	onChange func()

	// These are shared with the loop.
	partner  atomic.Pointer[string] // the address of the partner's database
	findings atomic.Pointer[hostFindings]

	disks         *diskWatcher // nil: nothing is sampled
	diskSampledAt lease.Instant
	hostSampledAt lease.Instant

	cgroups   Cgroups
	ioLimits  map[string]IOLimit
	linkMeter LinkMeter
	cpuTime   hosthealth.CPUTime
	taskMeter TaskMeter
	link      hosthealth.LinkTracker
	steal     hosthealth.StealTracker
	throttle  hosthealth.ThrottleTracker
}

func newHostSampler(o Options, limits hosthealth.Limits) *hostSampler {
	s := &hostSampler{onChange: o.OnChange, throttle: hosthealth.ThrottleTracker{Limits: limits}}
	s.partner.Store(new(string))
	s.findings.Store(&hostFindings{})
	if lister, ok := o.Engine.(engine.DirLister); ok {
		s.address = o.Engine.Address()
		s.disks = &diskWatcher{limits: limits, search: func(ctx context.Context) searchResult {
			return searchDisks(ctx, s.host, lister, o.Clock)
		}}
	}
	return s
}

// setPartner sets the address of the database at the other end of the replication link; "": none.
func (s *hostSampler) setPartner(address string) {
	if *s.partner.Load() != address {
		s.partner.Store(new(address))
	}
}

// Sample fills in the evidence about disks, link and CPU. It never waits for a disk. Calls must not overlap, and should
// be at most a second or two apart.
func (s *hostSampler) Sample(ctx context.Context, now lease.Instant, e *hosthealth.Evidence) {
	if s.disks == nil {
		return
	}
	if elapsed := now.Sub(s.hostSampledAt); elapsed >= hostSampleInterval || s.hostSampledAt == 0 {
		s.cgroups = s.host.FindCgroups(s.disks.pid, s.cgroups)
		s.ioLimits = s.cgroups.ReadIOLimits()
		s.sampleLink(ctx, elapsed)
		s.sampleSteal(elapsed)
		s.sampleThrottle(elapsed, e.Running)
		s.hostSampledAt = now
	}
	if now.Sub(s.diskSampledAt) >= diskSampleInterval {
		s.disks.sample(ctx, now, s.ioLimits)
		s.diskSampledAt = now
		s.isSaturated.Store(s.disks.isSaturated())
	}
	f := hostFindings{s.disks.findWorst(), s.link.IsLossy(), s.steal.IsStolen(), s.throttle.IsThrottled()}
	e.Disk = f.disk.state
	e.DataHung = f.disk.state == hosthealth.DiskHung && f.disk.isEssential
	e.LossyLink = f.isLinkLossy
	e.CPUSteal = f.isStolen || f.isThrottled
	if f != *s.findings.Load() {
		s.findings.Store(new(f))
		s.onChange()
	}
}

func (s *hostSampler) sampleLink(ctx context.Context, elapsed time.Duration) {
	var link LinkCounters
	partner, port := resolver.SplitHostPort(*s.partner.Load())
	if names := resolver.FromContext(ctx); names != nil {
		link = LinkCounters{Partner: names.Addresses(partner), PartnerPort: port}
		_, link.OwnPort = resolver.SplitHostPort(s.address)
	}
	s.link.Add(s.linkMeter.Read(s.host, link), elapsed)
}

func (s *hostSampler) sampleSteal(elapsed time.Duration) {
	before := s.cpuTime
	now := s.host.ReadCPUTime()
	s.cpuTime = now
	if before.Used > 0 && now.Used >= before.Used {
		s.steal.Add(hosthealth.CPUTime{
			Used: now.Used - before.Used, Stolen: now.Stolen - before.Stolen, Idle: now.Idle - before.Idle,
		}, elapsed)
	}
}

func (s *hostSampler) sampleThrottle(elapsed time.Duration, isRunning bool) {
	s.throttle.Add(s.taskMeter.Read(s.host, s.disks.pid, s.throttle.IsInDoubt()), elapsed)
	if isRunning && !s.taskMeter.SeesProcess() {
		s.disks.hastenSearch() // The database has started since the last search.
	}
}

// close must follow the last Sample.
func (s *hostSampler) close() {
	if s.disks != nil {
		s.disks.close()
	}
}
