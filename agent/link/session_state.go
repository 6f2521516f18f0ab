package link

import "github.com/witnessd/witnessd/agent/link/internal/wire"

// SessionState is the state of the connection to one endpoint.
type SessionState = wire.SessionState

// Reasons in a [SessionState] that the agent defines. All others come from the peer.
const (
	ReasonNotReached = wire.ReasonNotReached
	ReasonMalformed  = wire.ReasonMalformed
	ReasonTLS        = wire.ReasonTLS
	ReasonNotPartner = wire.ReasonNotPartner
)
