package leader

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Agent identifies an agent, as sent in its hello.
type Agent struct {
	Host        pair.HostID
	ID          string // permanent id of its state directory
	Start       string // id of this process start
	Version     string
	HTTPAddress string
	Incarnation string // of this boot of its machine
	Address     string // where it connects from, as its node saw it
}

// Report is an agent's report on one instance, and the instance's pair if the agent knows it. The term fills in
// Host, Start, Sequence and TermHeard.
type Report struct {
	Pair  pair.ID
	State pair.Report
	Hooks []pair.Hook // of that pair; none without one
	// Program is the one that the host ran last for a campaign, the same in all its reports.
	Program campaign.Program
	// SettingsCheck is the result of a dry run, or nil.
	SettingsCheck *protocol.SettingsResult
}

// Heartbeat holds an agent's reports on all its instances at one moment.
type Heartbeat struct {
	Sequence  uint64
	TermHeard pair.Term
	Reports   []Report
	// NeedsLease is set if a late answer can stop a database or cost a quorum. Such heartbeats are handled first.
	NeedsLease bool
	// ReportInterval is as in [pair.Report.Interval].
	ReportInterval time.Duration
	// Cluster is nil unless the agent serves corosync-qdevice.
	Cluster *ClusterReport
}

// ProgramOrder orders a host to run a program, once per campaign.
type ProgramOrder struct{ Campaign, Program string }

// PairAnswer is the part of an Answer that concerns one pair.
type PairAnswer struct {
	Record   *pair.Record // read-only
	Lease    time.Duration
	Refused  pair.Reason
	Mute     bool
	Released protocol.Epoch // highest epoch that is known to be released
	// HooksRecorded is the highest hook sequence of this agent start that is in the history.
	HooksRecorded uint64
	// Shared is the revision of the shared settings that the host has reported.
	Shared protocol.Revision
	Run    ProgramOrder // zero: no program is to run on the host
	// MirrorDrained asks the primary to release commits and not to arm.
	MirrorDrained bool
	// IncumbentAge, PartnerIncarnation, Challenge, SiteCandidate and Task are those of [pair.Answer].
	IncumbentAge       time.Duration
	PartnerIncarnation string
	Challenge          pair.Instant
	SiteCandidate      pair.HostID
	Task               protocol.TaskOrder
	// Marks and LocalDataCheck are as in [pair.Answer].
	Marks          lineage.Marks
	LocalDataCheck pair.LocalDataCheck
	// SettingsCheck is the dry run that the host is to do, or nil.
	SettingsCheck *protocol.SettingsOrder
}

// Answer answers one heartbeat.
type Answer struct {
	Sequence uint64
	Term     pair.Term
	Pairs    []PairAnswer
	// Removed lists the reported pairs that no longer include the host.
	Removed []pair.ID
	// Superseded lists those of Removed whose last primary is another host.
	Superseded []pair.ID
	// ReportInterval is how often a host reports while nothing is urgent; 0 means the interval of its policies.
	ReportInterval time.Duration
	// Cluster is nil unless the host is a node of a cluster.
	Cluster *ClusterAnswer
	// HighestSequence is the highest one received from this start, if that is above Sequence (rule R31).
	HighestSequence uint64
}

// Sender sends to an agent. It is called on the term's goroutine and must not block.
type Sender interface {
	Answer(Answer)
	Nudge()
	// End closes the session, for example because another agent or a newer start has taken over the host.
	End(*pair.Refusal)
}

// Refusal reasons of the leader, in addition to those of package pair.
const (
	// ReasonHostClaimed refuses an agent whose host name another agent is using.
	ReasonHostClaimed pair.Reason = "HOST_CLAIMED"
	// ReasonSessionReplaced ends the session of an earlier start of an agent.
	ReasonSessionReplaced pair.Reason = "SESSION_REPLACED"
	// ReasonTooManySessions refuses a session above the limit per host, or above the limit on hosts.
	ReasonTooManySessions pair.Reason = "TOO_MANY_SESSIONS"
	// ReasonGivenUp records in the history that the caller stopped waiting. Nothing was changed.
	ReasonGivenUp pair.Reason = "GIVEN_UP"
)

const (
	// hostClaimTimeout is how long an unreachable agent keeps its host name against another agent: long enough for any
	// reconnect, and short enough for a rebuilt host.
	hostClaimTimeout = 10 * time.Second
	// maxSessionsPerHost allows two sessions through every node.
	maxSessionsPerHost = 16
	// maxHosts bounds the memory that unknown hosts can use.
	maxHosts = 200_000
	// idleHostTimeout is when a host without a session and without a pair is forgotten.
	idleHostTimeout = time.Minute
)

// host is the term's state of one host and its agent.
type host struct {
	pairs    []*pairState  // the pairs that name the host, by id
	cluster  *clusterState // nil: the host is in none
	sessions []*session
	// agent is the active agent: the newest start that has sent a heartbeat. It is zero until then.
	agent         Agent
	order         uint64 // of the first session of that start
	lastHeartbeat pair.Instant
	interval      time.Duration // announced in the last heartbeat
	lastReports   []Report      // of the last heartbeat
	// program is the reported state of the host's last campaign program.
	program        campaign.Program
	heartbeatQuota *rate.Limiter // see minHeartbeatInterval
	sequences      timing.Sequences
}

func (h *host) isInUse() bool { return len(h.pairs) > 0 || h.cluster != nil }

// isReporting reports whether the host's last heartbeat is recent enough to keep its claim on the name.
func (h *host) isReporting(now pair.Instant) bool {
	return now.Sub(h.lastHeartbeat) < h.interval+hostClaimTimeout
}

// Session is an agent's session in a term.
type Session interface {
	// Heartbeat queues a heartbeat without blocking, and replaces an older one that is still queued. It returns
	// false if the queue is full or the term has ended; the agent will send another.
	Heartbeat(Heartbeat) bool
	Leave()
}

type session struct {
	term   *Term
	agent  Agent
	out    Sender
	order  uint64
	host   *host // nil until it has been admitted
	closed bool  // refused or left; never admitted again

	mu     sync.Mutex
	queued bool              // the session is queued with an unhandled heartbeat
	latest receivedHeartbeat // that heartbeat

	// Owned by the loop: the number of this session's unconfirmed requests, and the newest of them.
	unconfirmed int
	newest      *pendingRequest
}

func (t *Term) ensureHost(id pair.HostID) *host {
	h := t.hosts[id]
	if h == nil {
		h = &host{heartbeatQuota: rate.NewLimiter(rate.Every(minHeartbeatInterval), heartbeatBurst)}
		t.hosts[id] = h
	}
	return h
}

// Join opens an agent's session without blocking, because after a leader change thousands arrive through one
// relay. The loop admits or refuses the session at its first heartbeat.
func (t *Term) Join(agent Agent, out Sender) Session {
	return &session{term: t, agent: agent, out: out}
}

// admitSession registers a session with its host on first use, or ends it. It reports whether the session was admitted.
func (t *Term) admitSession(s *session) bool {
	if s.host == nil && !s.closed {
		if bad := t.registerSession(s); bad != nil {
			s.closed = true
			s.out.End(bad)
		}
	}
	return s.host != nil
}

func (t *Term) registerSession(s *session) *pair.Refusal {
	h := t.hosts[s.agent.Host]
	switch {
	case h == nil && len(t.hosts) >= maxHosts:
		return &pair.Refusal{Reason: ReasonTooManySessions, Detail: "the witness has too many hosts",
			Do: "stop the agents of hosts that are in no pair"}
	case h == nil:
		h = t.ensureHost(s.agent.Host)
	case len(h.sessions) >= maxSessionsPerHost:
		return &pair.Refusal{Reason: ReasonTooManySessions,
			Detail: fmt.Sprintf("host %s has %d sessions", s.agent.Host, len(h.sessions)), Do: "run only one agent per host"}
	}
	if bad := h.checkClaim(s.agent, t.now); bad != nil {
		return bad
	}
	t.lastSession++
	s.order = t.lastSession
	s.host = h
	h.sessions = append(h.sessions, s)
	return nil
}

// checkClaim refuses an agent while another one is active for the host. Otherwise one could report a promise that
// the other does not keep.
func (h *host) checkClaim(agent Agent, now pair.Instant) *pair.Refusal {
	if h.agent.ID == "" || h.agent.ID == agent.ID || !h.isReporting(now) {
		return nil
	}
	return &pair.Refusal{
		Reason: ReasonHostClaimed,
		Detail: fmt.Sprintf("another agent (id %s) is reporting for host %s", h.agent.ID, agent.Host),
		Do: "give each agent a unique host name, or stop the other agent and wait " +
			(h.interval + hostClaimTimeout).String(),
	}
}

// Leave closes the session after the agent has disconnected.
func (s *session) Leave() {
	s.term.postToLoop(s.term.ctx, func() { s.term.removeSession(s) })
}

func (t *Term) removeSession(s *session) {
	s.closed = true
	if s.host != nil {
		s.host.sessions = slices.DeleteFunc(s.host.sessions, func(other *session) bool { return other == s })
	}
}

// activateAgent makes the newest start the host's active agent, and reports whether the heartbeat comes from it. Of two
// starts, the one whose session joined later is the newer.
func (t *Term) activateAgent(h *host, b *receivedHeartbeat) bool {
	s := b.session
	switch {
	case h.agent.ID == s.agent.ID && h.agent.Start == s.agent.Start:
		return true
	case !slices.Contains(h.sessions, s):
		return false // already ended
	case h.checkClaim(s.agent, b.receipt) != nil:
		t.endSessions(h, h.checkClaim(s.agent, b.receipt), func(other *session) bool { return other == s })
		return false
	case h.agent.ID == s.agent.ID && s.order < h.order:
		t.endSessions(h, replacedRefusal(s.agent.Host), func(other *session) bool { return other == s })
		return false
	}
	h.agent = s.agent
	h.order = s.order
	t.endSessions(h, replacedRefusal(s.agent.Host), func(other *session) bool {
		return other.order < s.order && (other.agent.ID != s.agent.ID || other.agent.Start != s.agent.Start)
	})
	return true
}

// isRival reports whether a heartbeat comes from an incarnation of the host that none of its pairs admits, or that
// its cluster rejects (rule R17). Such an agent does not become active, and ends none of the incumbent's sessions.
func (t *Term) isRival(h *host, b *receivedHeartbeat) bool {
	agent := b.session.agent
	if agent.Incarnation == "" || agent.Incarnation == h.agent.Incarnation {
		return false
	}
	if h.cluster != nil && !h.cluster.admitsHeartbeat(b) {
		return true
	}
	rival := false
	for i := range b.Reports {
		if ps := h.findPair(agent.Host, &b.Reports[i]); ps != nil {
			if report := reportForPair(b, i, ps.record.ID); pair.Admits(*ps.record, &ps.watch, &report, b.receipt) {
				return false
			}
			rival = true
		}
	}
	return rival
}

func replacedRefusal(host pair.HostID) *pair.Refusal {
	return &pair.Refusal{
		Reason: ReasonSessionReplaced, Detail: fmt.Sprintf("a newer start of the agent is reporting for host %s", host),
	}
}

// endSessions ends the selected sessions of a host.
func (t *Term) endSessions(h *host, why *pair.Refusal, which func(*session) bool) {
	h.sessions = slices.DeleteFunc(h.sessions, func(s *session) bool {
		if !which(s) {
			return false
		}
		t.Logger.Warn("session ended by the witness", "host", string(s.agent.Host), "agent", s.agent.ID,
			"start", s.agent.Start, "reason", string(why.Reason), "detail", why.Detail)
		s.out.End(why)
		return true
	})
}

// forgetIdleHosts forgets hosts that are in no pair or cluster and have no agent.
func (t *Term) forgetIdleHosts(now pair.Instant) {
	for id, h := range t.hosts {
		if !h.isInUse() && len(h.sessions) == 0 && now.Sub(h.lastHeartbeat) >= idleHostTimeout {
			delete(t.hosts, id)
		}
	}
}
