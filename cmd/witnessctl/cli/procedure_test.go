package cli

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

const (
	switchover = witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER
	forced     = witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED
	removal    = witnessv1.ProcedureKind_PROCEDURE_KIND_REMOVE
	release    = witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE
	promote    = witnessv1.ProcedureStep_PROCEDURE_STEP_PROMOTE
	withhold   = witnessv1.ProcedureStep_PROCEDURE_STEP_WITHHOLD
	unmanage   = witnessv1.ProcedureStep_PROCEDURE_STEP_UNMANAGE
)

const procedureID = "0a1b2c3d-12"

// procedureScript is the schedule of a fake procedure, relative to its start. All nodes share it.
type procedureScript struct {
	kind    witnessv1.ProcedureKind
	steps   []stepAt
	outcome *witnessv1.Outcome // nil: it never ends
	end     time.Duration
	started time.Time
}

type stepAt struct {
	at   time.Duration
	step witnessv1.ProcedureStep
}

// currentState returns the current state and when it changes.
func (p *procedureScript) currentState() (*witnessv1.ProcedureState, time.Time) {
	since := time.Since(p.started)
	s := &witnessv1.ProcedureState{Pair: "sales-0a1b2c3d", PairName: "sales", AsOf: nodetest.AsOf()}
	q := nodetest.Procedure(p.kind, p.steps[0].step)
	q.Started = timestamppb.New(nodetest.Now().Add(-since)) // so that its age is right on the node's clock
	until := p.started.Add(p.end)
	for _, st := range slices.Backward(p.steps) {
		if st.at <= since {
			q.Step = st.step
			break
		}
		until = p.started.Add(st.at)
	}
	s.Procedure = q
	if p.outcome != nil && since >= p.end {
		s.Outcome = proto.CloneOf(p.outcome)
		s.Outcome.Procedure = q
		return s, time.Time{}
	}
	return s, until
}

// scriptProcedure starts a scripted procedure when a method is called.
func (c *harness) scriptProcedure(method string, answer proto.Message, p *procedureScript) {
	c.Do(method, func(_ nodetest.Call, send func(proto.Message) error) error {
		p.started = time.Now()
		return send(answer)
	})
	c.Do("WatchProcedure", func(call nodetest.Call, send func(proto.Message) error) error {
		if got := call.Request.(*witnessv1.WatchProcedureRequest).GetProcedure(); got != procedureID {
			return nodetest.Refusal(codes.NotFound, "NO_SUCH_PROCEDURE", "procedure "+got+" is not known", "")
		}
		for {
			s, until := p.currentState()
			if err := send(&witnessv1.WatchProcedureResponse{State: s}); err != nil || s.GetOutcome() != nil {
				return err
			}
			next := time.Hour
			if p.outcome != nil || until.After(time.Now()) {
				next = time.Until(until)
			}
			select {
			case <-call.Context.Done():
				return status.FromContextError(call.Context.Err()).Err()
			case <-time.After(next):
			}
		}
	})
}

func switchoverScript(outcome *witnessv1.Outcome) *procedureScript {
	return &procedureScript{kind: switchover, outcome: outcome, end: 1900 * time.Millisecond,
		steps: []stepAt{{0, release}, {400 * time.Millisecond, promote}}}
}

func doneOutcome(detail string) *witnessv1.Outcome {
	return &witnessv1.Outcome{Done: true, Detail: detail}
}

func startSwitchover() *witnessv1.SwitchoverResponse {
	return &witnessv1.SwitchoverResponse{Procedure: procedureID, Pair: nodetest.Pair("sales")}
}

func TestSwitchover(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.scriptProcedure("Switchover", startSwitchover(), switchoverScript(doneOutcome("db2 serves epoch 8")))
		c.expectGolden("switchover", "pair switchover sales --to db2 --reason 'patch db1'")
		q := c.lastRequest("Switchover").(*witnessv1.SwitchoverRequest)
		want := &witnessv1.SwitchoverRequest{Pair: "sales-0a1b2c3d", Target: "db2", ExpectedEpoch: 7, By: "ann@desk",
			Reason: "patch db1"}
		if !proto.Equal(q, want) {
			t.Errorf("asked for %v, want %v", q, want)
		}
	})
}

// afterSwitchover is the pair just after a switchover: db1 is attaching to db2, and reports a transient error.
func afterSwitchover(p *witnessv1.Pair) {
	nodetest.Exposed(p)
	p.Primary, p.Mirror, p.Epoch, p.EpochChanged = "db2", "db1", 8, nodetest.Ago(2*time.Second)
	db1, db2 := p.GetHosts()[0].GetReport(), p.GetHosts()[1].GetReport()
	db1.Serving, db1.Engine.Role = false, "none"
	db1.Complaint = "cannot replicate from db2: db2 at db2:5432 is a copy itself"
	db2.Serving, db2.Epoch, db2.EpochPrimary, db2.Engine.Role = true, 8, "db2", "primary"
}

// TestLineAfterProcedure checks that the last line after a change of primary shows only problems that are not
// transient.
func TestLineAfterProcedure(t *testing.T) {
	tests := []struct {
		name   string
		change func(*witnessv1.Pair)
		want   string // "": that the new mirror is being attached
	}{
		{"attaching", func(*witnessv1.Pair) {}, ""},
		{"long after", func(p *witnessv1.Pair) { p.EpochChanged = nodetest.Ago(time.Minute) },
			"now sales: exposed, primary db2, mirror db1, epoch 8, lease none, mode automatic: db1: cannot replicate "},
		{"unreachable", nodetest.Silent("db1", 5*time.Second), "now sales: exposed, "},
		{"paused", nodetest.Paused, "now sales: paused, "},
		{"moved again", func(p *witnessv1.Pair) { p.Primary, p.Mirror = "db1", "db2" }, "now sales: no primary serving, "},
		{"does not serve", func(p *witnessv1.Pair) { p.GetHosts()[1].GetReport().Serving = false },
			"now sales: no primary serving, "},
		{"armed by now", func(p *witnessv1.Pair) {
			p.Right, p.FailoverReady, p.FailoverBlocked = witnessv1.Right_RIGHT_LEASED, true, nil
			p.GetHosts()[0].GetReport().Complaint = ""
		}, "now sales: armed, primary db2, mirror db1, epoch 8"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.setPair(nodetest.Pair("sales", afterSwitchover, tt.change))
				c.scriptProcedure("Switchover", startSwitchover(), switchoverScript(doneOutcome("db2 serves epoch 8")))
				if tt.want == "" {
					c.expectGolden("switchover-attaching", "pair switchover sales")
					return
				}
				c.expect("pair switchover sales", exitDone, tt.want)
			})
		})
	}
}

func TestSwitchoverNotDone(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.scriptProcedure("Switchover", startSwitchover(), switchoverScript(&witnessv1.Outcome{Reason: "TIMED_OUT",
			Detail: "step demote took longer than 30s"}))
		c.expectGolden("switchover-not-done", "pair switchover sales")
		if c.code != exitNotDone {
			t.Errorf("exit code %d", c.code)
		}
	})
}

// TestSwitchoverTakenBack checks that a primary that was just re-promoted is not shown as an outage.
func TestSwitchoverTakenBack(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales", func(p *witnessv1.Pair) {
			p.Epoch, p.EpochChanged = 8, nodetest.Ago(100*time.Millisecond)
			p.GetHosts()[0].GetReport().Serving = false
		}))
		c.scriptProcedure("Switchover", startSwitchover(), switchoverScript(&witnessv1.Outcome{Reason: "EPOCH_RELEASED",
			Procedure: &witnessv1.Procedure{Epoch: 7, Target: "db2"}, Detail: "db1 stopped, but db2 could not be promoted"}))
		c.expect("pair switchover sales", exitNotDone, "now sales: db1 stays primary and is about to accept writes again, in epoch 8",
			"do:  see witnessctl pair explain sales")
	})
}

func TestNoWait(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.Say("Switchover", startSwitchover())
		c.expectGolden("switchover-no-wait", "pair switchover sales --wait=false")
		if len(c.Calls("WatchProcedure")) > 0 {
			t.Error("watched")
		}
	})
}

// TestWaitAcrossNodes checks that the output continues when the watched node dies, freezes or loses its leader.
func TestWaitAcrossNodes(t *testing.T) {
	tests := []struct {
		name string
		do   func(c *harness, node string)
		late time.Duration // how much later the end may be seen
	}{
		{"dies", func(c *harness, node string) { c.Kill(node) }, 0},
		{"dies and is started again", func(c *harness, node string) { c.Kill(node); c.Start(node) }, 0},
		{"freezes", func(c *harness, node string) {
			// Existing streams stall, and new connections hang.
			c.stallStreams("WatchProcedure", node)
			c.Freeze(node)
		}, procedureIdleTimeout + time.Second},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.setPair(nodetest.Pair("sales"))
				p := switchoverScript(doneOutcome("db2 serves epoch 8"))
				p.end = 20 * time.Second
				c.scriptProcedure("Switchover", startSwitchover(), p)
				time.AfterFunc(time.Second, func() { tt.do(c, c.calledNodes("WatchProcedure")[0]) })
				c.expect("pair switchover sales", exitDone, "demote: ", "promote: ", "done: db2 serves epoch 8")
				for _, once := range []string{"demote: ", "promote: ", "done: "} {
					if n := strings.Count(c.out.String(), once); n != 1 {
						t.Errorf("%q %d times:\n%s", once, n, c.allOutput())
					}
				}
				if strings.Contains(c.allOutput(), "failed") {
					t.Errorf("claims a failure:\n%s", c.allOutput())
				}
				if c.took < p.end || c.took > p.end+tt.late+pauseOfTest {
					t.Errorf("took %v", c.took)
				}
			})
		})
	}
}

const pauseOfTest = 300 * time.Millisecond

// stallStreams stalls a node's streams of a method.
func (c *harness) stallStreams(method, node string) {
	answer := c.Answering(method)
	c.Do(method, func(call nodetest.Call, send func(proto.Message) error) error {
		if call.Node == node {
			<-call.Context.Done()
			return nil
		}
		return answer(call, send)
	})
}

// TestWaitWithoutLeader checks that a period without a leader does not end the wait.
func TestWaitWithoutLeader(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		p := switchoverScript(doneOutcome("db2 serves epoch 8"))
		p.end = 20 * time.Second
		c.scriptProcedure("Switchover", startSwitchover(), p)
		answer := c.Answering("WatchProcedure")
		c.Do("WatchProcedure", func(call nodetest.Call, send func(proto.Message) error) error {
			if since := time.Since(p.started); since > 2*time.Second && since < 30*time.Second {
				return errNoLeader
			}
			return answer(call, send)
		})
		time.AfterFunc(3*time.Second, func() { c.Kill("w1:7401") })
		c.expect("pair switchover sales", exitDone, "done: db2 serves epoch 8")
		if strings.Contains(c.allOutput(), "failed") {
			t.Errorf("claims a failure:\n%s", c.allOutput())
		}
	})
}

// TestWaitLost checks that after a minute without a response the procedure is reported as still running.
func TestWaitLost(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.scriptProcedure("Switchover", startSwitchover(), &procedureScript{kind: switchover, steps: []stepAt{{0, release}}})
		time.AfterFunc(time.Second, func() {
			for _, a := range []string{"w1:7401", "w2:7401", "w3:7401"} {
				c.Kill(a)
			}
		})
		c.expect("pair switchover sales", exitUnreached, "not reached: pair switchover sales",
			"switchover of sales keeps running without this command; its result is unknown",
			"keep watching: witnessctl procedure wait "+procedureID)
		if c.took < procedureWatchTimeout || c.took > procedureWatchTimeout+3*time.Second {
			t.Errorf("took %v", c.took)
		}
	})
}

// TestWatchingRefused checks that a refused watch is not reported as a refused switchover.
func TestWatchingRefused(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.Say("Switchover", startSwitchover())
		c.Fail("WatchProcedure", nodetest.Refusal(codes.NotFound, "NO_SUCH_PROCEDURE", "procedure is not known", ""))
		c.expect("pair switchover sales", exitUnreached, "switchover of sales keeps running without this command",
			"keep watching: witnessctl procedure wait "+procedureID)
		if strings.Contains(c.allOutput(), "refused: ") {
			t.Errorf("claims a refusal:\n%s", c.allOutput())
		}
	})
}

// TestInterrupt: Ctrl-C ends this command and nothing else.
func TestInterrupt(t *testing.T) {
	withHarness(t, func(c *harness) {
		ctx, cancel := context.WithCancel(c.ctx)
		c.ctx = ctx
		c.setPair(nodetest.Pair("sales"))
		c.scriptProcedure("Switchover", startSwitchover(), &procedureScript{kind: switchover, steps: []stepAt{{0, release}}})
		time.AfterFunc(5*time.Second, cancel)
		c.expectGolden("switchover-interrupted", "pair switchover sales")
		if c.code != exitInterrupted {
			t.Errorf("exit code %d", c.code)
		}
	})
}

// TestLostAnswer: the request was accepted and its answer lost. The next node refuses the repeated request,
// and the procedure that is under way is found to be ours.
func TestLostAnswer(t *testing.T) {
	tests := []struct {
		name, reason string
		mine         bool
	}{
		{"ours", "PROCEDURE_UNDER_WAY", true},
		{"ours, ended by now", "STALE_EPOCH", true},
		{"another user's", "PROCEDURE_UNDER_WAY", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				p := nodetest.Pair("sales")
				q := nodetest.Procedure(switchover, release)
				if !tt.mine {
					q.By = "bob@desk"
				}
				accepted := false
				c.Do("GetPair", func(_ nodetest.Call, send func(proto.Message) error) error {
					now := proto.CloneOf(p)
					if accepted && tt.reason == "STALE_EPOCH" {
						now.Last, now.Epoch = &witnessv1.Outcome{Procedure: q, Done: true}, 8
					} else if accepted {
						now.Procedure = q
					}
					return send(&witnessv1.GetPairResponse{Pair: now})
				})
				c.scriptProcedure("Switchover", startSwitchover(), switchoverScript(doneOutcome("db2 serves epoch 8")))
				start := c.Answering("Switchover")
				c.Do("Switchover", func(call nodetest.Call, send func(proto.Message) error) error {
					if accepted {
						return nodetest.Refusal(codes.FailedPrecondition, tt.reason, "switchover 0a1b2c3d-12 is under way", "")
					}
					accepted = true
					if err := start(call, func(proto.Message) error { return nil }); err != nil {
						return err
					}
					return status.Error(codes.Unavailable, "connection reset")
				})
				if !tt.mine {
					c.expect("pair switchover sales --reason 'patch db1'", exitRefused, tt.reason,
						"an earlier attempt got no response and may have been accepted")
					return
				}
				c.expect("pair switchover sales --reason 'patch db1'", exitDone, procedureID, "done: db2 serves epoch 8")
			})
		})
	}
}

// TestProcedureWait checks that a later wait shows the same outcome, timed from the procedure's start.
func TestProcedureWait(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		p := switchoverScript(doneOutcome("db2 serves epoch 8"))
		c.scriptProcedure("Switchover", startSwitchover(), p)
		p.started = time.Now().Add(-time.Second)
		c.expectGolden("procedure-wait", "procedure wait "+procedureID)
		c.expect("procedure wait nonsense", exitRefused, "NO_SUCH_PROCEDURE")
		if strings.Contains(c.allOutput(), "keeps running") {
			t.Errorf("an unknown procedure is reported as running:\n%s", c.allOutput())
		}
	})
}

// TestProcedureJSON: stdout is one document, the last state; the steps are on stderr.
func TestProcedureJSON(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.scriptProcedure("Switchover", startSwitchover(), switchoverScript(doneOutcome("db2 serves epoch 8")))
		c.expect("pair switchover sales -o json", exitDone)
		var got witnessv1.WatchProcedureResponse
		fromJSON(t, c.out.String(), &got)
		if !got.GetState().GetOutcome().GetDone() || got.GetState().GetProcedure().GetId() != procedureID {
			t.Errorf("got %v", &got)
		}
		if !strings.Contains(c.err.String(), "promote: ") {
			t.Errorf("stderr: %s", c.err)
		}
	})
}

func TestRemove(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.scriptProcedure("RemovePair", &witnessv1.RemovePairResponse{Procedure: procedureID}, &procedureScript{kind: removal,
			steps: []stepAt{{0, unmanage}}, end: time.Second, outcome: doneOutcome("db1 confirmed that it is no longer managed")})
		c.expectGolden("remove", "pair remove sales")
	})
	withHarness(t, func(c *harness) { // a pair that is still forming is removed at once
		c.setPair(nodetest.Pair("sales"))
		c.Say("RemovePair", &witnessv1.RemovePairResponse{})
		c.expect("pair remove sales", exitDone, "sales is removed")
	})
}
