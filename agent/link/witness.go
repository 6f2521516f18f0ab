package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/drill"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/agent/routing/vip"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// WitnessOptions configures a [Witness]. Callbacks run concurrently on the sessions' goroutines; one that blocks
// stalls only its own session.
type WitnessOptions struct {
	Host        string // this host's name in pairs
	AgentID     string // permanent ID of the agent's state directory
	Start       string // identifies this agent process
	Incarnation string // identifies this boot of this machine
	Version     string
	HTTPAddress string // of the agent's own HTTP endpoints; may be empty

	Endpoints []string           // host:port of nodes; the others are learned from them
	NodesFile string             // where learned nodes are saved, see KnownNodes; empty: nowhere
	Dial      transport.DialFunc // nil: TCP
	Logger    *slog.Logger       // nil: none
	// Identity authenticates this host; nil disables authentication.
	Identity *identity.Keeper
	// NewClient is for the benchmark, which runs thousands of agents in one process. The default is grpc-go's
	// client.
	NewClient transport.ClientFunc
	// ClusterNode marks a host that no partner can grant a lease. It dials without waiting for a slow node or for the
	// rest of a large fleet.
	ClusterNode bool

	OnAnswer func(Answer)
	// OnNudge requests an immediate heartbeat. Several nodes may relay the same nudge. May be nil.
	OnNudge func()
	// OnState is called when a session's state changes or it comes up. Heartbeats are dropped while no session is
	// up, so the caller should send one when the first comes up. May be nil.
	OnState func(SessionState)
}

// PairReport is one instance's part of a heartbeat: the report, and the state of the agent's other parts, each in the
// type of the part that produces it.
type PairReport struct {
	lease.Report
	Member Member
	// Hooks are the hook results that the witness has not confirmed, oldest first. The caller limits their number.
	Hooks         []hook.Result
	Shared        engine.SharedState // the result of applying shared settings
	Drill         drill.State
	Addresses     []vip.Address // the instance's virtual IPs
	Program       ProgramState
	Risks         []lease.Warning          // what a guarantee needs and the host lacks; no operation is refused for them
	SettingsCheck *protocol.SettingsResult // of the dry run that the witness asks for, or nil
}

// ProgramOrder asks for a program by its name in this host's configuration. It is run once for each campaign.
type ProgramOrder struct{ Campaign, Program string }

// ProgramState is a program's progress. It is zero if none was ever requested.
type ProgramState struct {
	Order  ProgramOrder
	Ended  bool
	OK     bool   // exit status 0 within its time limit
	Detail string // the exit status and the tail of the output
}

// Member describes an agent and one of its instances to the witness.
type Member struct {
	Host           string
	Instance       string
	LinkAddress    string
	ServiceAddress string
	Engine         string
	SystemID       string
	Place          []string // topology labels, each KEY=VALUE
}

// Heartbeat carries the reports and requests for all pairs of this host.
type Heartbeat struct {
	Sequence  uint64 // starts at 1 in each agent process and increases with every heartbeat
	TermHeard uint64
	Pairs     []PairReport
	// ReportInterval announces the maximum time until the next heartbeat. 0 means a third of a lease.
	ReportInterval time.Duration
	// Cluster is the report of a cluster node, or nil. It is read-only.
	Cluster *witnessv1.ClusterReport
}

// PairAnswer is the witness's answer for one pair.
type PairAnswer struct {
	Pair     string
	Name     string
	Instance string // on this host
	// Mute means that the witness withholds the pair's state, or that part of it was not understood. Message then has
	// only Term, Name and Refused, for display, and must not be passed to lease.Step.
	Mute bool
	// Message has a zero Sent, because only the sender knows when the heartbeat was sent (rule R1).
	Message lease.WitnessResponse
	// HooksRecorded is the sequence up to which this agent process's hook results are recorded. It is valid even
	// in a mute answer.
	HooksRecorded uint64
	// IncumbentAge is that of [lease.Contested], in a mute answer that is refused with [lease.RefusedDuplicate].
	IncumbentAge time.Duration
	// Shared holds the pair's shared settings; nil if this host has reported the current revision.
	Shared *engine.Shared
	Drill  drill.Order // this host's task in the running drill
	// Run is the program to run now, or zero.
	Run ProgramOrder
	// SettingsCheck is the dry run that the witness asks for, or nil.
	SettingsCheck *protocol.SettingsOrder
}

// Answer answers one heartbeat. The same heartbeat may be answered over several nodes.
type Answer struct {
	Node     string // the node that delivered it
	Sequence uint64 // of a heartbeat that was passed to Send
	Term     uint64
	Pairs    []PairAnswer
	Removed  []string // IDs of pairs to forget; the only signal that a pair was removed
	// Superseded lists those of Removed whose last primary is another host.
	Superseded []string
	// ReportInterval is how often to report while no pair is urgent. 0 means the policies' heartbeat interval.
	ReportInterval time.Duration
	// Cluster is the answer to a cluster node, or nil. The receiver must validate it.
	Cluster *witnessv1.ClusterAnswer
	// HighestSequence is the highest one that the leader has from this agent process, if that is above Sequence.
	HighestSequence uint64
}

// Witness maintains sessions with the witness nodes: normally the leader and one reserve, or all nodes while no
// leader is known.
type Witness struct {
	options  WitnessOptions
	hello    *witnessv1.SessionRequest
	problems problemLog
	running  sync.WaitGroup             // one for each session
	welcomes transport.Outbox[struct{}] // signaled on each Welcome
	reviews  transport.Outbox[struct{}] // signaled after reconcileSessions

	mu       sync.Mutex
	sessions map[string]*session // by endpoint
	// preferred is the live session that first delivered the newest answer, or the leader's if it delivered that
	// answer too. If nil, heartbeats use all sessions.
	preferred          *session
	answered           uint64    // sequence of the newest answer
	answeredAtLastSend uint64    // answered at the time of the last Send
	sent               uint64    // the newest passed to Send
	idle               bool      // Heartbeat.isIdle of the last Send
	leader             string    // the last reported leader; empty if none
	viaFollowerSince   time.Time // since when a non-leader is preferred, or zero
	missed             int       // heartbeats in a row without an answer
	generation         uint64    // the highest that any node has reported

	reportInterval time.Duration // the latest from the witness
	noDialUntil    time.Time     // applies while a session is up
	dialTimer      *time.Timer   // runs dialIfNeededLocked
}

// NewWitness prepares the sessions; Run opens them.
func NewWitness(o WitnessOptions) *Witness {
	if o.Dial == nil {
		o.Dial = transport.DialTCP
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnNudge == nil {
		o.OnNudge = func() {}
	}
	if o.OnState == nil {
		o.OnState = func(SessionState) {}
	}
	return &Witness{
		options: o,
		hello: &witnessv1.SessionRequest{Message: &witnessv1.SessionRequest_Hello{Hello: &witnessv1.Hello{
			Host: wire.ToUTF8(o.Host), AgentId: wire.ToUTF8(o.AgentID), Start: wire.ToUTF8(o.Start),
			Version:     wire.ToUTF8(o.Version),
			HttpAddress: wire.ToUTF8(o.HTTPAddress), Incarnation: wire.ToUTF8(o.Incarnation),
		}}},
		problems: problemLog{log: o.Logger},
		welcomes: transport.NewOutbox[struct{}](),
		reviews:  transport.NewOutbox[struct{}](),
		sessions: map[string]*session{},
	}
}

// Run maintains the sessions until ctx is canceled. It fails only on invalid options. Call it once.
func (w *Witness) Run(ctx context.Context) error {
	if err := w.options.check(); err != nil {
		return fmt.Errorf("sessions with the witness: %w", err)
	}
	w.mu.Lock()
	for _, endpoint := range w.options.Endpoints {
		if w.sessions[endpoint] == nil {
			w.addSessionLocked(ctx, endpoint, true)
		}
	}
	w.startDialerLocked()
	w.mu.Unlock()
	if w.options.NodesFile != "" {
		w.running.Go(func() { w.keepKnownNodes(ctx) })
	}
	for {
		select {
		case <-w.welcomes:
			w.reconcileSessions(ctx)
			w.reviews.Put(struct{}{})
		case <-ctx.Done():
			w.running.Wait()
			return nil
		}
	}
}

func (o *WitnessOptions) check() error {
	if len(o.Endpoints) == 0 {
		return errors.New("no endpoints")
	}
	for _, endpoint := range o.Endpoints {
		if err := transport.CheckAddress(endpoint); err != nil {
			return err
		}
	}
	return cmp.Or(transport.CheckName("host", o.Host), transport.CheckName("agent id", o.AgentID),
		transport.CheckName("start", o.Start))
}

// Send sends a heartbeat through the preferred node, or through all nodes if there is none or an answer is
// overdue. It never blocks. It skips sessions that are down, because the report would be stale when they
// reconnect.
func (w *Witness) Send(h Heartbeat, overdue bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent = max(w.sent, h.Sequence)
	if !w.connectedLocked() {
		return
	}
	only := w.routeLocked(&h, overdue)
	w.idle = h.isIdle()
	m := heartbeatRequest(h) // shared by all sessions, read-only
	for _, s := range w.sessions {
		if s.isUp() && (only == nil || s == only) {
			s.out.Put(m)
		}
	}
}

// handleNudge asks for a heartbeat. An idle host ignores a broadcast, unless the former leader left a report
// unanswered.
func (w *Witness) handleNudge(m *witnessv1.Nudge) {
	w.mu.Lock()
	ignore := m.GetBroadcast() && w.idle && w.answered == w.sent
	w.mu.Unlock()
	if !ignore {
		w.options.OnNudge()
	}
}

// recordAnswer updates routing, and rejects an answer to a heartbeat that was never sent.
func (w *Witness) recordAnswer(s *session, m *witnessv1.Answer) error {
	sequence := m.GetSequence()
	w.mu.Lock()
	defer w.mu.Unlock()
	if sequence == 0 || sequence > w.sent {
		return transport.Malformed("answer to heartbeat %d, the newest is %d", sequence, w.sent)
	}
	if first := sequence > w.answered; s.isUp() && (first || (sequence == w.answered && s.node == w.leader)) {
		w.preferred = s // prefer the leader even if a follower was faster, to spare that follower the relaying
	}
	w.answered = max(w.answered, sequence)
	w.reportInterval = reportInterval(m)
	if w.missed > 0 {
		w.missed = 0
		w.closeExtraSessionsLocked()
	}
	return nil
}
