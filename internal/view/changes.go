package view

import (
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Changes shows each change once. The history has two events for most: what happened, and then the audit record of the
// call (CHANGE). The zero value is ready for use.
type Changes struct {
	pending map[change]*witnessv1.Event // requested changes whose audit record is still to come
}

// change identifies what a call has led to: a revision of a pair, or else an event by its sequence.
type change struct {
	pair   string
	number uint64
}

// maxAwaitedChanges bounds the memory of a history that is followed for days.
const maxAwaitedChanges = 10_000

// Merge takes the next events of a history, and returns them without the audit records of changes that have an event
// of their own, now or in an earlier call. That event gets the record's network address, unless it was returned before.
func (c *Changes) Merge(events ...*witnessv1.Event) []*witnessv1.Event {
	if c.pending == nil || len(c.pending) > maxAwaitedChanges {
		c.pending = map[change]*witnessv1.Event{}
	}
	var shown []*witnessv1.Event
	for _, e := range events {
		if e.GetKind() == "CHANGE" {
			if first := c.pending[causedBy(e)]; first != nil && (e.GetOutcome() == "OK" || e.GetOutcome() == "STARTED") {
				first.From = e.GetFrom()
				delete(c.pending, causedBy(e))
				continue
			}
		} else if key, ok := changeOf(e); ok && c.pending[key] == nil {
			e = proto.CloneOf(e)
			c.pending[key] = e
		}
		shown = append(shown, e)
	}
	return shown
}

// changeOf identifies an event that is the first result of a call.
func changeOf(e *witnessv1.Event) (change, bool) {
	switch e.GetKind() {
	case "CAMPAIGN_STARTED":
		return change{number: e.GetSequence()}, true
	case "CREATED":
		return change{pair: e.GetPair()}, true
	case "MODE_CHANGED", "POLICY_CHANGED", "PROCEDURE_STARTED", "MIRROR_REPLACED", "CONFIGURATION_SHARED", "DRILL_STARTED",
		"REPLICA_SET", "REPLICA_REMOVED", "CLUSTER_NODE_ADDED", "CLUSTER_CHANGED", "CLUSTER_FORCED", "CLUSTER_REMOVED":
		return change{e.GetPair(), e.GetRevision()}, e.GetBy() != ""
	default:
		return change{}, false
	}
}

// causedBy identifies the event that an audited call has led to, if it has led to one.
func causedBy(audit *witnessv1.Event) change {
	switch audit.GetCall() {
	case "StartCampaign": // one log entry makes both events
		return change{number: audit.GetSequence() - 1}
	case "CreatePair":
		return change{pair: audit.GetPair()}
	case "Pause", "Resume", "SetPolicy", "Switchover", "ForceFailover", "RemovePair", "ReplaceMirror", "Configure",
		"Restart", "StartDrill", "SetReplica", "RemoveReplica", "PromoteReplica",
		"AddClusterNode", "SetCluster", "ForceCluster", "RemoveCluster":
		if audit.GetRevision() > audit.GetBasedOn() { // else it has changed nothing
			return change{audit.GetPair(), audit.GetBasedOn() + 1}
		}
	}
	return change{}
}
