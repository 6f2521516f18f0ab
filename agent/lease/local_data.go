package lease

// LocalDataOrder tells a primary how to look for data that only it has, such as the rows of unlogged tables.
type LocalDataOrder struct {
	// DisposableTables is the pair's policy on the tables that do not count.
	DisposableTables string
	// Check identifies a new look that must find nothing before a switchover or a restart stops the database; empty: none.
	Check string
	// KeepsSlots is set if this host stays the primary after that stop.
	KeepsSlots bool
}

// LocalDataChecked reports the result of a look for LocalDataOrder.Check. A later look may withdraw a pass.
type LocalDataChecked struct {
	Check  string
	Passed bool
}

func (LocalDataChecked) isEvent() {}

// LocalDataOrder returns the current order, and whether there is a primary to look at.
func (s *State) LocalDataOrder() (order LocalDataOrder, applies bool) {
	order = s.epoch.localData
	stopsAnyway := s.epoch.release.begun && order.Check == ""
	return order, s.isPrimary() && s.runsAsPrimary() && !stopsAnyway
}

// awaitsLocalDataCheck reports whether a planned stop must wait. After a look that has not passed, it waits until the
// witness ends the operation.
func (s *State) awaitsLocalDataCheck() bool {
	check := s.epoch.localData.Check
	return check != "" && s.runsAsPrimary() && s.epoch.localDataChecked != LocalDataChecked{Check: check, Passed: true}
}
