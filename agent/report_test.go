package agent

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

func TestDelaysAreReported(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		defer h.stop()
		time.Sleep(5 * time.Second)
		d := h.lastReport().GetDelays()
		if d.GetWitnessMs() == 0 || d.GetStallMs() != 0 || d.GetMeasuredMs() != 0 {
			t.Errorf("an idle agent without a partner reports %v", d)
		}
		partner := w.newHost("db2")
		partner.start()
		defer partner.stop()
		time.Sleep(20 * time.Second)
		if d = h.lastReport().GetDelays(); d.GetPartnerMs() != 1 || d.GetMeasuredMs() < 10_000 {
			t.Errorf("with a partner, it reports %v", d)
		}
	})
}

func TestOutageIsNoRoundTrip(t *testing.T) {
	r := roundTrips{since: lease.Instant(time.Hour)}
	now := r.since.Add(time.Millisecond)
	r.recordAnswer(r.since.Add(-time.Second), now)
	r.recordAnswer(r.since, now)
	if worst, _ := r.peak.Read(now); worst != time.Millisecond {
		t.Errorf("the worst round trip is %v", worst)
	}
}

func TestDelaysCauseNoEarlyReport(t *testing.T) {
	if !sameState(link.PairReport{}, link.PairReport{Delays: timing.Delays{Stall: time.Second}}) {
		t.Error("a new measurement counts as a change")
	}
}

func TestOnlySicknessCausesAnEarlyReport(t *testing.T) {
	var before link.PairReport
	before.Health = hosthealth.Verdict{State: hosthealth.Working, Disk: hosthealth.DiskWell}
	for v, early := range map[hosthealth.Verdict]bool{
		{State: hosthealth.Overloaded, Disk: hosthealth.DiskWell}: false,
		{State: hosthealth.Working, Disk: hosthealth.DiskSuspect}: true,
		{State: hosthealth.Sick, Disk: hosthealth.DiskWell}:       true,
		{State: hosthealth.Hung, Disk: hosthealth.DiskHung}:       true,
	} {
		after := before
		after.Health, after.Engine.CommitRate, after.Engine.CommitWait = v, new(float32(7)), time.Second
		if sameState(before, after) == early {
			t.Errorf("%+v: want an early report: %t", v, early)
		}
	}
}

func TestLagIsReportedEarlyOnlyAtALimit(t *testing.T) {
	report := func(behind uint64, replayed, contact time.Duration) link.PairReport {
		return link.PairReport{
			PrimaryPosition: behind, LongestLease: 3 * time.Second,
			Lag: protocol.ReplicaLag{Replayed: replayed, Missing: replayed, Contact: contact},
		}
	}
	before := report(1, 1, 1)
	if !sameState(before, report(timing.MaxSpareBehind, timing.MaxSpareLag, time.Second)) {
		t.Error("a lag within the limits defeats the report interval")
	}
	for name, after := range map[string]link.PairReport{
		"too many bytes": report(timing.MaxSpareBehind+1, 1, 1), "too old": report(1, timing.MaxSpareLag+1, 1),
		"unknown": report(1, 0, 1), "no contact": report(1, 1, 4*time.Second),
	} {
		if sameState(before, after) {
			t.Errorf("%s: not reported", name)
		}
	}
}
