package arbiter

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Agent is how an agent introduces itself.
type Agent struct {
	Host        pair.HostID
	ID          string // of its state directory, for ever
	Start       string // of this start
	Version     string
	HTTPAddress string
	Incarnation string // of this boot of its machine; empty: the agent is of an earlier release
	Address     string // where it connects from, as its node saw it
}

// Report is what an agent says of one instance and, if it knows of one, its pair. Host, Start, Sequence and
// TermHeard of the report are filled in by the term.
type Report struct {
	Pair  pair.ID
	Said  pair.Report
	Hooks []pair.Hook // of that pair; none without one
	// Program is the one that the host ran last for a campaign, the same in all its reports.
	Program campaign.Program
}

// Heartbeat is what an agent says of all its instances at one moment.
type Heartbeat struct {
	Sequence  uint64
	TermHeard pair.Term
	Reports   []Report
	// Pulses are what has changed since in each of the reports, which several heartbeats share then; nil: nothing has.
	Pulses []pair.Pulse
	// NeedsLease says that a database may stop if the answer is late. Such heartbeats are handled first.
	NeedsLease bool
	// ReportInterval is as in [pair.Report.Interval].
	ReportInterval time.Duration
}

// Said is what the heartbeat says of one instance.
func (hb *Heartbeat) Said(i int) pair.Report {
	said := hb.Reports[i].Said
	if hb.Pulses != nil {
		p := hb.Pulses[i]
		said.Promise, said.Engine.Position, said.Shown = p.Promise, p.Position, p.Shown
	}
	return said
}

// ProgramOrder is a program that a host shall run, once for each campaign.
type ProgramOrder struct{ Campaign, Program string }

// PairAnswer is what the witness says of one pair to one of its hosts.
type PairAnswer struct {
	Record   *pair.Record // nobody changes it
	Lease    time.Duration
	Refused  pair.Reason
	Mute     bool
	Released pair.Epoch // highest epoch of which the witness has heard the release
	// HooksRecorded is up to which sequence the hooks of this start of the agent are in the history.
	HooksRecorded uint64
	// Shared is the revision of what is set for both hosts that the host says to have.
	Shared pair.Revision
	Run    ProgramOrder // zero: no program is to run on the host
	// MirrorDrained asks the primary to release commits and not to arm.
	MirrorDrained bool
	// IncumbentAge, PartnerIncarnation and Challenge are those of [pair.Answer].
	IncumbentAge       time.Duration
	PartnerIncarnation string
	Challenge          pair.Instant
}

// Answer answers one heartbeat.
type Answer struct {
	Sequence uint64
	Term     pair.Term
	Pairs    []PairAnswer
	// Removed are the pairs of the heartbeat that do not name the host any more.
	Removed []pair.ID
	// ReportInterval is how often a host reports while it is not urgent; 0: as often as its policies say.
	ReportInterval time.Duration
	// Slower takes its place for agents of earlier releases, see [Slower].
	Slower int
	// Rest is never set by a term: ReportInterval has replaced it.
	Rest bool
}

// Sender sends to an agent. It is called on the term's goroutine and must not block.
type Sender interface {
	Answer(Answer)
	Nudge()
	// End refuses the session: another agent has the host, or a newer start of the same one.
	End(*pair.Refusal)
}

// The reasons of the arbiter, beside those of package pair.
const (
	// ReasonHostClaimed refuses an agent for whose host another agent speaks.
	ReasonHostClaimed pair.Reason = "HOST_CLAIMED"
	// ReasonSessionReplaced ends the session of an earlier start of an agent.
	ReasonSessionReplaced pair.Reason = "SESSION_REPLACED"
	// ReasonTooManySessions refuses an agent that has many already, and any when there are too many hosts.
	ReasonTooManySessions pair.Reason = "TOO_MANY_SESSIONS"
	// ReasonGivenUp is for the history: whoever asked does not wait for the answer any more, and nothing was changed.
	ReasonGivenUp pair.Reason = "GIVEN_UP"
)

const (
	// claimTime is how long an agent that fell silent keeps its host against another one with the same name:
	// long enough for any restart of the agent's connection, short enough for a host that is rebuilt.
	claimTime = 10 * time.Second
	// sessionsPerHost allows a session by every node of the witness, twice.
	sessionsPerHost = 16
	// hostsLimit bounds what strangers can make the term remember.
	hostsLimit = 200_000
	// forgetTime is when a host without a session and without a pair is forgotten.
	forgetTime = time.Minute
)

// host is what the term knows of one host's agent.
type host struct {
	pairs    []*pairState // the pairs that name the host, by id
	sessions []*session
	// agent speaks for the host: the one whose heartbeat came last, of the newest start. Zero: none yet.
	agent    Agent
	order    uint64 // of the first session of that start
	heard    pair.Instant
	interval time.Duration // that it announced then
	said     []Report      // then, of all its instances
	// program is what the agent says of the program that it ran last for a campaign.
	program        campaign.Program
	heartbeatQuota *rate.Limiter // see beatGap
}

// reporting reports whether the host's agent has not been silent for longer than it may.
func (h *host) reporting(now pair.Instant) bool { return now.Sub(h.heard) < h.interval+claimTime }

// Session is one session of an agent's in a term.
type Session interface {
	// Heartbeat receives a heartbeat, without waiting. It takes the place of an older one of the session that was not
	// heard yet: it says all that one said. It is false if it was dropped, for want of room or because the term has
	// ended; the agent will send another.
	Heartbeat(Heartbeat) bool
	Leave()
}

type session struct {
	term   *Term
	agent  Agent
	out    Sender
	order  uint64
	host   *host // nil until it has been admitted
	closed bool  // it was refused or has left, and is not admitted any more

	mu   sync.Mutex
	said bool // there is a heartbeat that was not heard yet, and the session is in line for it
	last beat // that heartbeat

	// Of the loop: the questions of this session that wait for their confirmation, and the newest of them.
	waits  int
	newest *question
}

func (t *Term) host(id pair.HostID) *host {
	h := t.hosts[id]
	if h == nil {
		h = &host{heartbeatQuota: rate.NewLimiter(rate.Every(beatGap), beatBurst)}
		t.hosts[id] = h
	}
	return h
}

// Join begins an agent's session. The term learns of it with its first heartbeat, and may end it then: after a change
// of leader thousands come by one relay, and none may wait for the one before.
func (t *Term) Join(agent Agent, out Sender) Session {
	return &session{term: t, agent: agent, out: out}
}

// admit says whether a session that speaks is one of its host's, and ends it if it cannot become one.
func (t *Term) admit(s *session) bool {
	if s.host == nil && !s.closed {
		if bad := t.join(s); bad != nil {
			s.closed = true
			s.out.End(bad)
		}
	}
	return s.host != nil
}

func (t *Term) join(s *session) *pair.Refusal {
	h := t.hosts[s.agent.Host]
	switch {
	case h == nil && len(t.hosts) >= hostsLimit:
		return &pair.Refusal{Reason: ReasonTooManySessions, Detail: "the witness has too many hosts",
			Do: "stop the agents of hosts that are in no pair"}
	case h == nil:
		h = t.host(s.agent.Host)
	case len(h.sessions) >= sessionsPerHost:
		return &pair.Refusal{Reason: ReasonTooManySessions,
			Detail: fmt.Sprintf("host %s has %d sessions", s.agent.Host, len(h.sessions)), Do: "run one agent"}
	}
	if bad := h.claimed(s.agent, t.now); bad != nil {
		return bad
	}
	t.joined++
	s.order, s.host = t.joined, h
	h.sessions = append(h.sessions, s)
	return nil
}

// claimed refuses an agent while another one speaks for the host: with two, either could make the witness
// believe what the other has not promised.
func (h *host) claimed(agent Agent, now pair.Instant) *pair.Refusal {
	if h.agent.ID == "" || h.agent.ID == agent.ID || !h.reporting(now) {
		return nil
	}
	return &pair.Refusal{
		Reason: ReasonHostClaimed,
		Detail: fmt.Sprintf("another agent (id %s) speaks for host %s", h.agent.ID, agent.Host),
		Do: "give each agent a host name of its own, or stop the other agent and wait " +
			(h.interval + claimTime).String(),
	}
}

// Leave ends the session, for the agent has left.
func (s *session) Leave() {
	s.term.send(s.term.ctx, func() { s.term.leave(s) })
}

func (t *Term) leave(s *session) {
	s.closed = true
	if s.host != nil {
		s.host.sessions = slices.DeleteFunc(s.host.sessions, func(other *session) bool { return other == s })
	}
}

// speaks says whether a heartbeat comes from the agent that speaks for the host, and makes the newest start
// that one. Of two starts that both send, the one that came later is the newer one.
func (t *Term) speaks(h *host, b beat) bool {
	s := b.session
	switch {
	case h.agent.ID == s.agent.ID && h.agent.Start == s.agent.Start:
		return true
	case !slices.Contains(h.sessions, s):
		return false // was ended already
	case h.claimed(s.agent, b.receipt) != nil:
		t.end(h, h.claimed(s.agent, b.receipt), func(other *session) bool { return other == s })
		return false
	case h.agent.ID == s.agent.ID && s.order < h.order:
		t.end(h, replaced(s.agent.Host), func(other *session) bool { return other == s })
		return false
	}
	h.agent, h.order = s.agent, s.order
	t.end(h, replaced(s.agent.Host), func(other *session) bool {
		return other.order < s.order && (other.agent.ID != s.agent.ID || other.agent.Start != s.agent.Start)
	})
	return true
}

// isRival reports whether a heartbeat comes from an incarnation of the host that none of its pairs listens to (rule
// R17). The pairs refuse it; it does not speak for the host, and ends none of the incumbent's sessions.
func (t *Term) isRival(h *host, b *beat) bool {
	agent := b.session.agent
	if agent.Incarnation == "" || agent.Incarnation == h.agent.Incarnation {
		return false
	}
	rival := false
	for i := range b.Reports {
		if ps := h.find(agent.Host, &b.Reports[i]); ps != nil {
			if report := heardAs(b, i, ps.record.ID); pair.Admits(*ps.record, &ps.watch, &report, b.receipt) {
				return false
			}
			rival = true
		}
	}
	return rival
}

func replaced(host pair.HostID) *pair.Refusal {
	return &pair.Refusal{
		Reason: ReasonSessionReplaced, Detail: fmt.Sprintf("a newer start of the agent speaks for host %s", host),
	}
}

// end refuses some of a host's sessions.
func (t *Term) end(h *host, why *pair.Refusal, which func(*session) bool) {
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

// sweep forgets hosts that are in no pair and have no agent.
func (t *Term) sweep(now pair.Instant) {
	for id, h := range t.hosts {
		if len(h.pairs) == 0 && len(h.sessions) == 0 && now.Sub(h.heard) >= forgetTime {
			delete(t.hosts, id)
		}
	}
}
