package console_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/console"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// expectNoGreen checks that a page contains the texts and shows nothing in green.
func (b *browser) expectNoGreen(path string, texts ...string) {
	b.t.Helper()
	if page := b.expectPage(path, texts...); strings.Contains(page, `good"`) || strings.Contains(page, "good.svg") {
		b.t.Errorf("%s has something in green:\n%s", path, page)
	}
}

func TestNotGreenWithAPairDown(t *testing.T) {
	notServing := func(p *witnessv1.Pair) { p.Hosts[0].Report.Serving = false }
	failingOver := nodetest.UnderWay(witnessv1.ProcedureKind_PROCEDURE_KIND_FAILOVER, 4)
	for name, p := range map[string]*witnessv1.Pair{
		"silent":       nodetest.Pair("till", nodetest.Silent("db1", time.Minute)),
		"not serving":  nodetest.Pair("till", notServing),
		"failing over": nodetest.Pair("till", failingOver, notServing),
	} {
		t.Run(name, func(t *testing.T) {
			withBrowser(t, console.Options{}, []*witnessv1.Pair{p}, func(b *browser) {
				b.expectNoGreen("/", "1 pair of 1 down")
				b.expectNoGreen("/incidents", ">ongoing", ">till</a>")
			})
		})
	}
}

// TestWithoutALeader: the last node answers slowly for the whole witness, and at once for itself.
func TestWithoutALeader(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{failedOverPair()}, func(b *browser) {
		b.expectPage("/", `<h1 class="headline good">Nothing is down`, `<span class="good">yes`)
		b.Do("GetStatus", func(c nodetest.Call, send func(proto.Message) error) error {
			s := nodetest.Status()
			s.Leader, s.Ready = "", false
			for _, n := range s.GetNodes() {
				n.Leader, n.Reachable, n.LastContact = false, n.GetId() == s.GetNode(), nil
			}
			if !c.Request.(*witnessv1.GetStatusRequest).GetLocal() {
				select {
				case <-time.After(4 * time.Second):
				case <-c.Context.Done():
				}
			}
			return send(s)
		})
		time.Sleep(3500 * time.Millisecond)
		b.expectNoGreen("/", "no, nothing can fail over while the witness has no leader")
		b.expectNoGreen("/witness", "no leader is known", "w3:7401", "not queried")
		time.Sleep(3 * time.Second)
		b.expectNoGreen("/witness", "no leader is known", ">down<")
		b.expectNoGreen("/pairs")
		b.expectNoGreen("/pairs/till", "unknown")
	})
}

func TestNotGreenWhenOld(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{failedOverPair()}, func(b *browser) {
		b.expectPage("/", "Nothing is down")
		b.Kill("w1:7401")
		b.Kill("w2:7401")
		time.Sleep(4 * time.Second)
		b.expectNoGreen("/", "The state of the pairs is unknown", "unknown: the data is stale",
			"unknown: no recent update from the leader")
		b.expectNoGreen("/pairs")
	})
}

// TestIncidentsOutliveASwitchover: they come from the history, and not from the last cost.
func TestIncidentsOutliveASwitchover(t *testing.T) {
	events := append(nodetest.FailedOver(failedOverPair()),
		&witnessv1.Event{Kind: "OUTAGE", PairName: "till", Host: "db7", At: nodetest.Ago(time.Minute),
			Cause: "its database was restarted", Request: `{"outage_ms":5500,"rto_ms":5000}`},
		&witnessv1.Event{Kind: "DRILL_DONE", PairName: "till", Host: "db7", At: nodetest.Ago(time.Second),
			Procedure: "drill-1", Request: `{"degree":"plug","outage_ms":3370,"rto_ms":5000}`},
		&witnessv1.Event{Kind: "PROCEDURE_DONE", PairName: "till", Procedure: "back", At: nodetest.Ago(0),
			Cause: "switchover to db8 done"})
	p := failedOverPair()
	p.Cost.Kind, p.Cost.Procedure = witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER, "back"
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		b.Set(p, events...)
		for _, path := range []string{"/", "/incidents"} {
			page := b.expectPage(path, "failover to db7", "outage of db7, no failover", "beyond the target", "3.37s without a primary")
			if strings.Contains(page, "switchover") {
				t.Errorf("%s lists a switchover:\n%s", path, page)
			}
		}
	})
}

// TestAdviceForAPausedPair: resuming brings no failover once the primary is dead, because its right is sole.
func TestAdviceForAPausedPair(t *testing.T) {
	p := nodetest.Pair("till", nodetest.Silent("db1", time.Minute), nodetest.Paused)
	p.Hosts[1].Report.HearsPartner = false
	withBrowser(t, console.Options{}, []*witnessv1.Pair{p}, func(b *browser) {
		b.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: p, Verdicts: []*witnessv1.Verdict{{Asked: "FAILOVER",
			Preconditions: []*witnessv1.Precondition{{Name: "mode is automatic", Detail: "the pair is paused"}}}}})
		b.expectPage("/pairs/till", "bring db1 back", "--to db2 --dry-run", "automatic failover is off")
		if page := b.sendRequest(http.MethodGet, "/pairs/till", nil).Body.String(); strings.Contains(page, "pair resume") {
			t.Errorf("the advice is to resume:\n%s", page)
		}
	})
}

func TestBreakGlassIsAnIncident(t *testing.T) {
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		b.Set(failedOverPair(), &witnessv1.Event{Kind: "BREAK_GLASS", PairName: "till", Host: "db7", At: nodetest.Ago(time.Minute),
			Cause: "break glass: db7 is primary"})
		b.expectPage("/incidents", "break glass", "outage and loss unknown; db7 is primary")
	})
}

// answerSlowly delays the status of the witness, but not a node's own view.
func (b *browser) answerSlowly(delay time.Duration) {
	status := b.Answering("GetStatus")
	b.Do("GetStatus", func(c nodetest.Call, send func(proto.Message) error) error {
		if !c.Request.(*witnessv1.GetStatusRequest).GetLocal() {
			select {
			case <-time.After(delay):
			case <-c.Context.Done():
			}
		}
		return status(c, send)
	})
}

// TestPageAsTheConsoleGoesIdle: a request that the console cancels as it goes idle is not shown as a missing
// status.
func TestPageAsTheConsoleGoesIdle(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{failedOverPair()}, func(b *browser) {
		b.answerSlowly(700 * time.Millisecond) // the fifth request lasts from 10.8 s to 11.5 s
		b.expectPage("/", "Nothing is down")
		time.Sleep(10500 * time.Millisecond)
		b.expectPage("/", "Nothing is down", "3 of 3 voting nodes are up")
	})
}

// TestFirstPageAfterIdleTime: it is current, whatever has happened to the connections in the meantime.
func TestFirstPageAfterIdleTime(t *testing.T) {
	for name, meanwhile := range map[string]func(*browser){
		"the witness is back": func(b *browser) {
			b.Kill("w1:7401")
			b.Kill("w2:7401")
			time.Sleep(time.Minute)
			b.Start("w2:7401")
		},
		"the node in use is switched off": func(b *browser) {
			time.Sleep(time.Minute)
			var first atomic.Pointer[string]
			for _, method := range []string{"GetStatus", "WatchPairs", "ListEvents"} {
				answer := b.Answering(method)
				b.Do(method, func(c nodetest.Call, send func(proto.Message) error) error {
					if first.CompareAndSwap(nil, &c.Node); c.Node == *first.Load() {
						<-c.Context.Done()
						return c.Context.Err()
					}
					return answer(c, send)
				})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBrowser(t, console.Options{}, []*witnessv1.Pair{failedOverPair()}, func(b *browser) {
				b.expectPage("/", "Nothing is down")
				meanwhile(b)
				b.expectPage("/", "Nothing is down", "3 of 3 voting nodes are up")
			})
		})
	}
}

// TestStatusFromARemovedNode: the console leaves a node that has no leader while the pairs show that there is one.
func TestStatusFromARemovedNode(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{failedOverPair()}, func(b *browser) {
		b.expectPage("/", "Nothing is down")
		time.Sleep(time.Second)
		b.Do("GetStatus", func(c nodetest.Call, send func(proto.Message) error) error {
			s := nodetest.Status()
			if c.Node == "w1:7401" {
				s.Leader = ""
			}
			return send(s)
		})
		events := b.Answering("ListEvents")
		b.Do("ListEvents", func(c nodetest.Call, send func(proto.Message) error) error {
			if c.Node == "w1:7401" {
				return nodetest.Refusal(codes.Unavailable, "NO_LEADER", "node w1 knows of no leader", "")
			}
			return events(c, send)
		})
		time.Sleep(5 * time.Second)
		b.expectPage("/", "Nothing is down", "3 of 3 voting nodes are up")
	})
}
