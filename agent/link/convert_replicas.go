package link

import (
	"cmp"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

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
