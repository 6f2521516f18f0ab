package lease_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// source turns fuzz input into choices. Once it is exhausted it picks the first option, which is always a valid
// value.
type source struct{ left []byte }

func (s *source) pick(n int) int {
	if len(s.left) == 0 {
		return 0
	}
	b := s.left[0]
	s.left = s.left[1:]
	return int(b) % n
}

func choose[T any](s *source, choices ...T) T { return choices[s.pick(len(choices))] }

// eventBytes is the input size of one event.
const eventBytes = 12

// Event indexes, for seeds.
const (
	witness byte = iota
	look
	done
	passes
	answers
	partnerAsks
	exits
	fenced
	forgets
	restarts
)

// FuzzStep sends a host arbitrary events in any order. The host must never serve without a right, serve a
// released epoch, act on unsaved state, or move its epoch file backward.
func FuzzStep(f *testing.F) {
	seed := func(lines ...[]byte) {
		var input []byte
		for _, line := range lines {
			input = append(append(input, line...), make([]byte, eventBytes-len(line))...)
		}
		f.Add(input)
	}
	serves := [][]byte{{passes, 250}, {look}, {witness}, {done}, {look}, {done}, {look}, {witness, 1}}
	with := func(lines ...[]byte) [][]byte { return append(slices.Clip(serves), lines...) }
	seed(with([]byte{passes, 200}, []byte{passes, 255}, []byte{fenced})...)
	seed(with([]byte{exits}, []byte{witness, 1}, []byte{look})...)
	seed(with([]byte{witness, 1, 0, 0, 0, 1}, []byte{done}, []byte{witness, 1, 0, 1}, []byte{partnerAsks, 1})...)
	seed(with([]byte{answers}, []byte{passes, 100}, []byte{answers}, []byte{restarts}, []byte{witness})...)
	seed(with([]byte{witness, 1, 0, 0, 0, 4}, []byte{done}, []byte{forgets}, []byte{witness})...)
	f.Fuzz(func(t *testing.T, input []byte) {
		h := &fuzzHost{t: t, now: lease.Instant(time.Hour), disk: fileOf("a", 1, "a")}
		h.s = lease.New("a", h.disk, true, lease.Mark{}, h.now)
		for i := 0; i < len(input) && i < 64*eventBytes; i += eventBytes {
			h.playEvent(&source{left: input[i:min(i+eventBytes, len(input))]})
		}
	})
}

// fuzzHost is host a with its disk, its fence and its last engine operation.
type fuzzHost struct {
	t     *testing.T
	s     lease.State
	now   lease.Instant
	disk  lease.File
	fence lease.Renew // zero: closed
	do    lease.Do
}

func (h *fuzzHost) playEvent(s *source) {
	sent := h.now.Add(-choose(s, 0, time.Millisecond, time.Second, time.Hour, -time.Second))
	switch byte(s.pick(int(restarts) + 1)) {
	case witness:
		record := h.drawResponse(s, sent)
		record.MirrorDrained = choose(s, false, false, true)
		h.step(record)
	case look:
		h.step(lease.EngineObserved{Engine: h.drawObservation(s)})
	case done:
		op := choose(s, h.do.Op, h.do.Op, lease.OpPromote, lease.OpStop, lease.OpLetGo)
		h.step(lease.EngineDone{Op: op, ID: h.do.ID + choose(s, uint64(0), 0, 1), Engine: h.drawObservation(s),
			Err: choose(s, "", "", "fuzz"), Cut: choose(s, false, false, true), Foreign: choose(s, false, true),
			Everything: choose(s, true, false)})
	case passes:
		h.now = h.now.Add(time.Duration(s.pick(256)) * 20 * ms)
		h.step(lease.Tick{})
	case answers:
		h.step(lease.PartnerResponse{Sent: sent, Host: choose(s, "b", "a", "c", ""), Message: h.drawMessage(s)})
	case partnerAsks:
		h.step(lease.PartnerRequest{Host: choose(s, "b", "a", "c", ""), Message: h.drawMessage(s)})
	case exits:
		h.step(lease.EngineExited{Reason: "fuzz"})
	case fenced:
		h.fence = lease.Renew{}
		h.step(lease.Fenced{Why: "fuzz"})
	case forgets:
		h.step(choose[lease.Event](s, lease.Forget{}, lease.ShutDown{}))
	default:
		mark := choose(s, lease.Mark{}, lease.Mark(h.fence), lease.Mark{Epoch: h.disk.Epoch, Until: h.now.Add(time.Second)})
		known := h.disk != lease.File{}
		h.s = lease.New("a", h.disk, known, mark, h.now)
		h.fence, h.do = lease.Renew{}, lease.Do{}
	}
}

// drawResponse returns an arbitrary witness response within the bounds that the link enforces.
func (h *fuzzHost) drawResponse(s *source, sent lease.Instant) lease.WitnessResponse {
	length := choose(s, testLease, 0, ms, 365*24*time.Hour)
	w := lease.WitnessResponse{
		Sent: sent, Term: choose(s, uint64(1), 2, 1<<64-1), Revision: h.disk.Revision + choose(s, protocol.Revision(0), 1, 2, 9),
		Epoch: max(h.disk.Epoch, 1), Primary: "a", Mirror: "b", Right: choose(s, lease.RightLeased, lease.RightSole),
		Automatic: true, Timing: defaultTiming(), Longest: testLease, Name: "sales", Lease: testLease,
		Peer:     lease.Peer{Host: "b", ServiceAddress: "db", LinkAddress: "link"},
		Ask:      choose(s, lease.OrderNone, lease.OrderHandOver, lease.OrderRelease, lease.OrderWithhold, lease.OrderUnmanage),
		AskEpoch: h.disk.Epoch,
	}
	switch s.pick(10) {
	case 1:
		w.Epoch += choose(s, protocol.Epoch(1), 2, 1<<63)
		w.Primary, w.Mirror = choose(s, "b", "a"), choose(s, "a", "b")
	case 2:
		w.Epoch, w.Revision = choose(s, w.Epoch, w.Epoch-1, 0), choose(s, 0, h.disk.Revision-1, w.Revision)
	case 3:
		w.Lease, w.Longest = 0, length
	case 4:
		w.Lease, w.Longest = length, length
	case 5:
		w.Released = choose(s, h.disk.Epoch, h.disk.Epoch+1, h.disk.Epoch-1)
	case 6:
		w.Primary, w.Mirror = choose(s, "c", "b", ""), choose(s, "", "c", "a")
	case 7:
		w.Peer = choose(s, lease.Peer{}, lease.Peer{Host: "c", ServiceAddress: "other"})
	case 8:
		w.Automatic, w.AskEpoch = choose(s, false, true), choose(s, 0, h.disk.Epoch+1)
	case 9:
		w.Timing = lease.Timing{Heartbeat: choose(s, ms, length+1), Lease: length + 2, Guard: ms, MirrorTimeout: ms}
	}
	return w
}

func (h *fuzzHost) drawMessage(s *source) lease.PartnerMessage {
	r := lease.PartnerMessage{Pair: choose(s, "p1", "p2"), Epoch: h.disk.Epoch, Primary: h.disk.Primary, Revision: h.disk.Revision,
		Longest: testLease, AskLease: true, Lease: choose(s, testLease, 0, 365*24*time.Hour)}
	switch s.pick(6) {
	case 1:
		r.Epoch, r.Primary = h.disk.Epoch+choose(s, protocol.Epoch(1), 1<<63), choose(s, "a", "b", "c", "")
	case 2:
		r.Released, r.ReleasedEverything = choose(s, h.disk.Epoch, h.disk.Epoch+1), choose(s, true, false)
	case 3:
		r.ReleaseAsked, r.Revision = h.disk.Epoch, h.disk.Revision+choose(s, protocol.Revision(1), 0, 1<<63)
	case 4:
		r.Longest = choose(s, 365*24*time.Hour, 0)
	case 5:
		r.Engine = lease.Observation{Role: choose(s, lease.RolePrimary, lease.RoleMirror), Running: true}
	}
	return r
}

func (h *fuzzHost) drawObservation(s *source) lease.Observation {
	e := lease.Observation{Began: h.now.Add(-choose(s, 0, time.Second, -time.Second)), Running: choose(s, true, true, false),
		Run: choose(s, "1", "2", ""), SystemID: choose(s, "7", "8", ""), Promotable: true, Position: 100, MirrorFlushed: 100,
		Role:    choose(s, lease.RolePrimary, lease.RoleMirror, lease.RoleNone),
		Commits: choose(s, lease.CommitsHeld, lease.CommitsAlone, lease.CommitsUnknown), MirrorAttached: true}
	switch s.pick(4) {
	case 1:
		e.MirrorAttached, e.MirrorFlushed = false, 0
	case 2:
		e.Position, e.MirrorFlushed = 1<<64-1, choose(s, uint64(0), 1<<64-1)
	case 3:
		e.Following, e.Promotable = choose(s, true, false), false
	}
	return e
}

// step executes the actions in order and fails at the first forbidden one.
func (h *fuzzHost) step(ev lease.Event) {
	h.t.Helper()
	before := h.s
	next, acts := lease.Step(before, ev, h.now)
	if again, actsAgain := lease.Step(before, ev, h.now); !reflect.DeepEqual(next, again) || !reflect.DeepEqual(acts, actsAgain) {
		h.t.Fatalf("%+v twice: %+v and %+v", ev, acts, actsAgain)
	}
	h.s = next
	if _, forgotten := ev.(lease.Forget); forgotten {
		// A removal clears all state; another pair would have another file.
		h.disk, h.fence, h.do = lease.File{}, lease.Renew{}, lease.Do{}
		return
	}
	begun := 0
	for _, act := range acts {
		switch act := act.(type) {
		case lease.Save:
			h.checkSave(act.File)
		case lease.Renew:
			if h.disk.Primary != "a" || act.Epoch != h.disk.Epoch || h.disk.Released >= act.Epoch ||
				!act.Endless && act.Until <= h.now {
				h.t.Fatalf("%+v: %+v with %+v on disk at %v", ev, act, h.disk, h.now)
			}
			h.fence = act
		case lease.Fence:
			h.fence = lease.Renew{}
		case lease.Do:
			if h.do = act; act.Op != lease.OpNone {
				begun++
			}
			if act.Op == lease.OpPromote && (h.disk.Primary != "a" || h.fence == (lease.Renew{})) {
				h.t.Fatalf("%+v: promotes with %+v on disk and fence %+v", ev, h.disk, h.fence)
			}
		case lease.ReplyPartner:
			if act.Message.Lease > 0 && (h.disk.Primary != "b" || h.disk.Mirror != "a" || act.Message.Epoch != h.disk.Epoch) {
				h.t.Fatalf("%+v: granted %+v with %+v on disk", ev, act.Message, h.disk)
			}
		}
	}
	h.checkInvariants(ev, begun)
}

// checkSave checks that the epoch file never moves backward.
func (h *fuzzHost) checkSave(f lease.File) {
	if f.Epoch < h.disk.Epoch || f.Released < h.disk.Released || f.Revision < h.disk.Revision {
		h.t.Fatalf("file went back from %+v to %+v", h.disk, f)
	}
	h.disk = f
}

// checkInvariants checks the invariants after a step.
func (h *fuzzHost) checkInvariants(ev lease.Event, begun int) {
	until, endless, ok := h.s.ServeUntil(h.now)
	r := h.s.Report(h.now)
	switch {
	case h.s.Known && h.disk != h.s.File:
		h.t.Fatalf("%+v: %+v is not on disk, which has %+v", ev, h.s.File, h.disk)
	case begun > 1:
		h.t.Fatalf("%+v began %d operations", ev, begun)
	case ok && h.fence != lease.Renew{Epoch: h.disk.Epoch, Until: until, Endless: endless}:
		h.t.Fatalf("%+v: serves until %v, endless %t, and the fence has %+v", ev, until, endless, h.fence)
	case !ok && (h.fence.Endless || h.fence.Until > h.now):
		h.t.Fatalf("%+v: no right, and the fence has %+v at %v", ev, h.fence, h.now)
	case r.Serving && !ok, r.AskLease && h.disk.Primary != "a", r.Promise < 0:
		h.t.Fatalf("%+v: reports %+v", ev, r)
	case r.Request == protocol.RequestArm && h.fence.Endless:
		h.t.Fatalf("%+v: asks to arm with an endless fence", ev)
	}
	h.s.Status(h.now)
	h.s.OtherRight(h.now)
	tickUntilIdle(h.t, h.s, h.now)
}
