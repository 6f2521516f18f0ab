package model

// Behavior selects among variants of SQL Server's undocumented behavior. The engines must be safe and make
// progress under every value.
type Behavior struct {
	MirroringBehavior
	GroupBehavior
}
