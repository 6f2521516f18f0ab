package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// armAfter lets a pair be exposed until some time has passed. It is refreshed each second, as the witness does.
func (c *harness) armAfter(after time.Duration) {
	began := time.Now()
	c.servePair(func() *witnessv1.Pair {
		if time.Since(began) >= after {
			return nodetest.Pair("sales")
		}
		return nodetest.Pair("sales", nodetest.Exposed)
	})
}

// servePair answers GetPair and WatchPairs with what now returns.
func (c *harness) servePair(now func() *witnessv1.Pair) {
	c.Do("GetPair", func(_ nodetest.Call, send func(proto.Message) error) error {
		return send(&witnessv1.GetPairResponse{Pair: now()})
	})
	c.Do("WatchPairs", func(call nodetest.Call, send func(proto.Message) error) error {
		for {
			m := &witnessv1.WatchPairsResponse{Pairs: []*witnessv1.Pair{now()}, AsOf: nodetest.AsOf(), Complete: true}
			if err := send(m); err != nil {
				return err
			}
			select {
			case <-call.Context.Done():
				return status.FromContextError(call.Context.Err()).Err()
			case <-time.After(time.Second):
			}
		}
	})
}

func TestWait(t *testing.T) {
	tests := []struct {
		name, line string
		code       int
		took       time.Duration
		texts      []string
	}{
		{"armed in time", "pair wait sales --armed", exitDone, 7 * time.Second,
			[]string{"sales: armed, primary db1", "... sales: exposed, "}},
		{"serving already", "pair wait sales --serving", exitDone, 0, []string{"sales: exposed, "}},
		{"both", "pair wait sales --serving --armed", exitDone, 7 * time.Second, []string{"sales: armed, "}},
		{"too late", "pair wait sales --armed --wait=3s", exitRefused, 3 * time.Second,
			[]string{"not armed within 3.0s: sales: exposed, ", "do:  see witnessctl pair explain sales"}},
		{"for programs", "pair wait sales --armed -o json", exitDone, 7 * time.Second, []string{`"failover_ready": true`}},
		{"nothing to wait for", "pair wait sales", exitUsage, 0, []string{"armed serving"}},
		{"no time", "pair wait sales --armed --wait=0s", exitUsage, 0, []string{"must be positive"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.armAfter(7 * time.Second)
				c.expect(tt.line, tt.code, tt.texts...)
				if c.took.Round(time.Second) != tt.took {
					t.Errorf("took %v, want %v", c.took, tt.took)
				}
			})
		})
	}
}

// TestWaitForMissingPair: the time until the pair is created counts toward the limit.
func TestWaitForMissingPair(t *testing.T) {
	for flags, want := range map[string]struct {
		code int
		took time.Duration
		text string
	}{
		"":                          {exitRefused, 0, "there is no pair sales"},
		"--allow-missing":           {exitDone, 7 * time.Second, "sales: armed, "},
		"--allow-missing --wait=2s": {exitRefused, 2 * time.Second, "there is no pair sales"},
		"--allow-missing --wait=5s": {exitRefused, 5 * time.Second, "not armed within 5.0s"},
	} {
		withHarness(t, func(c *harness) {
			c.Fail("WatchPairs", nodetest.Refusal(codes.NotFound, "UNKNOWN_PAIR", "there is no pair sales", ""))
			creation := time.AfterFunc(2900*time.Millisecond, func() { c.armAfter(4 * time.Second) })
			defer creation.Stop()
			c.expect(strings.TrimSpace("pair wait sales --armed "+flags), want.code, want.text)
			if c.took.Round(time.Second) != want.took {
				t.Errorf("%q took %v, want %v", flags, c.took, want.took)
			}
		})
	}
}

// TestWaitNeedsProof: a pair that would fail over is not armed unless its primary is known to serve.
func TestWaitNeedsProof(t *testing.T) {
	for name, change := range map[string]func(*witnessv1.Pair, time.Duration){
		"no primary": func(p *witnessv1.Pair, _ time.Duration) { p.Hosts[0].Report.Serving = false },
		"the witness does not know": func(p *witnessv1.Pair, _ time.Duration) {
			p.NextFault = &witnessv1.Prediction{Fate: witnessv1.Fate_FATE_UNKNOWN}
		},
		"the primary died just before": func(p *witnessv1.Pair, waited time.Duration) {
			p.Hosts[0].Age, p.Hosts[0].Fresh = durationpb.New(waited+100*time.Millisecond), waited < 3*time.Second
		},
		"the mirror died just before": func(p *witnessv1.Pair, waited time.Duration) {
			p.Hosts[1].Age, p.FailoverReady = durationpb.New(waited+100*time.Millisecond), waited < 3*time.Second
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				began := time.Now()
				c.servePair(func() *witnessv1.Pair {
					return nodetest.Pair("sales", func(p *witnessv1.Pair) { change(p, time.Since(began)) })
				})
				c.expect("pair wait sales --armed --wait=5s", exitRefused, "not armed within 5.0s")
			})
		})
	}
}

// TestCreateWaits: one command creates a pair and waits until it is armed. JSON output is a single document.
func TestCreateWaits(t *testing.T) {
	for line, want := range map[string]struct {
		code  int
		took  time.Duration
		texts []string
	}{
		"--wait":         {exitDone, 7 * time.Second, []string{"sales created", "sales: armed, "}},
		"--wait -o json": {exitDone, 7 * time.Second, []string{`"failover_ready": true`}},
		"--wait=3s":      {exitRefused, 3 * time.Second, []string{"sales created", "not armed within 3.0s"}},
		"--wait=0":       {exitUsage, 0, []string{"must be positive"}},
		"--wait=1":       {exitUsage, 0, []string{"have a unit"}},
		"--wait=-1s":     {exitUsage, 0, []string{"must be positive"}},
	} {
		t.Run(line, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.armAfter(7 * time.Second)
				c.Say("CreatePair", &witnessv1.CreatePairResponse{Created: true, Pair: nodetest.Pair("sales", nodetest.Exposed)})
				c.expect("pair create sales --host db1 --host db2 "+line, want.code, want.texts...)
				if c.took.Round(time.Second) != want.took {
					t.Errorf("took %v, want %v", c.took, want.took)
				}
				if strings.Contains(line, "json") && !json.Valid([]byte(c.out.String())) {
					t.Errorf("no JSON document:\n%s", c.out)
				}
			})
		})
	}
}

// TestWaitWithUnreachableWitness: a script must be able to distinguish an unreachable witness from an unarmed
// pair.
func TestWaitWithUnreachableWitness(t *testing.T) {
	withHarness(t, func(c *harness) {
		for _, node := range []string{"w1:7401", "w2:7401", "w3:7401"} {
			c.Kill(node)
		}
		c.expect("pair wait sales --armed --wait=5s", exitUnreached, "connection refused")
	})
}

// TestWitnessOfPair checks that pair show includes the witness's quorum.
func TestWitnessOfPair(t *testing.T) {
	withHarness(t, func(c *harness) {
		w := witnessStatus("w1", "w1")
		for i, id := range []string{"w1", "w2", "w3"} {
			w.Nodes = append(w.Nodes, &witnessv1.NodeStatus{Id: id, Voter: true, Reachable: i < 2})
		}
		w.Nodes[1].Participation = witnessv1.Participation_PARTICIPATION_ACTIVE
		c.Say("GetPair", &witnessv1.GetPairResponse{Pair: nodetest.Pair("sales"), Witness: w})
		c.expectGolden("show", "pair show sales")
		if !c.lastRequest("GetPair").(*witnessv1.GetPairRequest).GetWitness() {
			t.Error("the witness's status was not requested")
		}
		c.expect("pair show sales -o json", exitDone, `"leader": "w1"`)
		shown := c.out.String()
		c.Say("GetStatus", w)
		c.run("status")
		if words := "2 of 3 voting nodes are up, 2 are needed: one more failure loses quorum"; !strings.Contains(c.out.String(), words) {
			t.Errorf("status and pair show use different wording:\n%s\n%s", c.out.String(), shown)
		}
	})
}

// TestWarningsBeforeSwitchover checks that warnings are printed before a switchover starts.
func TestWarningsBeforeSwitchover(t *testing.T) {
	p := nodetest.Pair("sales", func(p *witnessv1.Pair) {
		e := p.GetHosts()[1].GetReport().GetEngine()
		e.Warnings = []*witnessv1.Warning{
			{Code: "archive_failing", Host: "db2", Text: "archive_command fails: exit code 1", Remedy: "see the server's log"},
			{Code: "setting_differs", Host: "db2", Text: "differs from db1: work_mem is 4MB, not 64MB",
				Command: "witnessctl pair configure sales --set work_mem=64MB"},
		}
		e.ServeIn = seconds(12)
	})
	withHarness(t, func(c *harness) {
		c.setPair(p)
		c.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: p, Verdicts: []*witnessv1.Verdict{
			{Asked: "SWITCHOVER", Question: "could it switch over now?", Ok: true, Ready: true}}})
		c.expectGolden("switchover-dry-run", "pair switchover sales --dry-run")
		c.scriptProcedure("Switchover", startSwitchover(), switchoverScript(doneOutcome("db2 serves epoch 8")))
		c.expectGolden("switchover-warned", "pair switchover sales")
	})
}

// TestAcceptWarnings: a switchover to a mirror with a critical warning needs a flag, or its name typed at a terminal.
func TestAcceptWarnings(t *testing.T) {
	for _, test := range []struct {
		name, flags, typed string
		want               int
	}{
		{"script", "", "", exitRefused},
		{"flag", " --accept-warnings", "", exitDone},
		{"confirmed", "", "db2", exitDone},
	} {
		t.Run(test.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.setPair(nodetest.Pair("sales"))
				c.scriptProcedure("Switchover", startSwitchover(), switchoverScript(doneOutcome("db2 serves epoch 8")))
				begin := c.Answering("Switchover")
				c.Do("Switchover", func(call nodetest.Call, send func(proto.Message) error) error {
					if !call.Request.(*witnessv1.SwitchoverRequest).GetAcceptWarnings() {
						return nodetest.Refusal(codes.FailedPrecondition, "CRITICAL_WARNING", "db2 refuses clients", "")
					}
					return begin(call, send)
				})
				if test.typed != "" {
					c.useTerminal(test.typed)
				}
				if got := c.run("pair switchover sales" + test.flags); got != test.want {
					t.Errorf("exit code %d, want %d\n%s", got, test.want, c.err)
				}
			})
		})
	}
}

func TestWaitWithoutAQuorum(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Fail("WatchPairs", nodetest.Refusal(codes.Unavailable, "NO_LEADER", "node w1 knows of no leader", ""))
		c.expect("pair wait sales --armed --wait=5s", exitUnreached, "has no leader", "until a majority is up")
	})
}

// TestWaitEndsBeforeAnyAnswer: a node without a leader holds a request for a while before it refuses.
func TestWaitEndsBeforeAnyAnswer(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Do("WatchPairs", func(call nodetest.Call, _ func(proto.Message) error) error {
			<-call.Context.Done()
			return status.FromContextError(call.Context.Err()).Err()
		})
		c.expect("pair wait sales --armed --wait=2s", exitUnreached, "may have no leader")
	})
}

// TestWaitRepeatsNoLine checks that watch messages older than the last poll are not printed.
func TestWaitRepeatsNoLine(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.servePair(func() *witnessv1.Pair { return nodetest.Pair("sales") })
		c.Say("GetPair", &witnessv1.GetPairResponse{Pair: nodetest.Pair("sales", nodetest.Exposed)})
		c.expect("pair wait sales --armed --wait=15s", exitRefused)
		if n := strings.Count(c.err.String(), "... sales: exposed"); n != 1 {
			t.Errorf("%d lines of progress:\n%s", n, c.err)
		}
	})
}

// TestWaitPrintsWhatLasts: the states and errors that a healthy new pair passes through are not printed.
func TestWaitPrintsWhatLasts(t *testing.T) {
	const cause = "connection refused"
	for name, tt := range map[string]struct {
		stateTime, armedAfter time.Duration // how long each state lasts, and all of them
		lines                 int           // that name the cause
	}{
		"passing":  {3 * time.Second, 20 * time.Second, 0},
		"lasting":  {time.Hour, 7 * time.Second, 1},
		"stuck":    {time.Hour, 5 * time.Minute, 1},
		"flapping": {2 * time.Second, 70 * time.Second, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				began := time.Now()
				now := func() *witnessv1.Pair {
					if time.Since(began) >= tt.armedAfter {
						return nodetest.Pair("sales")
					}
					p := nodetest.Pair("sales", nodetest.Exposed)
					p.Epoch += uint64(time.Since(began) / tt.stateTime)
					p.Hosts[1].Report.Complaint = cause
					return p
				}
				c.servePair(now)
				c.Say("CreatePair", &witnessv1.CreatePairResponse{Created: true, Pair: now()})
				c.expect("pair create sales --host db1 --host db2 --wait", exitDone, "sales: waiting until armed")
				if got := strings.Count(c.allOutput(), "db2: "+cause); got != tt.lines {
					t.Errorf("the cause is printed %d times, want %d:\n%s", got, tt.lines, c.allOutput())
				}
			})
		})
	}
}

// TestWaitForStrictMirroringEnds: no wait makes such a pair survive the loss of its primary's host.
func TestWaitForStrictMirroringEnds(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.servePair(func() *witnessv1.Pair {
			p := nodetest.Pair("sales")
			for _, h := range p.GetHosts() {
				h.Report.Engine.NeedsRelease = true
			}
			return p
		})
		c.expect("pair wait sales --armed --wait=1h", exitRefused, "policy strict")
		c.expect("pair wait sales --serving", exitDone)
	})
}
