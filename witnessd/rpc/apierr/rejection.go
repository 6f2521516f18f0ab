package apierr

import (
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Values of the reason label of witnessd_turned_away_total, in addition to those of package admission.
const (
	RejectedRight      = "right"      // permission denied
	rejectedRequest    = "request"    // malformed request or invalid name
	rejectedSessions   = "sessions"   // too many, or two agents for one host
	RejectedHeartbeats = "heartbeats" // too frequent, or delayed for their volume
	RejectedPairs      = "pairs"      // too many pairs or clusters
	rejectedEnrollment = "enrolment"  // invalid token, too many tokens, or rate limit
	RejectedRefusals   = "refusals"   // refused changes that exceed the caller's audit quota
)

// RejectionLabels lists the reasons for which connections and calls are rejected, as metric label values.
func RejectionLabels() []string {
	return []string{
		connlimit.Handshakes, connlimit.Connections, connlimit.FailedHandshake, connlimit.Pings, connlimit.Calls,
		connlimit.Message, RejectedRight, rejectedRequest, rejectedSessions, RejectedHeartbeats, RejectedPairs,
		rejectedEnrollment, RejectedRefusals,
	}
}

// RejectionLabel returns the metric label for a refusal caused by a limit, or "". Permission failures are counted where
// they are detected, because some are reported to the caller under another reason.
func RejectionLabel(reason pair.Reason) string {
	switch reason {
	case leader.ReasonTooManySessions, leader.ReasonHostClaimed:
		return rejectedSessions
	case ReasonTooManyHeartbeats:
		return RejectedHeartbeats
	case ReasonTooManyCalls:
		return connlimit.Calls
	case ReasonTooManyPairs, ReasonTooManyClusters:
		return RejectedPairs
	case ReasonTooManyEnrollments, ledger.ReasonTooManyTokens, ledger.ReasonTokenUnknown, ledger.ReasonTokenExpired,
		ledger.ReasonTokenHost:
		return rejectedEnrollment
	case ReasonBadRequest, pair.ReasonBadSpec:
		return rejectedRequest
	default:
		return ""
	}
}
