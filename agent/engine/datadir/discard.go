package datadir

import (
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// This file decides what may happen to data that a rewind, clone, truncation or prune would remove (rule R28).
// Engines collect the evidence and call [Decide] before each of those steps.

// Evidence is what an engine has established about the data. The zero value proves nothing.
type Evidence struct {
	// Own and Primary are the histories of this copy and of its primary, read in that order. A prune needs neither.
	Own, Primary *lineage.History
	// Received is the last point of Own that may have come by replication.
	Received lineage.Point
	// Requested is set if an operator asked for the copy to be replaced.
	Requested bool
	// NoUniqueCommits is set if the data is proved to have no client transaction that the primary lacks.
	NoUniqueCommits bool
	// Unacknowledged is set if all such transactions are proved to have been waiting for the mirror: replication was
	// synchronous throughout, and no wait was canceled.
	Unacknowledged bool
	// Replicated is set if all such transactions are proved to have come by replication.
	Replicated bool
	// NoSignOfLoss is set if the data was examined and nothing suggests that an acknowledged commit is lost, although
	// there is no proof.
	NoSignOfLoss bool
}

// Verdict is what must be done with the data.
type Verdict int

// The verdicts, from the most careful.
const (
	SaveAndWarn   Verdict = iota // keep it until an operator deletes it: acknowledged commits may be lost
	SaveAndNotify                // keep it likewise, with a notice: no loss is known
	Save                         // keep it, without a warning
	Delete                       // it may be deleted
)

// Decide returns the verdict, or an error that wraps [engine.ErrKeepsCommits] if the copy must stay as it is.
func Decide(peer engine.Peer, e Evidence) (Verdict, error) {
	protected := lineage.WouldDiscard(e.Own, e.Primary, peer.Keep...) || (peer.Joined && e.Primary.Lacks(e.Received))
	switch {
	case e.NoUniqueCommits:
		return Delete, nil
	case protected && !e.Requested:
		return SaveAndWarn, fmt.Errorf("%w, so either %s runs on an older disk or snapshot, or this copy was written to",
			engine.ErrKeepsCommits, peer.Host)
	case protected, peer.LossAccepted:
		return SaveAndWarn, nil
	case e.Unacknowledged:
		return Save, nil
	case e.NoSignOfLoss, e.Replicated && peer.Async: // A replica is often ahead of the mirror, for which commits wait.
		return SaveAndNotify, nil
	}
	return SaveAndWarn, nil
}

// Verdict is [Decide] for data that no peer protects, such as a saved directory.
func (e Evidence) Verdict() Verdict {
	verdict, _ := Decide(engine.Peer{}, e) // It fails only for protected data.
	return verdict
}
