package setup

// Reclaim does nothing, because witnessctl witness init installs no nodes on Windows.
func (SharedDir) Reclaim(bool, func(string, ...any)) error { return nil }
