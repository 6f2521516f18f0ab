package cli

import (
	"slices"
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

func withReplicas(changes ...func(*witnessv1.Pair)) *witnessv1.Pair {
	return nodetest.Pair("sales", slices.Insert(changes, 0, nodetest.Replicas)...)
}

const salesID = "sales-0a1b2c3d"

func (c *harness) expectRequest(method string, want proto.Message) {
	c.t.Helper()
	if got := c.lastRequest(method); !proto.Equal(got, want) {
		c.t.Errorf("%s: asked for %v, want %v", method, got, want)
	}
}

func (c *harness) expectCalls(method string, want int) {
	c.t.Helper()
	if got := len(c.Calls(method)); got != want {
		c.t.Errorf("%s was called %d times, want %d", method, got, want)
	}
}

// loseFirstResponse makes a method lose its first response, and refuse the retry.
func (c *harness) loseFirstResponse(method, reason string) {
	first := len(c.Calls(method)) + 1
	c.Do(method, func(nodetest.Call, func(proto.Message) error) error {
		if len(c.Calls(method)) == first {
			return status.Error(codes.Unavailable, "connection lost")
		}
		return nodetest.Refusal(codes.FailedPrecondition, reason, "refused", "")
	})
}

// changePairAfter serves reads and watches of one pair, and of another after a delay.
func (c *harness) changePairAfter(delay time.Duration, before, after *witnessv1.Pair) {
	fleet := c.Keeps(before)
	c.setPair(before)
	timer := time.AfterFunc(delay, func() {
		c.setPair(after)
		fleet.Set(after)
	})
	c.t.Cleanup(func() { timer.Stop() })
}

func justAdded(p *witnessv1.Pair) {
	p.Changed, p.Replicas = nodetest.Ago(0), []*witnessv1.ReplicaState{{
		Replica: &witnessv1.Replica{Member: &witnessv1.Member{Host: "db3"}, Spare: true}, Host: &witnessv1.HostState{Host: "db3"},
	}}
}

func TestReplicaAdd(t *testing.T) {
	withHarness(t, func(c *harness) {
		expectReplica := func(host, instance string, spare bool, delay *durationpb.Duration) {
			c.t.Helper()
			c.expectRequest("SetReplica", &witnessv1.SetReplicaRequest{Pair: salesID, By: "ann@desk",
				Replica: &witnessv1.Replica{Member: &witnessv1.Member{Host: host, Instance: instance}, Spare: spare, Delay: delay}})
		}
		c.setPair(nodetest.Pair("sales"))
		c.Say("SetReplica", &witnessv1.SetReplicaResponse{Pair: nodetest.Pair("sales", justAdded)})
		c.expectGolden("replica-add", "replica add sales --host db3=second --spare")
		expectReplica("db3", "second", true, nil)

		c.setPair(withReplicas())
		c.Say("SetReplica", &witnessv1.SetReplicaResponse{Pair: withReplicas()})
		c.expectGolden("replica-add-again", "replica add sales --host rep1")
		expectReplica("rep1", "main", false, durationpb.New(time.Hour))
		c.expect("replica add sales --host rep1 --delay 0 --spare", exitDone)
		expectReplica("rep1", "main", true, durationpb.New(0))
		c.expect("replica add sales --host db3 --spare=false", exitDone)
		expectReplica("db3", "main", false, nil)

		for _, flags := range []string{"", "--host db3=", "--host db3 --delay 1h", "--host db3 --for 1h", "--host db3 --wait --for 0"} {
			c.expect("replica add sales "+flags, exitUsage)
		}
		c.expectCalls("SetReplica", 4)
	})
}

func TestReplicaWait(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("SetReplica", &witnessv1.SetReplicaResponse{Pair: nodetest.Pair("sales", justAdded)})
		c.changePairAfter(time.Minute, nodetest.Pair("sales", justAdded), withReplicas(nodetest.SiteArmed, nodetest.Silent("db4", time.Hour)))
		c.expect("pair wait sales --site-armed", exitRefused, "site failover is off")
		c.expect("pair wait sales --host db9", exitRefused, "db9 is not a replica of sales")
		c.expect("pair wait sales --host ''", exitUsage)
		c.expect("replica add sales --host db3 --wait=5s", exitRefused, "not caught up within 5.0s")
		c.expect("replica add sales --host db3 --wait", exitDone, "is joining", "is replicating, lag 48.0 kB, 0.6s")
		c.expect("pair wait sales --armed --site-armed --host rep1 --wait=5s", exitDone)
		c.expect("pair wait sales --host db4 --wait=5s", exitRefused, "db4 (spare) is unreachable")
	})
}

func TestReplicaAddRightAfterSetup(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.changePairAfter(time.Hour, nodetest.Pair("sales", justAdded), withReplicas())
		var reports time.Time
		c.Do("SetReplica", func(_ nodetest.Call, send func(proto.Message) error) error {
			if time.Now().Before(reports) {
				return nodetest.Refusal(codes.FailedPrecondition, "HOST_SILENT", "no agent on db3 reports", "")
			}
			return send(&witnessv1.SetReplicaResponse{Pair: nodetest.Pair("sales", justAdded)})
		})
		for _, tt := range []struct {
			flag, want   string
			delay, takes time.Duration
		}{
			{"", "HOST_SILENT", time.Second, 0},
			{"--wait=5s", "HOST_SILENT", time.Minute, 5 * time.Second},
			{"--wait=8h", "HOST_SILENT", time.Minute, 30 * time.Second},
			{"--wait=5s", "not caught up within 5.0s", 3 * time.Second, 5 * time.Second},
			{"--wait=5s", "not caught up within 5.0s", 5 * time.Second, 6 * time.Second},
		} {
			start := time.Now()
			reports = start.Add(tt.delay)
			c.expect("replica add sales --host db3 "+tt.flag, exitRefused, tt.want)
			if took := time.Since(start).Round(time.Second); took != tt.takes {
				t.Errorf("%+v: took %v", tt, took)
			}
		}
		reports = time.Now().Add(20 * time.Second)
		c.expect("replica add sales --host db3 --wait=8h", exitDone, "is replicating")
	})
}

func TestReplicaAddOfRestoredPrimary(t *testing.T) {
	withHarness(t, func(c *harness) {
		restored := nodetest.Pair("sales", func(p *witnessv1.Pair) {
			p.Stage, p.Primary, p.Mirror = witnessv1.Stage_STAGE_RESTORED, "db2", "db1"
		})
		c.Say("SetReplica", &witnessv1.SetReplicaResponse{Pair: restored})
		c.changePairAfter(time.Minute, restored, nodetest.Pair("sales"))
		c.expect("replica add sales --host db1 --wait=1h", exitDone)
		c.expect("pair wait sales --host db1", exitRefused, "db1 is not a replica")
	})
}

func TestWarningDoesNotHideBlockedSiteFailover(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := withReplicas(nodetest.SiteArmed)
		p.SiteFailoverReady, p.SiteFailoverBlocked = false, &witnessv1.Precondition{Detail: "no watchdog"}
		p.GetHosts()[0].GetReport().Engine.Warnings = []*witnessv1.Warning{{
			Host: "db1", Code: "other", Severity: witnessv1.Severity_SEVERITY_WARNING, Text: "no checksums",
		}}
		c.changePairAfter(time.Hour, p, p)
		c.expect("pair wait sales --site-armed --wait=5s", exitRefused, "no watchdog", "no checksums")
	})
}

func TestReplicaListAndRemove(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(withReplicas(nodetest.Silent("db4", time.Minute)))
		c.expectGolden("replica-list", "replica list")
		c.expect("replica list sales -o json", exitDone, `"pairs"`, `"behind": "49152"`)
		c.expect("__complete replica remove sales --host ''", exitDone, "db3\tspare\n", "rep1\tdelayed")
		c.expect("replica remove sales", exitUsage, "--host")
		c.Say("RemoveReplica", &witnessv1.RemoveReplicaResponse{Pair: nodetest.Pair("sales")})
		c.expect("replica remove sales --host db4 --expect-revision 12", exitDone, "replica db4 is removed")
		c.expectRequest("RemoveReplica", &witnessv1.RemoveReplicaRequest{Pair: "sales", Host: "db4", ExpectedRevision: 12, By: "ann@desk"})

		c.setPair(nodetest.Pair("sales"))
		c.expect("replica list", exitDone, "no replicas")
		for host, code := range map[string]int{"db4": exitDone, "db2": exitRefused} {
			c.loseFirstResponse("RemoveReplica", "BAD_SPEC")
			c.expect("replica remove sales --host "+host, code)
		}
	})
}

func TestSetSafeguards(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := withReplicas(nodetest.SiteArmed)
		p.Policy.Strict = new(true)
		c.Say("SetPolicy", &witnessv1.SetPolicyResponse{Pair: p})
		c.expectGolden("set-safeguards", "pair set sales --strict --site-failover 30s")
		for flags, want := range map[string]*witnessv1.Policy{
			"--strict":                        {Strict: new(true)},
			"--strict=false":                  {Strict: new(false)},
			"--spare-after off":               {SpareAfter: durationpb.New(-1)},
			"--site-failover off":             {SiteFailover: durationpb.New(0)},
			"--spare-after 1m --profile fast": {SpareAfter: durationpb.New(time.Minute), Profile: "fast"},
		} {
			c.expect("pair set sales "+flags, exitDone)
			c.expectRequest("SetPolicy", &witnessv1.SetPolicyRequest{Pair: "sales", Policy: want, By: "ann@desk"})
			if strings.Contains(c.allOutput(), "note:") != want.GetStrict() {
				t.Errorf("%s: want a note only for what is turned on:\n%s", flags, c.allOutput())
			}
		}
		for _, flags := range []string{"--spare-after 0", "--spare-after=-1s", "--site-failover on"} {
			c.expect("pair set sales "+flags, exitUsage, "or off")
		}
	})
}

func TestExitCodesWithReplicas(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.changePairAfter(time.Second, withReplicas(nodetest.Silent("db5", time.Hour)), withReplicas(nodetest.CommitsWait))
		c.expect("pair explain sales --exit-code", exitDone, "spare: NOT ready: db5 has not reported")
		time.Sleep(2 * time.Second)
		c.expect("pair wait sales --serving --wait=5s", exitRefused, "commits wait")
		a := nodetest.Explained(withReplicas(nodetest.CommitsWait))
		a.Verdicts[0].Ready = true
		c.Say("ExplainPair", a)
		c.expect("pair explain sales --exit-code", exitRefused, "COMMITS WAIT")
	})
}

func TestConfigureReplicas(t *testing.T) {
	withHarness(t, func(c *harness) {
		before, after := pairWithSettings(nodetest.Replicas), pairWithSettings(nodetest.Replicas)
		after.Replicas[0].Host.Report.Shared = &witnessv1.SharedState{Revision: 13}
		after.Replicas[1].Host.Report.Shared = &witnessv1.SharedState{Revision: 13, Refused: []string{"work_mem: too much"}}
		c.changePairAfter(time.Second, before, after)
		c.Say("Configure", &witnessv1.ConfigureResponse{Pair: before})
		c.expect("pair configure sales --set work_mem=1GB", exitDone, "for all hosts", "replica db3: applied",
			"replica db4: rejected work_mem", "replica db5: not applied yet")
	})
}

func TestAdoptAndRemoveWithReplicas(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(withReplicas(func(p *witnessv1.Pair) { p.Replicas[1].Host = &witnessv1.HostState{Host: "db4"} }))
		c.scriptProcedure("RemovePair", &witnessv1.RemovePairResponse{Procedure: procedureID},
			&procedureScript{kind: removal, steps: []stepAt{{0, unmanage}}, outcome: doneOutcome("removed")})
		c.expect("pair remove sales", exitDone, "keeps its data: db3, db4, db5, rep1")
		c.Say("AdoptPair", &witnessv1.AdoptPairResponse{Pair: withReplicas()})
		c.useTerminal("db4")
		c.expect("pair adopt sales", exitDone, "db4 has reported no epoch file")
	})
}
