package lease

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// retryDelay is the initial backoff of a failed operation. It is long enough not to flood the log, and short
// enough that a mirror recovers soon after the cause is fixed. Each further failure with the same cause doubles
// it.
const retryDelay = 2 * time.Second

// Limits of the backoff. An attempt that fails within cheapAttempt costs little and is retried often, so that it
// succeeds soon after the partner or the network is back. A clone that fails after an hour has cost the primary
// an hour of disk and network load.
const (
	maxRetryDelay        = time.Minute
	maxCheapRetryDelay   = 8 * time.Second
	maxPromoteRetryDelay = retryDelay // clients cannot write meanwhile
	cheapAttempt         = 10 * time.Second
)

// backoff counts the consecutive failures of one operation. The count restarts when the operation, the epoch, the
// peer or the cause changes.
type backoff struct {
	op    Op
	epoch protocol.Epoch
	peer  Peer
	cause string
	count int
}

// addFailure counts one more failure.
func (t backoff) addFailure(op Op, file File, err string) backoff {
	now := backoff{op: op, epoch: file.Epoch, peer: file.Peer, cause: stableCause(err), count: 1}
	before := t
	before.count = 1
	if before == now {
		now.count = t.count + 1
	}
	return now
}

// nextDelay returns the wait before the next attempt. took is the duration of the failed attempt.
func (t backoff) nextDelay(took time.Duration) time.Duration {
	longest := maxRetryDelay
	switch {
	case t.op == OpPromote:
		longest = maxPromoteRetryDelay
	case t.op == OpHandOver:
		longest = retryDelay // a longer delay would outlast this switchover and hold up the next
	case took < cheapAttempt:
		longest = maxCheapRetryDelay
	}
	return min(retryDelay<<min(t.count-1, maxDoublings), longest)
}

// shouldLog reports whether to log this failure: the first and every eighth. The reported error counts all of
// them.
func (t backoff) shouldLog() bool {
	const nowAndThen = 8
	return t.count == 1 || t.count%nowAndThen == 0
}

// retryText returns a suffix with the failure count and the delay. It is empty for the first failure, which may
// be transient.
func (t backoff) retryText(wait time.Duration) string {
	if t.count == 1 {
		return ""
	}
	return fmt.Sprintf(" (failed %d times, retrying after %v)", t.count, wait)
}

// stableCause returns the part of an error that stays the same between attempts. It drops words that contain
// digits, such as times, WAL positions and process ids.
func stableCause(err string) string {
	var same []string
	for word := range strings.FieldsSeq(err) {
		if !strings.ContainsAny(word, "0123456789") {
			same = append(same, word)
		}
	}
	return strings.Join(same, " ")
}
