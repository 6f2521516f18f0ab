package shareddir

// Reclaim does nothing, because witnessctl witness init installs no nodes on Windows.
func (Dir) Reclaim(bool, func(string, ...any)) error { return nil }
