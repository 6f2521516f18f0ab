// Package limits bounds the resources that a peer can use on a node: sizes, counts, rates and timeouts. It also
// validates and truncates untrusted input.
package limits

import (
	"net"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// Limits on everything that a peer can grow.
const (
	MessageBytes       = 4 << 20 // a relay batch is the largest message
	SessionsPerNode    = 100_000 // agent sessions on one node: 50,000 hosts have two each
	SessionsPerHost    = 16      // an agent has one, plus replacements for dead ones
	MaxPairs           = 50_000  // per witness
	MaxClusters        = 1000    // per witness: their hosts always report at the full rate
	MaxStreams         = 4096    // per connection without TLS, which tests share between many agents
	MaxReports         = 256     // instances per host
	MaxList            = 200     // entries in each list of a report
	NameBytes          = 63      // bytes of token ids, warning codes and hook events
	IDBytes            = 255     // bytes of addresses, ids and versions
	TextBytes          = 1024    // bytes of free text
	MaxHooks           = 8       // per report
	CommandBytes       = 150     // bytes of a hook's command, or of a rescue's statement
	OutputBytes        = 300     // bytes of a hook's output
	MaxEvents          = 1000    // per response
	SessionQueue       = 16      // answers queued for a slow session
	RelayQueue         = 100_000 // answers queued for a slow relay
	PairsPerMessage    = 200     // in a watch
	HeartbeatBytes     = 1 << 20
	BatchBytes         = 1 << 20 // soft limit: with one more heartbeat a relay batch still fits a message
	CertRequestBytes   = 16 << 10
	SnapshotChunkBytes = 256 << 10
)

const (
	// LeaderWaitTimeout is how long a call waits for a leader. An election takes about a second.
	LeaderWaitTimeout = 2 * time.Second
	// LeaderRetryInterval is how often a waiting call checks for a leader.
	LeaderRetryInterval = 25 * time.Millisecond
	// KeepaliveInterval is the ping interval with which both sides detect a dead peer.
	KeepaliveInterval = 10 * time.Second
	// HostPingInterval is the idle time after which a node pings an agent. Agents ping sooner themselves, and a ping
	// costs a node as much as a heartbeat.
	HostPingInterval = 150 * time.Second
)

// TruncateText shortens free text. A long error message is no reason to refuse an agent's report.
func TruncateText(s string) string { return Truncate(s, TextBytes) }

// Truncate shortens s to at most limit bytes at a character boundary, because protobuf refuses invalid UTF-8.
func Truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	end := limit
	for end > 0 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}

// CheckName refuses a name that is unsafe in a shell, a file name or a table.
func CheckName(what, s string) *pair.Refusal {
	if err := protocol.CheckName(what, s); err != nil {
		return apierr.BadRequest("", "%v", err)
	}
	return nil
}

// CheckLength refuses a value longer than limit bytes.
func CheckLength(what, s string, limit int) *pair.Refusal {
	if len(s) <= limit {
		return nil
	}
	return apierr.BadRequest("", "%s is longer than %d bytes", what, limit)
}

// CheckAddress refuses an address that is not host:port.
func CheckAddress(what, s string) *pair.Refusal {
	host, port, err := net.SplitHostPort(s)
	if err != nil || host == "" || port == "" || len(s) > IDBytes {
		return apierr.BadRequest("use host:port", "%s %q is not valid", what, s)
	}
	return nil
}

// PeerTimeout limits one attempt to reach a node. A call that waits for a leader retries.
const PeerTimeout = 500 * time.Millisecond

// OneLine collapses runs of whitespace and unprintable characters into one space.
func OneLine(s string) string {
	unseen := func(c rune) bool { return unicode.IsSpace(c) || !unicode.IsPrint(c) }
	if !strings.ContainsFunc(s, func(c rune) bool { return c != ' ' && unseen(c) }) {
		return s
	}
	return strings.Join(strings.FieldsFunc(s, unseen), " ")
}

// TruncateRefusal shortens a refusal to fit into gRPC headers or a relay batch.
func TruncateRefusal(r *pair.Refusal) *pair.Refusal {
	return &pair.Refusal{Reason: r.Reason, Detail: TruncateText(r.Detail), Do: TruncateText(r.Do)}
}
