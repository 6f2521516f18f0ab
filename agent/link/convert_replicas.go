package link

import (
	"cmp"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ReplicaLag holds ages at the time of a replica's report, on its own clock. Zero means unknown.
type ReplicaLag struct {
	Replayed time.Duration // readers see every commit that is older than this
	Missing  time.Duration // the oldest commit that it is known to lack on disk is at least this old; 0 also if none
	Contact  time.Duration // since the primary's agent last reported that it accepts writes
}

func encodeLag(l ReplicaLag) *witnessv1.ReplicaLag {
	if l == (ReplicaLag{}) {
		return nil
	}
	return &witnessv1.ReplicaLag{
		Replayed: transport.EncodeDuration(l.Replayed), Missing: transport.EncodeDuration(l.Missing),
		Contact: transport.EncodeDuration(l.Contact),
	}
}

// encodeRoster omits the addresses, which each host announces itself.
func encodeRoster(r *lease.Roster) []*witnessv1.Replica {
	var out []*witnessv1.Replica
	for _, h := range r.All() {
		out = append(out, &witnessv1.Replica{
			Member: &witnessv1.Member{Host: transport.ToUTF8(h.Host), Instance: transport.ToUTF8(h.Instance)},
			Spare:  h.Spare, Delay: transport.EncodeDuration(h.Delay),
		})
	}
	return out
}

func decodeRoster(list []*witnessv1.Replica) *lease.Roster {
	if len(list) == 0 {
		return nil
	}
	roster := make(lease.Roster, len(list))
	for i, m := range list {
		roster[i] = lease.Host{Peer: decodePeer(m.GetMember()), Spare: m.GetSpare(), Delay: m.GetDelay().AsDuration()}
	}
	return &roster
}

func encodeSiteRequest(r lease.SiteRequest) witnessv1.SiteRequest {
	switch r {
	case lease.SiteRequestArm:
		return witnessv1.SiteRequest_SITE_REQUEST_ARM
	case lease.SiteRequestDisarm:
		return witnessv1.SiteRequest_SITE_REQUEST_DISARM
	case lease.SiteRequestNone:
	}
	return witnessv1.SiteRequest_SITE_REQUEST_UNSPECIFIED
}

func decodeSiteOrder(m *witnessv1.PairAnswer) lease.SiteOrder {
	p := m.GetProcedure()
	return lease.SiteOrder{
		Limit: m.GetPolicy().GetSiteFailover().AsDuration(), Standby: m.GetSiteStandby(), Armed: m.GetSiteArmed(),
		Withheld: p.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_SITE_FAILOVER &&
			p.GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_WITHHOLD,
	}
}

// checkRoster rejects a roster in which hold could not look up the members.
func checkRoster(s lease.WitnessResponse) error {
	if s.Hosts == nil {
		return nil
	}
	if n := len(*s.Hosts); n > transport.MaxHosts {
		return transport.Malformed("%d hosts, more than %d", n, transport.MaxHosts)
	}
	listed := map[string]bool{}
	for _, h := range *s.Hosts {
		err := cmp.Or(transport.CheckName("a host's name", h.Host), checkPeer(h.Peer),
			transport.CheckLength("delay", h.Delay))
		if err != nil {
			return err
		}
		if listed[h.Host] {
			return transport.Malformed("host %s is listed twice", h.Host)
		}
		listed[h.Host] = true
	}
	if !listed[s.Primary] || !listed[s.Mirror] {
		return transport.Malformed("the list of hosts lacks the primary or the mirror")
	}
	return nil
}

// checkSiteOrder rejects an order under which a site-armed primary would serve without a site lease (rule R23).
func checkSiteOrder(o lease.SiteOrder) error {
	if o.Armed && (o.Standby == "" || o.Limit == 0) {
		return transport.Malformed("site-armed without a standby or a limit")
	}
	return cmp.Or(
		transport.CheckOptionalName("the site standby", o.Standby), transport.CheckLength("policy: site failover", o.Limit))
}
