package rpc

import (
	"net"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Limits on everything that a peer can grow.
const (
	maxMessage  = 4 << 20 // a relay batch is the largest message
	maxSessions = 100_000 // agent sessions on one node: 50,000 hosts have two each
	maxOfHost   = 16      // an agent has one, plus replacements for dead ones
	maxPairs    = 50_000  // per witness
	maxStreams  = 4096    // per connection without TLS, which tests share between many agents
	maxReports  = 256     // instances per host
	maxList     = 200     // entries in each list of a report
	maxName     = 63      // bytes of token ids, warning codes and hook events
	maxWord     = 255     // bytes of addresses, ids and versions
	maxText     = 1024    // bytes of free text
	maxHooks    = 8       // per report
	maxCommand  = 150     // bytes of a hook's command, or of a rescue's statement
	maxHookText = 300     // bytes of a hook's output
	maxEvents   = 1000    // per response
	sessionRoom = 16      // answers queued for a slow session
	relayRoom   = 100_000 // answers queued for a slow relay
	pairsAtOnce = 200     // in a watch
	maxBeat     = 1 << 20
	batchSize   = 1 << 20 // soft limit: with one more heartbeat a relay batch still fits a message
	snapshotRun = 256 << 10
)

const (
	// patience is how long a call waits for a leader. An election takes about a second.
	patience = 2 * time.Second
	// again is how often a waiting call checks for a leader.
	again = 25 * time.Millisecond
	// alive is the ping interval with which both sides detect a dead peer.
	alive = 10 * time.Second
	// hostPingTime is the idle time after which a node pings an agent. Agents ping sooner themselves, and a ping
	// costs a node as much as a heartbeat.
	hostPingTime = 150 * time.Second
)

// cut shortens free text. A long error message is no reason to refuse an agent's report.
func cut(s string) string { return cutTo(s, maxText) }

// cutTo shortens s to at most limit bytes at a character boundary, because protobuf refuses invalid UTF-8.
func cutTo(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	end := limit
	for end > 0 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}

// checkName refuses a name that is unsafe in a shell, a file name or a table.
func checkName(what, s string) *pair.Refusal {
	if err := identity.CheckName(what, s); err != nil {
		return badRequest("", "%v", err)
	}
	return nil
}

// checkLength refuses a value longer than limit bytes.
func checkLength(what, s string, limit int) *pair.Refusal {
	if len(s) <= limit {
		return nil
	}
	return badRequest("", "%s is longer than %d bytes", what, limit)
}

// checkAddress refuses an address that is not host:port.
func checkAddress(what, s string) *pair.Refusal {
	host, port, err := net.SplitHostPort(s)
	if err != nil || host == "" || port == "" || len(s) > maxWord {
		return badRequest("use host:port", "%s %q is not valid", what, s)
	}
	return nil
}

// sendBatches sends messages in batches of about limits.BatchBytes, and stops at the first error.
func sendBatches[M proto.Message](all []M, send func([]M) error) error {
	start, size := 0, 0
	for i, m := range all {
		size += proto.Size(m)
		if size < batchSize && i < len(all)-1 {
			continue
		}
		if err := send(all[start : i+1]); err != nil {
			return err
		}
		start, size = i+1, 0
	}
	return nil
}
