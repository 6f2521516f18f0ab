package pair

import "fmt"

// A primary exposes its pair while either host knows that acknowledged rows may not reach the mirror (rule R8). This
// file explains such an exposure, and covers a mirror whose warning the primary has not received.

// knownLossOf returns the last critical warning of the primary or a standby that prevents arming, or "".
func (w *Watch) knownLossOf(r *Record, h HostID) string {
	findings := &w.lastKnown(*r, h).Report.Engine.Durability
	if h == r.Primary {
		return findings.LostAsPrimary
	}
	return findings.LostAsMirror
}

// findArmingBlocker returns the host that has such a warning, or "".
func (w *Watch) findArmingBlocker(r *Record) HostID {
	for _, h := range [...]HostID{r.Primary, r.Mirror} {
		if w.knownLossOf(r, h) != "" {
			return h
		}
	}
	return ""
}

// ExplainKnownLoss returns why a warning keeps the pair from being armed, or "".
func ExplainKnownLoss(r Record, w Watch) string {
	h := w.findArmingBlocker(&r)
	if h == "" {
		return ""
	}
	return fmt.Sprintf("pair is exposed, because a failover could lose rows: %s: %s", h, w.knownLossOf(&r, h))
}

// checkKnownLoss refuses a mirror that reports missing or damaged rows, unless an operator accepts the loss.
func (q *checklist) checkKnownLoss(r *Record, w *Watch) {
	text := w.knownLossOf(r, r.Mirror)
	if text == "" {
		return
	}
	q.require(r.isLossAccepted(), "mirror knows of no loss", ReasonLossNotExcluded, func() string {
		return fmt.Sprintf("%s may lack acknowledged rows: %s", r.Mirror, text)
	})
}
