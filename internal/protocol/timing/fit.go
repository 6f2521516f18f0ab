package timing

import "time"

// MinMeasured is how long a host must have measured before the absence of long delays means anything.
const MinMeasured = time.Minute

// Delays holds the worst recent delays of one host. The zero value means that nothing was measured.
type Delays struct {
	Witness, Partner time.Duration // round trips of lease requests
	Stall            time.Duration // the agent's loop was late or blocked
	Measured         time.Duration // for how long all three were sampled
}

// Worst returns the longest of the delays. They are not added, because a round trip includes the stalls during it.
func (d Delays) Worst() time.Duration { return max(d.Witness, d.Partner, d.Stall) }

// Tolerance returns how late a renewal may be before the primary stops.
func (p Profile) Tolerance() time.Duration { return p.Lease - p.Guard - p.Heartbeat }

// DelayLimit returns the longest delay that leaves enough room. It is half of the tolerance, because a slow round trip
// may follow a stall.
func (p Profile) DelayLimit() time.Duration { return p.Tolerance() / 2 }

// Verdict tells whether a host's delays fit a profile.
type Verdict int

// The verdicts.
const (
	NotMeasured Verdict = iota
	TooTight
	Fits
)

// Judge compares a host's delays with the profile. A long delay counts however briefly the host has measured.
func (p Profile) Judge(d Delays) Verdict {
	switch {
	case d.Worst() > p.DelayLimit():
		return TooTight
	case d.Measured < MinMeasured:
		return NotMeasured
	}
	return Fits
}

// Suggest returns the shortest profile that leaves room for a delay, if there is one.
func Suggest(delay time.Duration) (Profile, bool) {
	for _, p := range Profiles() {
		if delay <= p.DelayLimit() {
			return p, true
		}
	}
	return Profile{}, false
}
