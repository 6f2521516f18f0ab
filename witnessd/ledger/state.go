package ledger

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Node is one witness node.
type Node struct {
	ID          string // its name in the Raft configuration
	RaftAddress string // host:port where the other nodes reach it
	APIAddress  string // host:port where agents and clients reach it
}

// Result is the outcome of one log entry. It is the same on every node.
type Result struct {
	Index uint64
	// Record is the pair after the entry, even after a refusal. If a new pair's name is taken, it is the pair with
	// that name. It is zero for an unknown pair and for an entry that concerns no pair.
	Record  pair.Record
	Facts   []pair.Fact   // what changed; empty after a refusal
	Refusal *pair.Refusal // nil if the entry was accepted
}

// Change is one accepted change to a pair, a cluster or the list of nodes. Watchers share it and must not modify it.
type Change struct {
	Index  uint64
	Term   uint64    // of the log entry
	Body   pair.Body // the command; nil unless a pair changed
	Before pair.Record
	After  pair.Record
	Events []Event
	Nodes  bool // the list of nodes changed
	// Cluster is the new record if a cluster changed.
	Cluster *cluster.Record
}

// state is the result of the log entries applied so far. One goroutine at a time changes it. Everything it points
// to is immutable or copied on write, so readers and snapshots need no deep copy.
type state struct {
	applied    uint64 // index of the last entry
	generation uint64
	pairs      map[pair.ID]*entry
	shared     bool                              // a snapshot shares pairs, so clone the map before writing
	live       []pair.ID                         // pairs that are not removed, sorted by name
	nodes      []Node                            // by ID
	cursors    []Cursor                          // by webhook
	labels     map[pair.ID][]string              // copied on write
	tokens     map[string]Token                  // by id; copied on write
	campaigns  []campaign.Campaign               // oldest first; copied on write
	drained    map[pair.HostID]campaign.Campaign // derived from campaigns
	level      uint32                            // see [Ledger.Level]
	history    history

	// These maps are changed in place, so a reader holds the lock or makes a copy.
	clusters     map[pair.ID]clusterEntry
	clusterNames map[string]pair.ID      // of live clusters
	clusterHosts map[pair.HostID]pair.ID // likewise

	pendingSteps []pendingStep // not shared with readers or snapshots
}

// entry is a pair or its tombstone, with its retained events.
type entry struct {
	record pair.Record
	kept   pairHistory
}

func newState() state {
	return state{
		pairs: map[pair.ID]*entry{}, clusters: map[pair.ID]clusterEntry{},
		clusterNames: map[string]pair.ID{}, clusterHosts: map[pair.HostID]pair.ID{},
	}
}

// applyEntry executes one log entry, whose index must be higher than all applied before.
func (s *state) applyEntry(index, term uint64, e *logv1.Entry) (Result, []*Change) {
	if index <= s.applied {
		panic(fmt.Sprintf("ledger: log entry %d comes after entry %d", index, s.applied))
	}
	var d decoder
	result, changes := s.applyBody(&d, term, e)
	if d.err != nil {
		panic(fmt.Sprintf("ledger: log entry %d: %v: %s", index, d.err, upgradeHint))
	}
	if e.GetAudit() != nil {
		changes = append(changes, s.applyAudit(e, result.Refusal))
	}
	s.applied = index
	result.Index = index
	for _, c := range changes {
		c.Index = index
		c.Term = term
	}
	return result, changes
}

// applyBody applies the body of an entry, unless d fails to decode it.
func (s *state) applyBody(d *decoder, term uint64, e *logv1.Entry) (result Result, changes []*Change) {
	switch b := e.GetBody().(type) {
	case *logv1.Entry_Command:
		if c := d.decodeCommand(b.Command); d.err == nil {
			result, changes = s.applyCommand(c, term)
		}
	case *logv1.Entry_Cluster:
		if c := d.decodeClusterCommand(b.Cluster); d.err == nil {
			result, changes = s.applyClusterCommand(c, term)
		}
	case *logv1.Entry_Restore:
		result, changes = s.applyRestore(term, b.Restore.GetGeneration(), b.Restore.GetAtMs())
	case *logv1.Entry_SetNode:
		result, changes = s.setNode(toNode(b.SetNode.GetNode()))
	case *logv1.Entry_RemoveNode:
		changes = s.removeNode(b.RemoveNode.GetId())
	case *logv1.Entry_Raise:
		if err := s.raiseLevel(b.Raise.GetLevel()); err != nil {
			d.fail("%v", err)
		}
	case *logv1.Entry_CreateToken:
		var err error
		if result, err = s.createToken(b.CreateToken); err != nil {
			d.fail("%v", err)
		}
	case *logv1.Entry_UseToken:
		result = s.useToken(b.UseToken)
	case *logv1.Entry_RevokeToken:
		result = s.revokeToken(b.RevokeToken.GetId())
	case *logv1.Entry_SetLabels:
		result = s.setLabels(b.SetLabels)
	case *logv1.Entry_Delivered:
		s.advanceCursors(b.Delivered.GetCursors())
	case *logv1.Entry_AdvanceMarks:
		s.advanceMarks(b.AdvanceMarks)
	case *logv1.Entry_StartRestart:
		if c := d.decodeCampaign(b.StartRestart); d.err == nil {
			result, changes = s.startRestart(c)
		}
	case *logv1.Entry_StartCampaign:
		if c := d.decodeCampaign(b.StartCampaign); d.err == nil {
			result, changes = s.startCampaign(c)
		}
	case *logv1.Entry_StepCampaign:
		if step := d.decodeCampaignStep(b.StepCampaign.GetStep()); d.err == nil {
			result = s.moveCampaign(b.StepCampaign.GetId(), step)
		}
	case *logv1.Entry_EndCampaign:
		if left := d.decodeCampaignSteps(b.EndCampaign.GetLeft()); d.err == nil {
			result, changes = s.endCampaign(b.EndCampaign.GetId(), toCampaignOutcome(b.EndCampaign.GetOutcome()), left)
		}
	default:
		if e.GetAudit() == nil {
			d.fail("no body that this release knows")
		}
	}
	return result, changes
}

// applyCommand applies a command to its pair and records the resulting events, or returns a refusal.
func (s *state) applyCommand(c pair.Command, term uint64) (Result, []*Change) {
	before, refusal := s.findTarget(c)
	if refusal == nil {
		refusal = s.checkCampaignRunning(c.Body)
	}
	if refusal != nil {
		return Result{Record: before.record, Refusal: refusal}, nil
	}
	after, facts, err := before.record.Apply(c, pair.Term(term))
	if err != nil {
		if !errors.As(err, &refusal) {
			panic(fmt.Sprintf("ledger: pair %s: %T is not a refusal: %v", c.Pair, err, err))
		}
		if before.record.Stage == 0 {
			return Result{Refusal: refusal}, nil
		}
		return Result{Record: before.record, Refusal: refusal}, nil
	}
	change := &Change{Body: c.Body, Before: before.record, After: after}
	if before.record.Stage == 0 {
		change.Before = pair.Record{}
	}
	next := &entry{record: after, kept: before.kept}
	asked := AuditDetails{Request: s.measuredCost(before.record, after)}
	if end, ok := c.Body.(pair.EndDrill); ok {
		asked.Request = end.Measured // the chain covers this field, and clients read the figures from it
	}
	for _, f := range facts {
		event := s.history.append(s.chainEnabled(), c.At, f, asked)
		change.Events = append(change.Events, *event)
		next.kept = next.kept.withEvent(event)
	}
	if after.Stage == pair.StageRemoved {
		next.kept = next.kept.forTombstone()
	}
	s.putEntry(next, before.record.Stage)
	s.updateCampaignStep(before.record, after)
	return Result{Record: after, Facts: facts}, []*Change{change}
}

// findTarget returns the entry that a command applies to. For a new pair that is an empty record at the
// generation's first revision, which Create must match like any other command.
func (s *state) findTarget(c pair.Command) (entry, *pair.Refusal) {
	existing, exists := s.pairs[c.Pair]
	b, create := c.Body.(pair.Create)
	switch {
	case !create && !exists:
		return entry{}, &pair.Refusal{
			Reason: pair.ReasonUnknownPair, Detail: fmt.Sprintf("no pair has the id %s", c.Pair),
		}
	case !create:
		return *existing, nil
	case c.Pair == "", s.clusters[c.Pair].record.ID != "":
		return entry{}, &pair.Refusal{Reason: pair.ReasonBadSpec, Detail: "a new pair must have an id of its own"}
	case exists:
		return *existing, &pair.Refusal{
			Reason: pair.ReasonNameTaken, Do: "choose another id",
			Detail: fmt.Sprintf("id %s is already used by pair %s", c.Pair, existing.record.Name),
		}
	}
	if i, taken := s.findByName(b.Name); taken {
		return *s.pairs[s.live[i]], nameTaken("pair", b.Name)
	}
	if _, taken := s.clusterNames[b.Name]; taken {
		return entry{}, nameTaken("cluster", b.Name)
	}
	return entry{record: pair.Record{ID: c.Pair, Name: b.Name, Revision: protocol.NewRevision(s.generation)}}, nil
}

// putEntry stores a pair's entry. was is the pair's previous stage, or zero if it is new.
func (s *state) putEntry(e *entry, was pair.Stage) {
	if s.shared {
		s.pairs = maps.Clone(s.pairs)
		s.shared = false
	}
	wasLive := was != 0 && was != pair.StageRemoved
	if isLive := e.record.Stage != pair.StageRemoved; isLive != wasLive {
		i, _ := s.findByName(e.record.Name)
		if isLive {
			s.live = slices.Insert(s.live, i, e.record.ID)
		} else {
			s.live = slices.Delete(s.live, i, i+1)
		}
	}
	s.pairs[e.record.ID] = e
}

// findByName returns the index of a name in live, and whether the name exists.
func (s *state) findByName(name string) (int, bool) {
	return slices.BinarySearchFunc(s.live, name, func(id pair.ID, name string) int {
		return cmp.Compare(s.pairs[id].record.Name, name)
	})
}

// applyRestore starts a new generation by applying a Restore command to each live pair (rule R15). It also ends
// running campaigns, with a detail that is replicated state and must not be reworded.
func (s *state) applyRestore(term, generation uint64, at int64) (Result, []*Change) {
	if generation == 0 {
		generation = s.generation + 1
	}
	if generation <= s.generation || generation > protocol.MaximumGeneration {
		return Result{Refusal: &pair.Refusal{
			Reason: pair.ReasonStaleRevision,
			Detail: fmt.Sprintf("generation %d does not follow generation %d", generation, s.generation),
		}}, nil
	}
	s.generation = generation
	s.tokens = nil // the backup may contain tokens that have been used since
	facts, changes := s.restoreClusters(at)
	result := Result{Facts: facts}
	for _, id := range slices.Clone(s.live) {
		one, change := s.applyCommand(pair.Command{
			Pair: id, Revision: s.pairs[id].record.Revision, Term: pair.Term(term), At: at,
			Body: pair.Restore{Generation: generation},
		}, term)
		if one.Refusal != nil {
			panic(fmt.Sprintf("ledger: pair %s refuses generation %d: %v", id, generation, one.Refusal))
		}
		result.Facts = append(result.Facts, one.Facts...)
		changes = append(changes, change...)
	}
	for _, c := range s.campaigns {
		if c.UnderWay() {
			_, change := s.endCampaign(c.ID, campaign.Outcome{Reason: pair.ReasonRestored, Ended: at,
				Detail: "the witness was restored"}, nil)
			changes = append(changes, change...)
		}
	}
	return result, changes
}

func (s *state) setNode(n Node) (Result, []*Change) {
	if n.ID == "" {
		return Result{Refusal: &pair.Refusal{Reason: pair.ReasonBadSpec, Detail: "a node must have an id"}}, nil
	}
	i, found := s.findNode(n.ID)
	switch {
	case found && s.nodes[i] == n:
		return Result{}, nil
	case found:
		s.nodes = slices.Clone(s.nodes)
		s.nodes[i] = n
	default:
		s.nodes = slices.Insert(slices.Clone(s.nodes), i, n)
	}
	return Result{}, []*Change{{Nodes: true}}
}

func (s *state) removeNode(id string) []*Change {
	i, found := s.findNode(id)
	if !found {
		return nil
	}
	s.nodes = slices.Delete(slices.Clone(s.nodes), i, i+1)
	return []*Change{{Nodes: true}}
}

func (s *state) findNode(id string) (int, bool) {
	return slices.BinarySearchFunc(s.nodes, id, func(n Node, id string) int { return cmp.Compare(n.ID, id) })
}
