package check

import (
	"regexp"
	"slices"
	"time"
)

// Dependency is something that a node or an agent uses besides the network.
type Dependency string

// The dependencies.
const (
	NameServer  Dependency = "name server"
	Log         Dependency = "log"
	Disk        Dependency = "disk"
	Clock       Dependency = "clock"
	Certificate Dependency = "certificate"
)

// Impairment is a fault of one dependency, as it was drawn. Nothing in it depends on what followed.
type Impairment struct {
	Of       Dependency `json:"of"`
	Text     string     `json:"text"`
	Machines []string   `json:"machines"`
	// Amount is the delay of an fsync, or the offset of a clock.
	Amount time.Duration `json:"amount,omitempty"`
	// Restarted lists those of the machines whose program was restarted while it was present.
	Restarted []string `json:"restarted,omitempty"`
}

// The strongest impairments that must not stop a failover. The lab's certificates allow that offset.
const (
	maxSyncDelay   = 250 * time.Millisecond
	maxClockOffset = 24 * time.Hour
)

// MustBeSurvived reports whether no warning can excuse a failover that it stops. A bad renewal must be ignored, but a
// program that starts has no earlier certificate to keep.
func (i Impairment) MustBeSurvived() bool {
	switch i.Of {
	case Disk:
		return i.Amount <= maxSyncDelay
	case Clock:
		return i.Amount.Abs() <= maxClockOffset
	case Certificate:
		return len(i.Restarted) == 0
	default:
		return true
	}
}

// The words that name a cause. To its peers, a wrong clock can look like a certificate that is out of date.
var (
	causeWords = map[Dependency]*regexp.Regexp{
		Disk:        regexp.MustCompile(`(?i)fsync|\bdisk.*\bslow|\bslow.*\bdisk`),
		Clock:       regexp.MustCompile(`(?i)clock|expired|not (yet )?valid`),
		Certificate: regexp.MustCompile(`(?i)certificate`),
	}
	absenceWords = regexp.MustCompile(`(?i)unreachable|not report|\bdown\b|no Raft`)
)

// DoubleLoss is the loss of the leader and the primary together, while an impairment is present.
type DoubleLoss struct {
	Impairment Impairment `json:"impairment"`
	// Healthy is what the witness said before the impairment, and Impaired what it said just before the loss.
	Healthy  Statement `json:"healthy"`
	Impaired Statement `json:"impaired"`
	Failover Claim     `json:"failover"`
	// NotRearmed is why the pair did not become ready when both machines were back; empty if it did.
	NotRearmed string `json:"not_rearmed,omitempty"`
}

// Statement is what an operator sees of the witness and the pair.
type Statement struct {
	MayFail bool     `json:"may_fail,omitempty"` // status says that a node may fail
	Ready   bool     `json:"ready,omitempty"`    // the pair is ready to fail over
	Lines   []string `json:"lines,omitempty"`    // the output of status and pair show
}

// IsExcused reports whether the witness had said that it could not fail over and why, and was allowed to. A new line
// must name an impaired machine and the cause. Of a program that has not come back, it can only report the absence.
func (d *DoubleLoss) IsExcused() bool {
	i := d.Impairment
	if i.MustBeSurvived() || d.Impaired.MayFail && d.Impaired.Ready {
		return false
	}
	return slices.ContainsFunc(d.Impaired.Lines, func(line string) bool {
		hasCause := mentions(line, i.Machines) && causeWords[i.Of].MatchString(line)
		hasAbsence := mentions(line, i.Restarted) && absenceWords.MatchString(line)
		return (hasCause || hasAbsence) && !slices.Contains(d.Healthy.Lines, line)
	})
}

// The endings of a [DoubleLoss].
const (
	MustSurvive Ending = "the fault had to be survived"
	Unannounced Ending = "the witness had named no cause, so it had to fail over"
	Announced   Ending = "the witness had said that it could not fail over, and why"
)

// checkDoubleLoss requires a failover, unless the witness is excused. Nothing excuses a lost commit, which the other
// rules find.
func (j *judge) checkDoubleLoss(d *DoubleLoss) {
	if !d.Healthy.MayFail || !d.Healthy.Ready {
		j.add(Inconclusive, "the witness promised no failover even before %s", d.Impairment.Text)
	}
	claim := d.Failover
	switch claim.Text = "with " + d.Impairment.Text; {
	case d.IsExcused():
		j.result.Ending = Announced
		return
	case d.Impairment.MustBeSurvived():
		j.result.Ending, claim.Text = MustSurvive, claim.Text+", the loss of leader and primary must be survived"
	case d.Impaired.MayFail && d.Impaired.Ready:
		j.result.Ending, claim.Text = Unannounced, claim.Text+", status said that a node may fail and the pair was ready"
	default:
		j.result.Ending, claim.Text = Unannounced, claim.Text+", the witness named no cause"
	}
	first, found := j.findCommitAfter(claim.From)
	if served := found && first.Before(claim.Until); !served && claim.Until.Sub(claim.From) <= claim.Limit {
		j.add(Inconclusive, "the lab has not waited for the failover")
	}
	j.checkClaim(claim)
	if d.NotRearmed != "" {
		j.add(Progress, "with %s, the pair did not become ready again: %s", d.Impairment.Text, d.NotRearmed)
	}
}
