package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
)

// allLocations returns clients of both databases at every location from which an old primary could be reached,
// including readers and the multi-host clients of Writers.
func allLocations(p *fleet.Pair) []*fleet.Client {
	users := slices.DeleteFunc(p.Writers(), (*fleet.Client).Direct)
	return append(users, p.Direct()...)
}

// judgePlaces checks that no client, at any location, got a response from the old primary after the new one's
// first. With cuts, all sessions to the old primary must also be closed by then. Clients on the mirror's host are
// exempt from that: the old primary's kernel admits them and the mirror's blocks them, so a pending statement
// just hangs.
func (r *run) judgePlaces(cuts bool) {
	ch := r.clients.Change(r.began, r.primary, r.mirror)
	for _, a := range ch.Overlap[:min(3, len(ch.Overlap))] {
		r.addFailure("%s answered %v as primary %v after %s first served (client %s, asked %v after the fault); %d in all",
			a.Host, a.Client.Work, a.At.Sub(ch.Served).Round(10*time.Microsecond), r.mirror.Name, placeOf(a.Client),
			a.Sent.Sub(r.began).Round(time.Millisecond), len(ch.Overlap))
	}
	if ch.Served.IsZero() {
		return
	}
	margin, whose, _ := ch.Margin()
	wasCut, places, least := 0, 0, time.Duration(0)
	for view := range ch.Last {
		if strings.HasPrefix(view.Place, "by ") {
			continue // a multi-host or gate client
		}
		places++
		at, ok := ch.Cut[view]
		early := ch.Served.Sub(at)
		if ok && early > 0 {
			if wasCut == 0 || early < least {
				least = early
			}
			wasCut++
		} else if cuts && !view.OnPartner() {
			r.addFailure("sessions to %s were not cut before %s served: %v", r.primary.Name, r.mirror.Name, view)
		}
	}
	r.addNote("%s served %v after the fault, and %v after the last answer of %s (%v)", r.mirror.Name,
		ch.Served.Sub(r.began).Round(time.Millisecond), margin.Round(100*time.Microsecond), r.primary.Name, whose)
	r.addNote("sessions were cut before that at %d of %d places, the last %v before", wasCut, len(ch.Last),
		least.Round(100*time.Microsecond))
}

// judgeSessions checks a fault that clients must not notice: no working session is closed and no connection to
// the primary fails. The mirror need not be reachable from the primary's host.
func (r *run) judgeSessions() {
	shown := 0
	for _, l := range r.clients.Losses() {
		if l.At.Before(r.began) || l.Answers == 0 && l.Client.Name != r.primary.Name {
			continue
		}
		if shown++; shown <= 3 {
			r.addFailure("session cut %v after the fault: %s to %v, %v, %d answers: %s",
				l.At.Sub(r.began).Round(time.Millisecond), placeOf(l.Client), l.Client.To, l.Client.Work, l.Answers, l.Why)
		}
	}
	if shown > 3 {
		r.addFailure("and %d more sessions", shown-3)
	}
	if s := r.clients.Silences(r.began); len(s) > 0 {
		r.addNote("longest wait for an answer: %v, %s to %s", s[0].Long.Round(time.Millisecond), placeOf(s[0].Client),
			s[0].Client.Name)
	}
}

func placeOf(c *fleet.Client) string {
	if c.Place.On == nil {
		return "outside"
	}
	return "on " + c.Place.On.Name
}

// cutInside checks that an isolated host stops serving its local clients.
func cutInside(_ context.Context, r *run) {
	ch := r.clients.Change(r.began, r.primary, r.mirror)
	for v := range ch.Last {
		if !strings.HasPrefix(v.Place, "inside") {
			continue
		}
		if cut, ok := ch.Cut[v]; !ok || !cut.Before(ch.Served) {
			r.addFailure("a session inside the cut host was not cut before the mirror served: %v", v)
		}
	}
}

// byGates checks that every gate leads to the primary, and that no connection to the gates named by to failed,
// except those in progress when the gate closed all sessions to the old primary.
func byGates(to func(*run) []string) func(context.Context, *run) {
	return func(_ context.Context, r *run) {
		wrong := map[string]int{}
		for _, a := range r.clients.Answers() {
			if a.Client.ByGate() && !a.Primary {
				wrong[a.Client.Name+" led to the mirror "+a.Host]++
			}
		}
		for _, c := range r.list {
			if n := r.clients.Refusals(c); c.ByGate() && n > 0 {
				wrong[c.Name+" led to a server that refused a commit"] += n
			}
		}
		losses := r.clients.Losses()
		for _, l := range losses {
			if l.Answers == 0 && !l.At.Before(r.began) && slices.Contains(to(r), l.Client.Name) && !underWay(losses, l) {
				wrong[fmt.Sprintf("a connection to %s failed (%s)", l.Client.Name, l.Why)]++
			}
		}
		for what, n := range wrong {
			r.addFailure("%s, %d times", what, n)
		}
	}
}

// cutAtOnce bounds the time between the cuts of two sessions by the same gate.
const cutAtOnce = 100 * time.Millisecond

// underWay reports whether the failed connection was in progress when sessions on the same route were closed.
func underWay(losses []fleet.Loss, failed fleet.Loss) bool {
	return slices.ContainsFunc(losses, func(l fleet.Loss) bool {
		return l.Client.Name == failed.Client.Name && l.Answers > 0 && failed.Began.Before(l.At) &&
			l.At.Sub(failed.At).Abs() < cutAtOnce
	})
}
