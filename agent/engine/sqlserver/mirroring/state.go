package mirroring

import (
	"maps"
	"slices"
	"time"
)

// stored is the content of the state file.
type stored struct {
	// Managed is set by the first Promote or Follow. From then on, a principal is trusted only if Promote opened
	// it.
	Managed bool `json:"managed"`
	// System is the unit's system ID when all its databases were last seen mirrored.
	System string `json:"system_id,omitempty"`
	// Unit are the sessions that were last seen, for databases that cannot be opened and show none.
	Unit []member `json:"unit,omitempty"`
	// Opened are the databases that Promote let clients write to, by mirroring_guid, in the process Run.
	Opened map[string]opening `json:"opened,omitempty"`
	Run    string             `json:"run,omitempty"`
	// Proofs holds a mirror's last connected session states, by mirroring_guid.
	Proofs map[string]proof `json:"proofs,omitempty"`
	// Ended describes the last exit of a primary's process here. It is kept until all databases have rejoined.
	Ended *exitRecord `json:"ended,omitempty"`
	// Endpoint is the mirroring endpoint that Promote has stopped and has to start again.
	Endpoint string `json:"endpoint_stopped,omitempty"`
	// Principal is true if any database was principal at the last poll, so that starting the instance may make it
	// writable.
	Principal bool `json:"principal"`
	// Lease is the pair's longest lease, as supplied by the agent.
	Lease time.Duration `json:"lease_ns,omitempty"`
}

// Clone returns a deep copy.
func (s stored) Clone() stored {
	s.Opened = maps.Clone(s.Opened)
	s.Proofs = maps.Clone(s.Proofs)
	s.Unit = slices.Clone(s.Unit)
	if s.Ended != nil {
		e := *s.Ended
		e.Sequences = maps.Clone(e.Sequences)
		e.Ends = maps.Clone(e.Ends)
		s.Ended = &e
	}
	return s
}
