package link

import (
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// LocalData is the result of a primary's latest look for what a planned stop would discard.
type LocalData struct {
	engine.LocalData
	Err string // why the look has failed
	// DisposableTables and Check are those of the [lease.LocalDataOrder] that it answers.
	DisposableTables, Check string
}

func encodeLocalData(d *LocalData) *witnessv1.LocalData {
	if d == nil {
		return nil
	}
	m := &witnessv1.LocalData{
		Incomplete: d.Incomplete, Error: transport.LimitText(d.Err), DisposableTables: d.DisposableTables, Check: d.Check,
		HasUnlogged: d.HasUnlogged,
	}
	for _, name := range d.Tables {
		m.Tables = append(m.Tables, transport.LimitText(name))
	}
	for _, name := range d.Slots {
		m.Slots = append(m.Slots, transport.LimitText(name))
	}
	return m
}

func decodeLocalDataOrder(m *witnessv1.PairAnswer) lease.LocalDataOrder {
	check := m.GetLocalDataCheck()
	return lease.LocalDataOrder{
		DisposableTables: m.GetPolicy().GetDisposableTables(), Check: check.GetId(), KeepsSlots: check.GetKeepsSlots(),
	}
}
