package protocol

// This file defines the dry run of a change of shared settings, which the witness asks of a pair's hosts.
//
// The leader repeats an [SettingsOrder] in its answers until the host's heartbeat has the [SettingsResult]. Neither is
// stored. An order travels apart from the real settings, so an agent of an earlier release ignores it and cannot apply
// it.

// Setting is a database setting, in its engine's syntax.
type Setting struct{ Name, Value string }

// SettingsOrder is the whole configuration that a pair would have. It is never changed in place.
type SettingsOrder struct {
	ID       uint64 // never zero
	Settings []Setting
	Rules    []string
}

// SettingsResult is a host's response to an order. It is never changed in place.
type SettingsResult struct {
	ID        uint64   // of the order; zero if the host has not responded
	Refused   []string // one message for each item that the host would reject
	Unchecked []string // what could not be checked, and why
}

// Accepted reports whether the host has checked everything and found no fault.
func (r SettingsResult) Accepted() bool { return r.ID != 0 && len(r.Refused)+len(r.Unchecked) == 0 }
