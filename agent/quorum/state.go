package quorum

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/agent/quorum/qnet"
	"github.com/witnessd/witnessd/internal/corosync/vote"
)

// state is what the next process needs to continue a connection. Its JSON form is read by later releases.
type state struct {
	Voter       vote.Voter
	Conn        qnet.Conn
	Stream      stream
	ConfTimeout vote.Timeout // from corosync.conf; 0: it names no device, or was never read
}

// handleInput handles bytes that are still in the socket, and queues the replies.
func (st *state) handleInput(input []byte, clock func() vote.Instant) error {
	st.Stream.Handled += len(input)
	input = slices.Concat(st.Stream.Partial, input)
	for {
		message, rest, err := qnet.Split(input)
		if err != nil {
			return err
		}
		if message == nil {
			st.Stream.Partial = rest
			return nil
		}
		reply, err := st.Conn.HandleMessage(message)
		if err != nil {
			return err
		}
		if st.Conn.Stage == qnet.StageReady {
			view := st.Conn.View
			view.Timeout = st.chooseTimeout()
			st.Voter.HandleMessage(view, clock())
		}
		st.tick(clock()) // first, because the reply to an echo request prolongs the vote that the client has
		st.Stream.Output = append(st.Stream.Output, reply...)
		input = rest
	}
}

// tick withdraws an expired vote, queues a vote that the client lacks, and passes its confirmation to the voter.
func (st *state) tick(now vote.Instant) {
	st.Voter.Tick(now)
	if !st.Voter.Connected {
		return
	}
	st.Stream.Output = append(st.Stream.Output, st.Conn.SetVote(st.Voter.Vote)...)
	confirmed := vote.Unchanged
	if st.Conn.Confirmed {
		confirmed = st.Conn.Vote
	}
	st.Voter.HandleConfirmation(st.Conn.View.Ring, confirmed)
}

func (st *state) handleDisconnect(now vote.Instant) {
	st.Voter.HandleDisconnect(now)
	st.Conn = qnet.Conn{}
	st.Stream = stream{}
}

// chooseTimeout returns the longer of two timeouts: corosync reloads its file, but the client keeps its echo interval.
func (st *state) chooseTimeout() vote.Timeout {
	longer := cmp.Or(max(st.Conn.View.Timeout, st.ConfTimeout), vote.DefaultTimeout)
	return min(max(longer, vote.MinTimeout), vote.MaxTimeout)
}

// checkTimeout fails if corosync may keep a leased vote for longer than the witness would wait.
func (st *state) checkTimeout() error {
	if st.ConfTimeout > vote.MaxTimeout && !st.Voter.Permanent {
		return fmt.Errorf("%w: %s is more than %s", qnet.ErrTimeout, st.ConfTimeout, vote.MaxTimeout)
	}
	return nil
}

// applySettings updates the timeout, and describes the node from corosync.conf while no client does.
func (st *state) applySettings(from settings, now vote.Instant) {
	view := &st.Voter.View
	if from.confKnown {
		st.ConfTimeout = from.timeout
	}
	// The vote of a client that has just gone lasts for the former timeout.
	if t := st.chooseTimeout(); t > view.Timeout || st.Voter.Connected || st.Voter.Report(now).Confirmed {
		view.Timeout = t
	}
	if from.confKnown && !st.Voter.Connected {
		view.ClusterName = from.clusterName
		view.Configured = from.nodes
		view.NodeID = cmp.Or(from.nodeID, view.NodeID)
	}
}
