// Package direct converts what the agent and the witness do not share: the witness's answers, and the database's state
// beside a report. Model checks and simulations send too many messages to encode each. It mirrors the conversions in
// agent/link and witnessd/rpc. Its test lists the fields that it does not carry.
package direct

import (
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Sender holds the identity and sequence number that an agent adds to a report.
type Sender struct {
	Host        string
	Start       string
	Incarnation string
	Sequence    uint64
	TermHeard   uint64
	Member      pair.Member
}

// Report adds the sender and the database's state to a host's report. Every simulated engine can clone and upgrade,
// and a replica has no lag unless the caller measures one.
func Report(from Sender, r lease.Report) pair.Report {
	r.CanReclone = true
	r.CanUpgrade = true
	r.Lag.Replayed = time.Millisecond
	return pair.Report{
		Report: r.Report, Engine: convertEngine(&r.Engine), Member: from.Member,
		Host: pair.HostID(from.Host), Start: from.Start, Incarnation: from.Incarnation,
		Sequence: from.Sequence, TermHeard: pair.Term(from.TermHeard),
	}
}

func convertEngine(o *lease.Observation) pair.Engine {
	e := pair.Engine{
		SystemID: o.SystemID, Timeline: o.Timeline, Position: o.Position, History: o.History.Newest(),
		Stopped: !o.Running, Primary: o.Role == lease.RolePrimary, Following: o.Following, Watched: o.Watched,
		Promotable: o.Promotable, NotPromotable: o.NotPromotable, LossBound: o.LossBound, NeedsRelease: o.NeedsRelease,
		ServeIn: o.ServeIn, Lacks: o.Lacks, LacksMore: o.LacksMore, MaxReplicas: o.MaxReplicas, ReplicaLimit: o.ReplicaLimit,
		Commits: o.Commits.String(), MirrorDetached: o.Commits == lease.CommitsHeld && !o.MirrorAttached,
	}
	if o.Running {
		e.Run = o.Run
	}
	for _, w := range o.Warnings {
		keepFirst := func(applies bool, text *string) {
			if applies && *text == "" {
				*text = w.Text
			}
		}
		keepFirst(w.Severity != lease.SeverityNotice, &e.Warning)
		keepFirst(w.Severity == lease.SeverityCritical, &e.Critical)
		keepFirst(w.NotReady, &e.NotReady)
		keepFirst(w.BlocksSwitchover, &e.SwitchoverBlocked)
		keepFirst(w.BlocksRestart, &e.RestartBlocked)
		e.Durability.Add(w.Code, w.Severity == lease.SeverityCritical, w.Text)
	}
	return e
}

// Answer converts the witness's response for an agent, which adds the request time itself. released is the
// highest epoch that the leader knows to be released.
func Answer(to string, r pair.Record, term pair.Term, a pair.Answer, released protocol.Epoch) lease.WitnessResponse {
	peer, _ := r.Member(r.PeerOf(pair.HostID(to)))
	msg := lease.WitnessResponse{
		Term: uint64(term), Forming: r.Stage == pair.StageForming, Revision: r.Revision,
		Epoch: r.Epoch, Primary: string(r.Primary), Mirror: string(r.Mirror),
		Right: lease.RightSole, Automatic: r.Mode == pair.ModeAutomatic, Longest: r.LongestLease, Name: r.Name,
		Timing: lease.Timing{Heartbeat: r.Policy.Heartbeat, Lease: r.Policy.Lease, Guard: r.Policy.Guard,
			MirrorTimeout: r.Policy.MirrorTimeout},
		Peer:  convertMember(peer),
		Lease: a.Lease, Refused: string(a.Refused), Released: released,
		PartnerIncarnation: a.PartnerIncarnation, Challenge: uint64(a.Challenge),
		Hosts: buildRoster(&r), Strict: r.Policy.Strict, Task: a.Task, Marks: a.Marks,
		LeaveSick: r.Policy.Health.LeaveSick, MirrorLagTimeout: r.Policy.Health.MirrorLagTimeout,
		Site: lease.SiteOrder{Limit: r.Policy.SiteLimit, Standby: string(a.SiteCandidate), Armed: r.SiteStandby != "",
			Withheld: r.SiteLeasesWithheld()},
	}
	if r.Right == pair.RightLeased {
		msg.Right = lease.RightLeased
	}
	if p := r.Procedure; p != nil {
		// It fails, with no order, for the kinds that a node does not send.
		msg.Ask, _ = link.ProcedureOrder(witnessv1.ProcedureKind(p.Kind), witnessv1.ProcedureStep(p.Step))
		msg.AskEpoch = p.Epoch
	}
	return msg
}

// Contested converts the witness's rejection of an incarnation. It returns false for any other response.
func Contested(a pair.Answer, sent lease.Instant) (lease.Contested, bool) {
	return lease.Contested{Sent: sent, IncumbentAge: a.IncumbentAge}, a.Refused == pair.ReasonDuplicateHost
}

func convertMember(m pair.Member) lease.Peer {
	return lease.Peer{Host: string(m.Host), Instance: m.Instance, LinkAddress: m.LinkAddress,
		ServiceAddress: m.ServiceAddress, SystemID: m.SystemID}
}

// buildRoster lists all hosts of a pair with replicas. The members count as spares.
func buildRoster(r *pair.Record) *lease.Roster {
	if r.Replicas == nil {
		return nil
	}
	var roster lease.Roster
	for _, m := range r.Hosts() {
		c, replica := r.Replicas.Find(m.Host)
		roster = append(roster, lease.Host{Peer: convertMember(m), Spare: c.Spare || !replica, Delay: c.Delay})
	}
	return &roster
}
