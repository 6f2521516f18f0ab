// Package fleettest lets the simulation in test/sim/protocol call package fleet, which is internal to the node.
package fleettest

import "github.com/witnessd/witnessd/witnessd/internal/fleet"

type (
	// View is [fleet.View].
	View = fleet.View
	// Request is [fleet.Request].
	Request = fleet.Request
	// Schedule is [fleet.Schedule].
	Schedule = fleet.Schedule
)

// The functions of package fleet.
var (
	Admit       = fleet.Admit
	Due         = fleet.Due
	NewSchedule = fleet.NewSchedule
)
