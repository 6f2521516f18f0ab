package lab

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/workload"
)

// Answers returns the responses so far, in order of arrival.
func (c *Clients) Answers() []Answer {
	c.mu.Lock()
	list := slices.Clone(c.answers)
	c.mu.Unlock()
	slices.SortFunc(list, func(a, b Answer) int { return a.At.Compare(b.At) })
	return list
}

// Losses returns the dropped sessions and failed connection attempts.
func (c *Clients) Losses() []Loss {
	c.mu.Lock()
	list := slices.Clone(c.losses)
	c.mu.Unlock()
	slices.SortFunc(list, func(a, b Loss) int { return a.At.Compare(b.At) })
	return list
}

// Gap returns the longest interval in [from, until] without an acknowledged commit for outside clients. Clients
// on a host are ignored because they bypass the network.
func (c *Clients) Gap(from, until time.Time) time.Duration {
	last, longest := from, time.Duration(0)
	for _, a := range c.Answers() {
		if a.Client.Work == Reads || a.Client.Place.On != nil || a.At.Before(from) || a.At.After(until) {
			continue
		}
		longest, last = max(longest, a.At.Sub(last)), a.At
	}
	return max(longest, until.Sub(last))
}

// FirstOn returns when the host acknowledged its first commit sent after from.
func (c *Clients) FirstOn(host string, from time.Time) (time.Time, bool) {
	for _, a := range c.Answers() {
		if a.Host == host && a.Client.Work == Commits && a.Sent.After(from) {
			return a.At, true
		}
	}
	return time.Time{}, false
}

// Overlap counts split-brain responses: those of a primary too soon after another host's for a failover and a failback.
// [Clients.Check] applies the same rule, and also knows which hosts were promoted.
func (c *Clients) Overlap() int {
	var ops []workload.Op
	for _, a := range c.Answers() {
		op := workload.Op{
			Outcome: workload.OK, Host: a.Host, Standby: !a.Primary, Database: a.Database, Start: a.Sent, End: a.At,
		}
		if a.Client.Work == Reads {
			op.Kind = workload.Read
		}
		ops = append(ops, op)
	}
	certain, late := check.FindOutOfTurn(ops, nil)
	return len(certain) + len(late)
}

// Silence is the longest time that a client had no answer.
type Silence struct {
	Client *Client
	From   time.Time
	Long   time.Duration
}

// Silences returns each client's longest gap between two answers since from, longest first.
func (c *Clients) Silences(from time.Time) []Silence {
	last, longest := map[*Client]time.Time{}, map[*Client]Silence{}
	for _, a := range c.Answers() {
		before, ok := last[a.Client]
		last[a.Client] = a.At
		if long := a.At.Sub(before); ok && a.At.After(from) && long > longest[a.Client].Long {
			longest[a.Client] = Silence{Client: a.Client, From: before, Long: long}
		}
	}
	list := slices.Collect(maps.Values(longest))
	slices.SortFunc(list, func(a, b Silence) int { return cmp.Compare(b.Long, a.Long) })
	return list
}

// Lost reads every row from the host and counts the acknowledged ones that are missing.
func (c *Clients) Lost(ctx context.Context, h *Host) (int, error) {
	answers := c.Answers()
	found, err := h.Rows(ctx)
	if err != nil {
		return 0, err
	}
	lost := 0
	for _, a := range answers {
		if a.Client.Work == Commits && !found[a.Row] {
			lost++
		}
	}
	return lost, nil
}

// View is a client's workload and its location relative to the host that it connects to.
type View struct {
	Place string
	Work  Work
}

// OnPartner reports whether the client ran on the host that takes over.
func (v View) OnPartner() bool { return v.Place == onPartner }

const onPartner = "on the partner"

func (v View) String() string { return v.Place + ", " + v.Work.String() }

// viewFrom describes a client's location relative to a host.
func viewFrom(h *Host, c *Client) View {
	v := View{Place: "outside", Work: c.Work}
	switch {
	case c.Name != h.Name:
		v.Place = "by " + c.Name
	case c.Place.On == h && c.Place.Loopback:
		v.Place = "inside by 127.0.0.1"
	case c.Place.On == h:
		v.Place = "inside"
	case c.Place.On != nil:
		v.Place = onPartner
	}
	return v
}

// Change is a change of primary as clients observed it.
type Change struct {
	// Served is when the new primary first served any client, at the earliest; zero: never.
	Served time.Time
	// Last is when the old primary last answered as a primary, before or after that; absent: never.
	Last map[View]time.Time
	// Cut is when the first session to the old primary was lost; absent: none was.
	Cut map[View]time.Time
	// Overlap lists the responses that the old primary gave as a primary after the new one first served.
	Overlap []Answer
}

// instantThreshold is an upper bound on the latency of a statement that does not block.
const instantThreshold = 20 * time.Millisecond

// Change evaluates the answers after from. To keep the margin conservative, the old primary's answers count from
// their arrival and the new primary's reads from when they were sent. Commits may block, so they count from their
// arrival.
func (c *Clients) Change(from time.Time, before, after *Host) Change {
	ch := Change{Last: map[View]time.Time{}, Cut: map[View]time.Time{}}
	answers := c.Answers()
	for _, a := range answers {
		if a.Host != after.Name || !a.Primary || a.At.Before(from) {
			continue
		}
		at := a.At
		if a.Client.Work == Reads && a.At.Sub(a.Sent) < instantThreshold {
			at = a.Sent
		}
		if ch.Served.IsZero() || at.Before(ch.Served) {
			ch.Served = at
		}
	}
	for _, a := range answers {
		if a.Host != before.Name || !a.Primary {
			continue
		}
		ch.Last[viewFrom(before, a.Client)] = a.At
		if !ch.Served.IsZero() && !a.At.Before(ch.Served) {
			ch.Overlap = append(ch.Overlap, a)
		}
	}
	for _, l := range c.Losses() {
		v := viewFrom(before, l.Client)
		if _, known := ch.Cut[v]; known || l.Client.Name != before.Name || l.Answers == 0 || !l.Primary || l.At.Before(from) {
			continue
		}
		ch.Cut[v] = l.At
	}
	return ch
}

// Margin returns the time from the old primary's last answer to the new one's first, and which client received
// the former. It returns false if either never answered.
func (ch Change) Margin() (time.Duration, View, bool) {
	var smallest time.Duration
	var whose View
	known := false
	for v, last := range ch.Last {
		if margin := ch.Served.Sub(last); !known || margin < smallest {
			smallest, whose, known = margin, v, true
		}
	}
	return smallest, whose, known && !ch.Served.IsZero()
}
