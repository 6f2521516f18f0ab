package model

import "time"

// MirroringBehavior selects answers to open questions about database mirroring. The zero value follows Microsoft's
// pages, and is the harder case for the engine where they are silent.
type MirroringBehavior struct {
	// ForceWithStoppedEndpoint accepts FORCE_SERVICE_ALLOW_DATA_LOSS while the local endpoint is stopped. By default it
	// fails with error 1486: "ALTER DATABASE Database Mirroring" requires started endpoints for SET PARTNER.
	ForceWithStoppedEndpoint bool `json:",omitempty"`
	// ForcedSequenceSkew is added to the one by which a forced service raises mirroring_role_sequence: -1 leaves the
	// sequence as it is, 1 raises it by two.
	ForcedSequenceSkew int32 `json:",omitempty"`
	// ShowInaccessibleSession keeps the values of sys.database_mirroring for a database that is neither ONLINE nor
	// RESTORING. By default they are NULL, as documented.
	ShowInaccessibleSession bool `json:",omitempty"`
	// ReconnectDelay is how long an instance has no links after its stopped endpoint was started.
	ReconnectDelay time.Duration `json:",omitempty"`
}
