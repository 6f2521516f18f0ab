package lease

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Rule R23: while a pair is site-armed, its primary needs a site lease in addition to its right. A replica in another
// site, the site standby, grants it. The lease counts from an instant at which the standby had every commit on disk,
// so one limit both fences a primary that is cut off and bounds what a site failover loses.

// SiteOrder is the part of the witness's response that concerns site failover. It is zero while that is off.
type SiteOrder struct {
	Limit    time.Duration
	Standby  string // the site standby if Armed, otherwise the replica that could become it; empty: none
	Armed    bool
	Withheld bool // a site failover has begun, so no site lease may be granted (rule R24)
}

// SiteFile is the part of the epoch file that concerns site failover.
type SiteFile struct {
	Limit    time.Duration
	Withheld bool // as in SiteOrder
	// Standby is the host whose site lease this primary needs, from the moment it asks to arm; empty: it needs none.
	Standby string
	Asked   protocol.Revision // the revision in that request
}

// siteState is the volatile state of site failover.
type siteState struct {
	promise Instant // replica: when the last site lease that it granted expires

	granter   string     // primary: the host from which site leases count
	sample    siteSample // the position that the granter must reach next
	confirmed Instant    // the granter has all commits before this instant on disk
	lease     Instant    // when the primary must stop
	expired   bool       // as of the last Step
	request   protocol.SiteRequest
}

// siteSample is a position of the primary that includes every commit acknowledged before an instant.
type siteSample struct {
	at                 Instant
	timeline, position uint64
}

func (s siteSample) isReachedBy(e *Observation) bool {
	return e.Timeline == s.timeline && e.Position >= s.position
}

// newSiteState assumes that the previous start had just granted a site lease, whatever role the file shows: it may have
// been reverted. That start's mark never outlasts a site lease that it held.
func newSiteState(file File, mark Mark, now Instant) siteState {
	site := siteState{granter: file.Site.Standby}
	if file.Site.Limit > 0 {
		site.promise = now.Add(file.Site.Limit)
	}
	if file.Site.Standby != "" && mark.Epoch == file.Epoch && !mark.Endless {
		site.lease = mark.Until
	}
	return site
}

func (s *State) needsSiteLease() bool { return s.File.Site.Standby != "" }

// applySiteOrder returns the epoch file's site entry after a response from the witness. As in rule R8, only a
// revision above the request's frees the primary, because a delayed request could still be recorded.
func (s *State) applySiteOrder(e WitnessResponse, now Instant) SiteFile {
	f := s.File.Site
	order := e.Site
	switch {
	case e.Primary != s.Self:
		f.Standby = ""
		f.Asked = 0
	case order.Armed:
		f.Standby = order.Standby
	case e.Revision > f.Asked:
		f.Standby = ""
		f.Asked = 0
	}
	granter := f.Standby
	if granter == "" && e.Primary == s.Self {
		granter = order.Standby
	}
	if order.Limit != f.Limit && e.Primary != s.Self {
		s.site.promise = max(s.site.promise, now.Add(order.Limit)) // an earlier start may have known this limit
	}
	if order.Limit != f.Limit || granter != s.site.granter {
		s.site = siteState{promise: s.site.promise, granter: granter}
	}
	switch {
	case order.Armed && s.site.request == protocol.SiteRequestArm:
		s.site.request = protocol.SiteRequestNone
	case !order.Armed && f.Standby != "" && s.site.request == protocol.SiteRequestNone:
		s.site.request = protocol.SiteRequestArm // the previous start's request may have been lost
	}
	f.Limit = order.Limit
	f.Withheld = order.Withheld
	return f
}

// assumeSiteRequest covers a lost epoch file, which may have recorded a request to arm that is still on its way. No
// host grants itself a lease, so the primary waits until it has disarmed.
func (s *State) assumeSiteRequest(e WitnessResponse) {
	if e.Site.Limit > 0 && e.Primary == s.Self {
		s.File.Site.Standby = s.Self
		s.File.Site.Asked = e.Revision
	}
}

// grantSiteLease returns the site lease for a request from the primary, or 0. A machine that the witness has not
// answered may be a copy of the standby.
func (s *State) grantSiteLease(e PartnerRequest, now Instant) time.Duration {
	f := &s.File
	asked := e.Message.AskSiteLease == s.Self && e.Message.Epoch == f.Epoch
	eligible := s.IsReplica() && f.Followed == f.Epoch && s.witnessAnswered
	if !asked || f.Site.Withheld || !eligible {
		return 0
	}
	s.site.promise = max(s.site.promise, now.Add(f.Site.Limit))
	return f.Site.Limit
}

// handleSiteLease extends the site lease. It counts from when the request was sent or from when the standby last had
// everything, whichever is earlier.
func (s *State) handleSiteLease(e PartnerResponse) {
	site := &s.site
	msg := e.Message
	granted := msg.Epoch == s.File.Epoch && msg.SiteLease > 0 && msg.SiteLease == s.File.Site.Limit
	if !s.isPrimary() || e.Host != site.granter || !granted {
		return
	}
	for _, sample := range [...]siteSample{site.sample, s.latestSample()} {
		if sample.at != 0 && sample.isReachedBy(&msg.Engine) {
			site.confirmed = max(site.confirmed, sample.at)
		}
	}
	// Timelines have no order: MariaDB picks a random one at each start of the primary.
	if site.sample.at <= site.confirmed || site.sample.timeline != s.engine.Timeline {
		site.sample = s.latestSample()
	}
	if site.confirmed != 0 {
		site.lease = max(site.lease, s.holderDeadline(min(e.Sent, site.confirmed), s.siteLeaseLength()))
	}
}

func (s *State) latestSample() siteSample {
	if e := &s.engine; e.Role == RolePrimary && e.Refused == "" && e.Timeline > 0 {
		return siteSample{at: e.Began, timeline: e.Timeline, position: e.Position}
	}
	return siteSample{}
}

// siteLeaseLength leaves one ordinary lease for the watchdog to end a frozen agent. The kernel fence is not enough
// here: it admits the mirror's host, where programs could still write.
func (s *State) siteLeaseLength() time.Duration { return s.File.Site.Limit - s.File.Timing.Lease }

// siteDisarmDue returns when half of the site lease is left.
func (s *State) siteDisarmDue() Instant { return s.site.lease.Add(-s.siteLeaseLength() / 2) }

// updateSiteRequest asks to arm while three quarters of the site lease are left, and to disarm when half is. A slow
// or lost standby therefore stops no commit while the witness is reachable.
func (s *State) updateSiteRequest(now Instant, o *out) {
	site := &s.site
	site.expired = s.needsSiteLease() && now >= site.lease
	switch {
	case !s.isPrimary() || !s.haveRecord:
		site.request = protocol.SiteRequestNone
	case s.needsSiteLease() && (site.expired || now >= s.siteDisarmDue() || s.rows.knownLoss != ""):
		site.request = protocol.SiteRequestDisarm
	case s.needsSiteLease():
		// A request stands until the record answers it.
	case s.mayArmSite(now):
		site.request = protocol.SiteRequestArm
		s.File.Site.Standby = site.granter
		s.File.Site.Asked = s.File.Revision
		s.updateFence(now, o) // first, so that a restart finds a mark that ends with the site lease
		s.saveFile(o)
	default:
		site.request = protocol.SiteRequestNone
	}
}

func (s *State) mayArmSite(now Instant) bool {
	leased := s.site.granter != "" && s.site.lease.Sub(now) > s.siteLeaseLength()*3/4
	settled := s.epoch.order == OrderNone && s.epoch.request == protocol.RequestNone && !s.isLeaving() && !s.isOverridden()
	return leased && settled && s.isServing(now) && s.rows == rowChecks{done: true}
}

// siteLeaseWanted returns the host that is asked for a site lease, or "".
func (s *State) siteLeaseWanted() string {
	if !s.wantsLease() {
		return ""
	}
	return s.site.granter
}
