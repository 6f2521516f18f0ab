package rpc

import (
	"net"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Whatever a peer can make grow has a bound.
const (
	maxMessage  = 4 << 20 // bytes; a batch of a relay is the largest
	maxSessions = 100_000 // agent sessions on one node: 50,000 hosts have two each
	maxOfHost   = 16      // of them for one host: an agent has one, and new ones beside some that are dead
	maxPairs    = 50_000  // of the witness
	maxStreams  = 4096    // of one connection without TLS: a test may put many agents on one
	maxReports  = 256     // instances of one host
	maxList     = 200     // of what one instance says in one list, for people
	maxName     = 63      // ids of tokens, and what engines and hooks call a state; for names see checkName
	maxWord     = 255     // addresses, ids, versions
	maxText     = 1024    // what people or engines say
	maxHooks    = 8       // of one report
	maxCommand  = 150     // bytes of a hook's command, or of a rescue's statement
	maxHookText = 300     // bytes of what a hook printed
	maxEvents   = 1000    // of one answer
	sessionRoom = 16      // answers that wait for one slow session
	relayRoom   = 100_000 // answers that wait for one slow relay
	pairsAtOnce = 200     // of one message of a watch
	maxBeat     = 1 << 20 // bytes of one heartbeat
	batchSize   = 1 << 20 // bytes of a relay's batch, roughly: with one more heartbeat it is still below maxMessage
	snapshotRun = 256 << 10
)

const (
	// patience is how long a call waits for a leader: a new one is found in about a second.
	patience = 2 * time.Second
	// again is how soon a call looks for the leader again.
	again = 25 * time.Millisecond
	// alive is how soon a peer that vanished without a word is given up, on both sides.
	alive = 10 * time.Second
	// hostPingTime is the silence after which an agent is pinged. Agents ping sooner by themselves, and each ping costs
	// a node as much as a heartbeat.
	hostPingTime = 150 * time.Second
)

// cut shortens what an agent says for people; a long complaint is no reason not to hear the agent.
func cut(s string) string { return cutTo(s, maxText) }

// cutTo never leaves half a character: protobuf refuses it.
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

// checkName refuses a name that a shell, a file system or a table would trip over.
func checkName(what, s string) *pair.Refusal {
	if err := identity.CheckName(what, s); err != nil {
		return badRequest("", "%v", err)
	}
	return nil
}

// checkLength refuses what is longer than any honest value.
func checkLength(what, s string, limit int) *pair.Refusal {
	if len(s) <= limit {
		return nil
	}
	return badRequest("", "%s is longer than %d bytes", what, limit)
}

// checkAddress refuses what nobody could dial.
func checkAddress(what, s string) *pair.Refusal {
	host, port, err := net.SplitHostPort(s)
	if err != nil || host == "" || port == "" || len(s) > maxWord {
		return badRequest("give it as host:port", "%s %q is not valid", what, s)
	}
	return nil
}

// batches calls send with pieces of all that are not much larger than batchSize, until it fails.
func batches[M proto.Message](all []M, send func([]M) error) error {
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
