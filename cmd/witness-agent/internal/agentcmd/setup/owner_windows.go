package setup

// reclaimSharedDir does nothing, because witnessctl witness init installs no nodes on Windows.
func (*setup) reclaimSharedDir() error { return nil }
