package arbiter

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// flow lets the changes of thousands of pairs begin as fast as earlier ones are over. Each is followed by heartbeats
// and answers that say everything anew. If all began at once, all answers would be late, and new primaries, for which
// no mirror vouches, would lose their first lease.
type flow struct {
	room int          // for how many more pairs there is; negative after changes that could not wait
	line []*pairState // whose failover waits for room
}

// newsTime is for how long a change keeps its room after it was recorded, if the primary does not say that it knows.
const newsTime = time.Second

// open says whether a change may begin that is no failover.
func (f *flow) open() bool { return f.room > 0 && len(f.line) == 0 }

// holdBack says whether a decision has to wait. It is made anew then: a primary may be back meanwhile. What an operator
// has begun, and whatever ends a change, does not wait.
func (f *flow) holdBack(ps *pairState, decision pair.Body) bool {
	switch decision.(type) {
	case pair.Begin:
		return !f.open() // its hosts go on speaking
	case pair.Promote:
		if f.room > 0 || ps.takesRoom != 0 || ps.record.Procedure != nil {
			return false
		}
		if !ps.inLine {
			ps.inLine, f.line = true, append(f.line, ps)
		}
		return true
	}
	return false
}

// follow has a pair take room from the proposal of a change until its primary knows of it.
func (f *flow) follow(ps *pairState, now pair.Instant) {
	switch {
	case ps.watch.Pending.Active:
		if ps.takesRoom == 0 {
			f.room--
		}
		ps.takesRoom = pair.Never
	case ps.takesRoom != 0:
		ps.takesRoom = min(ps.takesRoom, now.Add(newsTime))
		r := ps.record
		said, _, _ := ps.watch.SeenOf(*r, r.Primary, now)
		if now >= ps.takesRoom || said.Revision >= r.Revision || !ps.watch.Fresh(*r, r.Primary, now) {
			f.release(ps)
		}
	}
}

// release gives back the room that a pair takes, if it does.
func (f *flow) release(ps *pairState) {
	if ps.takesRoom != 0 {
		ps.takesRoom = 0
		f.room++
	}
}

// advance looks at the pairs in line for which there is room.
func (t *Term) advance() {
	for f := &t.flow; f.room > 0 && len(f.line) > 0; {
		ps := f.line[0]
		f.line[0], f.line, ps.inLine = nil, f.line[1:], false
		if t.pairs[ps.record.ID] == ps {
			t.read()
			t.step(ps, pair.Tick{})
		}
	}
}
