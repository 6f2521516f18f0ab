package warning

import "github.com/witnessd/witnessd/agent/lease"

// Finding is a risk that is present now, but may not have lasted yet. A risk is a warning that this host lacks
// something which a guarantee needs: a fence, a link to its partner, or a route for clients. Risks are reported apart
// from the other warnings, so that no decision and no planned operation depends on them, whatever the release of the
// witness.
type Finding struct {
	lease.Warning
	Certain bool // it is no transient, and is reported at once
}
