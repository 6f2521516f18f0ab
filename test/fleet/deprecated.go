package fleet

import (
	"context"
	"time"
)

// MendToward is the former name of [Host.RestoreToward].
//
// Deprecated: use [Host.RestoreToward].
func (h *Host) MendToward(other *Host) error { return h.RestoreToward(other) }

// MendTowardNode is the former name of [Host.RestoreTowardNode].
//
// Deprecated: use [Host.RestoreTowardNode].
func (h *Host) MendTowardNode(n *Node) error { return h.RestoreTowardNode(n) }

// MendAll is the former name of [Host.RestoreAll].
//
// Deprecated: use [Host.RestoreAll].
func (h *Host) MendAll() error { return h.RestoreAll() }

// MendToward is the former name of [Node.RestoreToward].
//
// Deprecated: use [Node.RestoreToward].
func (n *Node) MendToward(h *Host) error { return n.RestoreToward(h) }

// Mend is the former name of [Site.Restore].
//
// Deprecated: use [Site.Restore].
func (s Site) Mend(other Site) error { return s.Restore(other) }

// Says is the former name of [Host.Probe].
//
// Deprecated: use [Host.Probe].
func (h *Host) Says(path string) bool { return h.Probe(path) }

// Configured is the former name of [Host.AppendConfig].
//
// Deprecated: use [Host.AppendConfig].
func (h *Host) Configured(name string, lines ...string) error { return h.AppendConfig(name, lines...) }

// Replaced is the former name of [Host.ReplaceInConfig].
//
// Deprecated: use [Host.ReplaceInConfig].
func (h *Host) Replaced(name, pattern, by string) error { return h.ReplaceInConfig(name, pattern, by) }

// PidTaken is the former name of [Host.ReusePID].
//
// Deprecated: use [Host.ReusePID].
func (h *Host) PidTaken() (free func(), err error) { return h.ReusePID() }

// ForgetFilter is the former name of [Host.FlushFilter].
//
// Deprecated: use [Host.FlushFilter].
func (h *Host) ForgetFilter() error { return h.FlushFilter() }

// Archived is the former name of [Pair.AddToArchive].
//
// Deprecated: use [Pair.AddToArchive].
func (p *Pair) Archived(name, text string) error { return p.AddToArchive(name, text) }

// Judges is the former name of [Pair.PerHostWriters].
//
// Deprecated: use [Pair.PerHostWriters].
func (p *Pair) Judges() []*Client { return p.PerHostWriters() }

// Addressed is the former name of [Pair.VIPClients].
//
// Deprecated: use [Pair.VIPClients].
func (p *Pair) Addressed() []*Client { return p.VIPClients() }

// Gated is the former name of [Pair.GateClients].
//
// Deprecated: use [Pair.GateClients].
func (p *Pair) Gated() []*Client { return p.GateClients() }

// Starve is the former name of [Fleet.LoadCPUs].
//
// Deprecated: use [Fleet.LoadCPUs].
func (f *Fleet) Starve(ctx context.Context, cores int) error { return f.LoadCPUs(ctx, cores) }

// Processor is the former name of [CPUTime].
//
// Deprecated: use [CPUTime].
func Processor(pid int) (own, ended time.Duration, err error) { return CPUTime(pid) }

// Made is the former name of [Setup].
//
// Deprecated: use [Setup].
type Made = Setup
