package vote

import "time"

// Instant is a reading of the host's boot-time clock, in nanoseconds.
type Instant int64

// Add returns the instant d later.
func (t Instant) Add(d time.Duration) Instant { return t + Instant(d) }

// Voter holds the vote of one cluster node. After each call, and before it answers an echo request, its owner sends
// Vote to the client, unless that is Wait or was sent since the client's last membership list.
//
// The fields are exported so that a restarted agent can continue on the same connection. It must not continue from a
// state older than its last report.
type Voter struct {
	View        View
	Connected   bool
	LastContact Instant // the client's last message, or the end of its connection
	Vote        Vote
	Confirmed   bool
	LeaseEnd    Instant
	Permanent   bool
	// Floor voids the answers to all reports that were sent up to this instant.
	Floor    Instant
	Revision uint64
	Release  Release
}

// NewVoter returns a voter without a client. It assumes that a connection has just ended.
func NewVoter(timeout Timeout, now Instant) Voter {
	return Voter{View: View{Timeout: timeout}, LastContact: now, Vote: No, Floor: now}
}

// HandleMessage takes the client's view after any of its messages, from its first membership list on.
func (v *Voter) HandleMessage(view View, now Instant) {
	if !v.Connected {
		// corosync may still count the vote of a client that was killed, and a hasty No would cost it its quorum.
		v.Connected, v.Floor, v.LeaseEnd = true, now, now.Add(time.Duration(view.Timeout)/2)
	}
	if view.Ring != v.View.Ring {
		// C4: the vote moves only after this node has reported a ring with its partner.
		v.Permanent = v.Permanent && len(view.Members) == 1 && len(v.View.Members) == 1
		v.Confirmed = false
		if !v.Permanent {
			v.Vote = Wait
		}
	}
	v.View = view
	v.LastContact = now
	v.Tick(now)
}

// HandleConfirmation records that the client has confirmed the last vote that was sent to it.
func (v *Voter) HandleConfirmation(ring Ring, vote Vote) {
	v.Confirmed = ring == v.View.Ring && vote == v.Vote
}

// HandleDisconnect records the end of the client's connection.
func (v *Voter) HandleDisconnect(now Instant) {
	if !v.Connected {
		return
	}
	v.setVote(No)
	v.Connected = false
	v.LastContact = now
	v.Permanent = false
	v.View.Ring = Ring{}
	v.View.Members = nil
	v.View.Quorate = false
}

// HandleAnswer takes the answer to the report that was built at the instant sent.
func (v *Voter) HandleAnswer(a Answer, sent, now Instant) {
	if sent <= v.Floor {
		return
	}
	v.Floor = sent
	v.Revision = a.Revision
	leaseEnd := sent.Add(min(a.Timeout, v.View.Timeout).Lease()) // R1, R12
	switch {
	case a.Ring != v.View.Ring: // C1
	case a.Vote == No:
		if a.Release != v.Release {
			// C3: a Yes may still be on its way.
			v.Release = a.Release
			v.Floor = now
		}
		v.LeaseEnd = now
		v.Permanent = false
	case a.Vote == Wait && v.Vote != Yes:
		v.LeaseEnd = leaseEnd
	case a.Vote == Yes && v.Connected && now < leaseEnd:
		v.setVote(Yes)
		v.LeaseEnd = leaseEnd
		v.Permanent = a.Permanent
	}
	v.Tick(now)
}

// Tick withdraws a vote whose lease has expired. It also ends a wait, so that a node that is cut off gives up its
// quorum before its partner gets the vote.
func (v *Voter) Tick(now Instant) {
	if end, ok := v.Deadline(); ok && now >= end {
		v.setVote(No)
	}
}

// Deadline returns when Tick must be called next, or false if there is no need.
func (v *Voter) Deadline() (Instant, bool) { return v.LeaseEnd, v.Vote != No && !v.Permanent }

func (v *Voter) setVote(vote Vote) {
	if vote != v.Vote {
		v.Vote = vote
		v.Confirmed = false
	}
}

// Report returns the report for a heartbeat. A change of it should be sent at once.
func (v *Voter) Report(now Instant) Report {
	r := Report{
		View: v.View, Client: ClientUp, Vote: v.Vote, Confirmed: v.Confirmed, Permanent: v.Permanent, Revision: v.Revision,
	}
	switch t := v.View.Timeout; {
	case !v.Connected:
		// A client that was killed has not told corosync.
		r.Client, r.Confirmed = ClientDown, v.Confirmed || now >= v.LastContact.Add(time.Duration(t)+t.Guard())
	case now > v.LastContact.Add(t.EchoInterval()*3/2):
		r.Client = ClientStalled
	}
	if r.Vote == No && r.Confirmed {
		r.Release = v.Release
	}
	return r
}
