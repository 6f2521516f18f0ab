package view

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func readTiming(p *witnessv1.Pair) timing.Profile {
	q := p.GetPolicy()
	return timing.Profile{
		Heartbeat: q.GetHeartbeat().AsDuration(), Lease: q.GetLease().AsDuration(), Guard: q.GetGuard().AsDuration(),
	}
}

func readDelays(h *witnessv1.HostState) timing.Delays {
	d := h.GetReport().GetDelays()
	convert := func(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }
	return timing.Delays{
		Witness: convert(d.GetWitnessMs()), Partner: convert(d.GetPartnerMs()), Stall: convert(d.GetStallMs()),
		Measured: convert(d.GetMeasuredMs()),
	}
}

// Delays shows a host's worst round trips and stall. It is empty if the agent reports none.
func Delays(p *witnessv1.Pair, h *witnessv1.HostState) table.Cell {
	if h.GetReport().GetDelays() == nil {
		return table.Cell{}
	}
	d := readDelays(h)
	t := readTiming(p)
	c := table.Cell{Text: fmt.Sprintf("witness %s, partner %s, stall %v (in %s)", formatRoundTrip(d.Witness),
		formatRoundTrip(d.Partner), d.Stall, Duration(d.Measured))}
	if t.Judge(d) == timing.TooTight {
		c.Text = c.Text + fmt.Sprintf("; the timing leaves room for %v", t.DelayLimit())
		c.Style = table.Warn
	}
	return c
}

func formatRoundTrip(d time.Duration) string {
	if d == 0 {
		return "not measured"
	}
	return d.String()
}

// TimingWarnings returns the risks of the timing that a change has given a pair, each with its remedy.
func TimingWarnings(p *witnessv1.Pair, change *witnessv1.Policy) (texts []string) {
	margins := change.GetHeartbeat() != nil || change.GetGuard() != nil
	if !margins && change.GetProfile() == "" && change.GetLease() == nil {
		return nil
	}
	t := readTiming(p)
	// A repeated command shortens nothing, but its silence must not pass for approval of a short lease.
	short := margins || t.Lease < p.GetLongestLease().AsDuration() || t.Tolerance() < time.Second
	var worst time.Duration
	for _, name := range []string{p.GetPrimary(), p.GetMirror()} {
		h := findHost(p, name)
		if d := readDelays(h); t.Judge(d) == timing.TooTight {
			worst = max(worst, d.Worst())
			texts = append(texts, "worst delays on "+name+": "+Delays(p, h).Text)
		} else if why := explainUnmeasured(p, h); why != "" && short {
			texts = append(texts, fmt.Sprintf("delays on %s are not measured, so this timing may be too short: %s", name, why))
		}
	}
	if worst > 0 {
		remedy := "No profile fits. If that was a single incident, check again in ten minutes; otherwise set a --lease of " +
			"three times the delay."
		if fit, ok := timing.Suggest(worst); ok {
			remedy = "The shortest profile that fits: witnessctl pair set " + p.GetName() + " --profile " + fit.Name
		}
		texts = append(texts, fmt.Sprintf("this timing leaves too little room: two delays of %v in a row can stop the "+
			"primary. %s", t.DelayLimit(), remedy))
	}
	return texts
}

// explainUnmeasured returns why a host's delays are unknown, or "" if they are known.
func explainUnmeasured(p *witnessv1.Pair, h *witnessv1.HostState) string {
	d := readDelays(h)
	switch {
	// Fresh refers to the new lease, which the host does not know yet.
	case !h.GetHeard(), !h.GetFresh() && h.GetAge().AsDuration() > p.GetLongestLease().AsDuration():
		return "its agent is not reporting"
	case d.Partner == 0:
		return "its partner has not answered"
	case readTiming(p).Judge(d) == timing.NotMeasured:
		return "its agent has only " + Duration(d.Measured) + " of samples; check pair show in a minute"
	}
	return ""
}
