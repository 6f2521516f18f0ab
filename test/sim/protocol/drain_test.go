package protocol

import (
	"maps"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// drainAndLose drains a host, often just after one of its partners has died or lost the witness, and loses the host if
// the drain reports that this is safe. Every pair of that host must then keep serving, with the same primary and epoch.
func (s *schedule) drainAndLose() {
	s.waitForReports()
	a, r := s.anyAgent(s.r), s.r
	if other := s.anyAgent(r); other != a {
		switch r.IntN(3) {
		case 0:
			other.powerOff()
		case 1:
			s.cut(other.name, "w") // it serves on its mirror's leases
		}
		s.run(randomMillis(r, 0, 5000) * time.Duration(r.IntN(2)))
	}
	host := pair.HostID(a.name)
	order := campaign.Order{Kind: campaign.Drain, Hosts: []pair.HostID{host}, AtOnce: 2, KeepSynchronous: r.IntN(2) == 0}
	i := len(s.fleet.all)
	ended := func() bool { return !s.fleet.all[i].UnderWay() }
	// A drain that waits for a lost host takes minutes to give up, and does not report "safe" meanwhile.
	if !s.fleet.startCampaign(order) || !s.runUntil(20*time.Second, ended) || !s.fleet.all[i].Outcome.Done {
		s.counts["drain not safe"]++
		return
	}
	s.counts["drain safe"]++
	before := map[*world]pair.Record{}
	for _, w := range s.pairs {
		if _, member := w.record.Member(host); member {
			before[w] = w.record
		}
	}
	for range r.IntN(3) { // no planned change may void "safe"
		pick(r, askSwitchover, askFailback, askDrill, askExchange, askReclone, askMode, changeProtection)(s, r)
		s.run(randomMillis(r, 0, 3000))
	}
	maps.DeleteFunc(before, func(w *world, _ pair.Record) bool { return w.record.IsReplica(host) }) // free to switch over
	a.powerOff()
	s.run(30 * time.Second)
	for w, was := range before {
		if last := w.record.Last; last != was.Last && last.Done && last.Procedure.Campaign != "" && w.record.IsReplica(host) {
			was = w.record // a campaign has gone on after a spare had replaced the host
		}
		spare := was.IsReplica(w.record.Mirror) // its exchange begins an epoch
		if w.record.Epoch != was.Epoch && !spare || w.firstAck(string(was.Primary), w.now-2*time.Second) < 0 {
			w.stall("unsafe drain", "without %s, %s did not keep serving: %s", host, was.Primary, w.summary())
		}
	}
}
