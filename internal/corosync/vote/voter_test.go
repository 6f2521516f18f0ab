package vote_test

// The model in witnessd/cluster tests the Voter together with the witness.

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
)

func atMillis(n int) vote.Instant { return vote.Instant(time.Duration(n) * time.Millisecond) }

func newView(number uint64, members ...uint32) vote.View {
	return vote.View{NodeID: 1, Timeout: vote.DefaultTimeout, Ring: vote.Ring{Node: 1, Number: number}, Members: members}
}

func newAnswer(v vote.Vote) vote.Answer {
	return vote.Answer{Vote: v, Ring: newView(8).Ring, Timeout: vote.DefaultTimeout}
}

// newWaiting returns a voter whose client connected at 100 ms, alone in ring 8.
func newWaiting() *vote.Voter {
	v := vote.NewVoter(vote.DefaultTimeout, 0)
	v.HandleMessage(newView(8, 1), atMillis(100))
	return &v
}

func TestLease(t *testing.T) {
	otherRing, longer := newAnswer(vote.Yes), newAnswer(vote.Yes)
	otherRing.Ring.Number, longer.Timeout = 4, vote.MaxTimeout
	for _, test := range []struct {
		name   string
		answer vote.Answer
		sent   int
		want   vote.Vote
		until  int
	}{
		{"yes", newAnswer(vote.Yes), 200, vote.Yes, 5000},
		{"wait", newAnswer(vote.Wait), 200, vote.Wait, 5000},
		{"the partner's longer timeout", longer, 200, vote.Yes, 5000},
		{"no news", newAnswer(vote.Unchanged), 200, vote.Wait, 1600},
		{"another ring", otherRing, 200, vote.Wait, 1600},
		{"an earlier connection", newAnswer(vote.Yes), 50, vote.Wait, 1600},
	} {
		v, end := newWaiting(), atMillis(test.until)
		v.HandleAnswer(test.answer, atMillis(test.sent), atMillis(1000))
		v.Tick(end - 1)
		if got, ok := v.Deadline(); v.Vote != test.want || !ok || got != end {
			t.Errorf("%s: got vote %d until %d, want %d until %d", test.name, v.Vote, got, test.want, end)
		}
		if v.Tick(end); v.Vote != vote.No {
			t.Errorf("%s: got vote %d after the lease, want No", test.name, v.Vote)
		}
	}
}

func TestPermanentVote(t *testing.T) {
	later := vote.Instant(time.Hour)
	for _, test := range []struct {
		name  string
		event func(*vote.Voter)
		want  vote.Vote
	}{
		{"time passes", func(v *vote.Voter) { v.Tick(later) }, vote.Yes},
		{"a new ring alone", func(v *vote.Voter) { v.HandleMessage(newView(12, 1), later) }, vote.Yes},
		{"a rejoin", func(v *vote.Voter) { v.HandleMessage(newView(12, 1, 2), later) }, vote.No},
		{"a disconnect", func(v *vote.Voter) { v.HandleDisconnect(later) }, vote.No},
		{"a No", func(v *vote.Voter) { v.HandleAnswer(newAnswer(vote.No), later, later) }, vote.No},
		{"an earlier No", func(v *vote.Voter) { v.HandleAnswer(newAnswer(vote.No), atMillis(150), later) }, vote.Yes},
	} {
		v, yes := newWaiting(), newAnswer(vote.Yes)
		yes.Permanent = true
		v.HandleAnswer(yes, atMillis(200), atMillis(300))
		if test.event(v); v.Vote != test.want || v.Permanent != (test.want == vote.Yes) {
			t.Errorf("%s: got vote %d, permanent %t; want vote %d", test.name, v.Vote, v.Permanent, test.want)
		}
	}
}

func TestRelease(t *testing.T) {
	for _, test := range []struct {
		name  string
		event func(*vote.Voter)
		at    int
		want  bool
	}{
		{"unconfirmed", func(*vote.Voter) {}, 60_000, false},
		{"confirmed", func(v *vote.Voter) { v.HandleConfirmation(v.View.Ring, vote.No) }, 500, true},
		{"another vote is confirmed", func(v *vote.Voter) { v.HandleConfirmation(v.View.Ring, vote.Yes) }, 500, false},
		{"another ring is confirmed", func(v *vote.Voter) { v.HandleConfirmation(newView(4).Ring, vote.No) }, 500, false},
		{"corosync may not have noticed", func(v *vote.Voter) { v.HandleDisconnect(atMillis(500)) }, 3999, false},
		{"corosync has dropped the client", func(v *vote.Voter) { v.HandleDisconnect(atMillis(500)) }, 4000, true},
	} {
		v, no := newWaiting(), newAnswer(vote.No)
		no.Release = vote.Release{Term: 2, Grants: 7}
		v.HandleAnswer(no, atMillis(200), atMillis(400))
		v.HandleAnswer(newAnswer(vote.Yes), atMillis(300), atMillis(450)) // was in transit, and is void
		test.event(v)
		if r := v.Report(atMillis(test.at)); r.Vote != vote.No || (r.Release == no.Release) != test.want {
			t.Errorf("%s: got %+v, want No and released: %t", test.name, r, test.want)
		}
	}
}

func TestStalledClient(t *testing.T) {
	for at, want := range map[int]vote.Client{3700: vote.ClientUp, 3701: vote.ClientStalled} {
		if got := newWaiting().Report(atMillis(at)).Client; got != want {
			t.Errorf("at %d ms: got state %d, want %d", at, got, want)
		}
	}
}

func TestTimeoutForEcho(t *testing.T) {
	for echo, want := range map[time.Duration]string{time.Second: "1.25s", 8 * time.Second: "10s"} {
		if got := vote.TimeoutForEcho(echo); got.String() != want || got.EchoInterval() != echo {
			t.Errorf("%v: got %v with the interval %v, want %s", echo, got, got.EchoInterval(), want)
		}
	}
}
