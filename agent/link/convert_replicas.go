package link

import (
	"cmp"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link/internal/wire"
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
		Replayed: wire.EncodeDuration(l.Replayed), Missing: wire.EncodeDuration(l.Missing),
		Contact: wire.EncodeDuration(l.Contact),
	}
}

// encodeRoster omits the addresses, which each host announces itself.
func encodeRoster(r *hold.Roster) []*witnessv1.Replica {
	var out []*witnessv1.Replica
	for _, h := range r.All() {
		out = append(out, &witnessv1.Replica{
			Member: &witnessv1.Member{Host: wire.ToUTF8(h.Host), Instance: wire.ToUTF8(h.Instance)},
			Spare:  h.Spare, Delay: wire.EncodeDuration(h.Delay),
		})
	}
	return out
}

func decodeRoster(list []*witnessv1.Replica) *hold.Roster {
	if len(list) == 0 {
		return nil
	}
	roster := make(hold.Roster, len(list))
	for i, m := range list {
		roster[i] = hold.Host{Peer: decodePeer(m.GetMember()), Spare: m.GetSpare(), Delay: m.GetDelay().AsDuration()}
	}
	return &roster
}

func encodeSiteRequest(r hold.SiteRequest) witnessv1.SiteRequest {
	switch r {
	case hold.SiteRequestArm:
		return witnessv1.SiteRequest_SITE_REQUEST_ARM
	case hold.SiteRequestDisarm:
		return witnessv1.SiteRequest_SITE_REQUEST_DISARM
	case hold.SiteRequestNone:
	}
	return witnessv1.SiteRequest_SITE_REQUEST_UNSPECIFIED
}

func decodeSiteOrder(m *witnessv1.PairAnswer) hold.SiteOrder {
	p := m.GetProcedure()
	return hold.SiteOrder{
		Limit: m.GetPolicy().GetSiteFailover().AsDuration(), Standby: m.GetSiteStandby(), Armed: m.GetSiteArmed(),
		Withheld: p.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_SITE_FAILOVER &&
			p.GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_WITHHOLD,
	}
}

// checkRoster rejects a roster in which hold could not look up the members.
func checkRoster(s hold.WitnessResponse) error {
	if s.Hosts == nil {
		return nil
	}
	if n := len(*s.Hosts); n > wire.MaxHosts {
		return wire.Malformed("%d hosts, more than %d", n, wire.MaxHosts)
	}
	listed := map[string]bool{}
	for _, h := range *s.Hosts {
		err := cmp.Or(wire.CheckName("a host's name", h.Host), checkPeer(h.Peer), wire.CheckLength("delay", h.Delay))
		if err != nil {
			return err
		}
		if listed[h.Host] {
			return wire.Malformed("host %s is listed twice", h.Host)
		}
		listed[h.Host] = true
	}
	if !listed[s.Primary] || !listed[s.Mirror] {
		return wire.Malformed("the list of hosts lacks the primary or the mirror")
	}
	return nil
}

// checkSiteOrder rejects an order under which a site-armed primary would serve without a site lease (rule R23).
func checkSiteOrder(o hold.SiteOrder) error {
	if o.Armed && (o.Standby == "" || o.Limit == 0) {
		return wire.Malformed("site-armed without a standby or a limit")
	}
	return cmp.Or(
		wire.CheckOptionalName("the site standby", o.Standby), wire.CheckLength("policy: site failover", o.Limit))
}
