package link

import "github.com/witnessd/witnessd/agent/link/transport"

// SessionState is the state of the connection to one endpoint.
type SessionState = transport.SessionState

// Reasons in a [SessionState] that the agent defines. All others come from the peer.
const (
	ReasonNotReached = transport.ReasonNotReached
	ReasonMalformed  = transport.ReasonMalformed
	ReasonTLS        = transport.ReasonTLS
	ReasonNotPartner = transport.ReasonNotPartner
)
