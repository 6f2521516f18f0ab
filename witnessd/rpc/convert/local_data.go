package convert

import (
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func fromLocalDataCheck(c pair.LocalDataCheck) *witnessv1.LocalDataCheck {
	if c.ID == "" {
		return nil
	}
	return &witnessv1.LocalDataCheck{Id: c.ID, KeepsSlots: c.KeepsSlots}
}

func leavesTables(w *witnessv1.Warning) bool { return w.GetCode() == "unlogged_tables" }
func leavesSlots(w *witnessv1.Warning) bool  { return w.GetCode() == "logical_slots" }

func lacksSlots(w *witnessv1.Warning) bool {
	return w.GetCode() == "logical_slot_not_synchronized" && isCritical(w)
}
