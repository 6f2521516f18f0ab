package admission

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// A primary with a sick disk is left by an ordinary switchover. That is as safe as a failover, so the rules here only
// prevent moves that would not help.

const (
	// sickScanInterval is how often the pairs of sick hosts are evaluated.
	sickScanInterval = 500 * time.Millisecond
	// leaveInterval is the least time between two attempts in one pair. A load that makes a disk look sick would
	// otherwise chase the primary from host to host.
	leaveInterval = time.Hour
	// maxReplayDelay is the longest replay for which clients are made to wait. They still get some work done.
	maxReplayDelay = 5 * time.Second

	// Disks have turned sick together if they began within togetherInterval. Many are at least minManyHosts, and at
	// least one in hostsPerSickHost: a large fleet has some unrelated failures at any time.
	togetherInterval = 2 * time.Minute
	minManyHosts     = 3
	hostsPerSickHost = 1000
	// forgetDelay is how long a disk still counts after its last bad report. Hosts on one storage system also recover
	// apart, and the last of them should not be left. It exceeds the longest report interval.
	forgetDelay = time.Minute
)

// SickHosts is a leader's volatile record of the hosts with a sick disk. It includes suspect disks, so when the first
// host on a storage system turns sick, the others count already. To a new leader, all turned sick at its election.
type SickHosts struct {
	Next     pair.Instant // when to call Scan
	episodes map[pair.HostID]episode
}

// episode has the times of the first and the latest report of a disk that is not well.
type episode struct{ began, last pair.Instant }

// NewSickHosts returns the record of a new leader.
func NewSickHosts() *SickHosts {
	return &SickHosts{Next: pair.Never, episodes: map[pair.HostID]episode{}}
}

// Track records a report. A good one ends no episode, because it may concern another instance on the host.
func (s *SickHosts) Track(host pair.HostID, disk hosthealth.Disk, now pair.Instant) {
	if disk < hosthealth.DiskSuspect {
		return
	}
	e, known := s.episodes[host]
	if !known {
		e.began = now
	}
	e.last = now
	s.episodes[host], s.Next = e, min(s.Next, now.Add(sickScanInterval))
}

// Hosts returns the hosts whose pairs Scan needs, in order.
func (s *SickHosts) Hosts() []pair.HostID { return slices.Sorted(maps.Keys(s.episodes)) }

// ShouldLeave reports whether a pair's primary reports a sick disk, and its policy is to leave such a primary.
func ShouldLeave(r *pair.Record, w *pair.Watch, now pair.Instant) bool {
	return r.Policy.Health.LeaveSick && w.Host(r, r.Primary, now).Current().Health.Disk.IsSick()
}

// Scan returns the actions that leave sick primaries now. It takes the pairs for which [ShouldLeave] holds.
func (s *SickHosts) Scan(v View, pairs []*campaign.Pair) (acts []campaign.Action) {
	maps.DeleteFunc(s.episodes, func(_ pair.HostID, e episode) bool { return v.Now.Sub(e.last) > forgetDelay })
	s.Next = v.Now.Add(sickScanInterval)
	if len(s.episodes) == 0 {
		s.Next = pair.Never
	}
	for _, p := range pairs {
		if s.CheckLeave(v, p) != nil {
			continue
		}
		if request := leaveRequest(p, v.Now); p.Watch.ReportsCurrentFor(p.Record, request, v.Now) {
			acts = append(acts, campaign.Submit{Pair: p.Record.ID, Request: request})
		} else {
			s.Next = v.Now.Add(refreshInterval)
			acts = append(acts, campaign.Refresh{Pair: p.Record.ID})
		}
	}
	return acts
}

// CheckLeave returns why the witness does not leave a sick primary now, or nil if it does.
func (s *SickHosts) CheckLeave(v View, p *campaign.Pair) *pair.Refusal {
	r := &p.Record
	request := leaveRequest(p, v.Now)
	bad := cmp.Or(checkIdle(r), checkNotStrict(r), checkNotLeftRecently(r, v.Wall), s.checkNotMany(&v, p))
	if bad != nil { // these spare the costlier checks when a storage system fails under thousands of pairs
		return bad
	}
	return cmp.Or(
		v.indexCampaigns()(r), Admit(v, *p, Request{Request: request, Automatic: true}).Refusal(),
		pair.CheckRequest(*r, p.Watch, request, v.Now), checkMirrorIsWell(p, v.Now),
	)
}

func leaveRequest(p *campaign.Pair, now pair.Instant) pair.SwitchoverRequest {
	r := &p.Record
	condition := "slow"
	if p.Watch.Host(r, r.Primary, now).Current().Health.Disk == hosthealth.DiskHung {
		condition = "hung"
	}
	return pair.SwitchoverRequest{Target: r.Mirror, LeavesSick: true,
		Reason: fmt.Sprintf("a disk of %s is %s, and the pair has --leave-sick", r.Primary, condition)}
}

func checkIdle(r *pair.Record) *pair.Refusal {
	if running := r.Activities(); running != nil {
		return &pair.Refusal{Reason: pair.ReasonProcedureUnderWay, Detail: "an operation is running: " + running[0].Name}
	}
	return nil
}

// checkNotStrict refuses even with a spare, which replaces only a mirror that has stopped replicating.
func checkNotStrict(r *pair.Record) *pair.Refusal {
	if !r.Policy.Strict {
		return nil
	}
	return &pair.Refusal{Reason: pair.ReasonStrict,
		Detail: fmt.Sprintf("the pair is strict, so commits on %s would still wait for the disk of %s", r.Mirror, r.Primary)}
}

// checkNotLeftRecently also counts an attempt that a clock which was ahead has dated in the next hour.
func checkNotLeftRecently(r *pair.Record, wall int64) *pair.Refusal {
	age := time.UnixMilli(wall).Sub(time.UnixMilli(r.LeftSick))
	if r.LeftSick == 0 || age.Abs() >= leaveInterval {
		return nil
	}
	next := time.UnixMilli(r.LeftSick).Add(leaveInterval).UTC()
	return &pair.Refusal{Reason: pair.ReasonLeftRecently,
		Detail: "the witness tries that at most once an hour for a pair, and not again before " + next.Format("15:04 MST")}
}

func (s *SickHosts) checkNotMany(v *View, p *campaign.Pair) *pair.Refusal {
	if w := &p.Watch; v.Now < w.Since.Add(max(w.InitialInterval, p.Record.LongestLease)) {
		return &pair.Refusal{Reason: pair.ReasonManyHostsSick,
			Detail: "the witness has a new leader, which waits for the other hosts to report whether they are sick too"}
	}
	began := s.episodes[p.Record.Primary].began
	count := 0
	many := max(minManyHosts, v.PairedHosts/hostsPerSickHost)
	for _, e := range s.episodes {
		if e.began.Sub(began).Abs() <= togetherInterval {
			count++
		}
		if count == many {
			return &pair.Refusal{Reason: pair.ReasonManyHostsSick,
				Detail: fmt.Sprintf("the disks of %d or more hosts have turned sick together; check the storage that they share",
					many)}
		}
	}
	return nil
}

func checkMirrorIsWell(p *campaign.Pair, now pair.Instant) *pair.Refusal {
	mirror := p.Watch.Host(&p.Record, p.Record.Mirror, now).Current()
	var problem string
	switch health := mirror.Health; {
	case health.Disk == hosthealth.DiskSuspect:
		problem = "has a disk that may be turning sick too"
	case health.Disk != hosthealth.DiskWell:
		problem = "has not reported that its disks are well"
	case health.State != hosthealth.Working:
		problem = "does not answer its health checks in time"
	case mirror.Engine.ServeIn > maxReplayDelay:
		problem = fmt.Sprintf("would need about %v to accept writes (limit %v)", mirror.Engine.ServeIn.Round(time.Second),
			maxReplayDelay)
	default:
		return nil
	}
	return &pair.Refusal{Reason: pair.ReasonMirrorNotWell, Detail: fmt.Sprintf("%s %s", p.Record.Mirror, problem)}
}

// checkNotSick refuses to give a role to a host that reports a sick disk, link or CPU.
func checkNotSick(p *campaign.Pair, targets []pair.HostID, now pair.Instant) *pair.Refusal {
	for _, host := range targets {
		health := p.Watch.Host(&p.Record, host, now).Current().Health
		if health.State == hosthealth.Sick || health.Disk.IsSick() {
			return &pair.Refusal{Reason: pair.ReasonHostSick, Detail: fmt.Sprintf("%s is sick", host),
				Do: "see its warnings with witnessctl pair show " + p.Record.Name}
		}
	}
	return nil
}
