package deadman

// StartFunc starts a watchdog process.
type StartFunc = func() error
